"""Output of the CLI commands, escaped so that untrusted text can't control the terminal."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Sequence

from balsadb.cli.quoting import quoted
from balsadb.util.printable import printable, say


def say_value(value: bytes) -> None:
    """Print a stored value unchanged, except that a terminal gets one with control characters in quotes."""
    text = value.decode(errors="surrogateescape")
    is_safe = not sys.stdout.isatty() or text.replace("\n", "").replace("\t", "").isprintable()
    sys.stdout.buffer.write((value if is_safe else quoted(value).encode()) + b"\n")
    sys.stdout.buffer.flush()


def say_columns(rows: Iterable[Sequence[str]]) -> None:
    """Print rows with aligned columns."""
    lines = [[printable(text) for text in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    for line in lines:
        say("  ".join(text.ljust(width) for text, width in zip(line, widths, strict=True)).rstrip())


def print_json(value: object, indent: int | None = 2) -> None:
    """Print a value as JSON."""
    print(json.dumps(value, indent=indent))
