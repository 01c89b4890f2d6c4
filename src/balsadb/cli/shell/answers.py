"""Formats replies for the interactive prompt, or raw for a pipe.

At a prompt, unprintable characters in keys and values are shown as escapes that can be typed back in, so they
can't control the terminal. Replies that consist of pairs become tables.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from balsadb.cli.quoting import quoted, text_of
from balsadb.protocol.reply import ErrorReply, NullArray, Reply, Status
from balsadb.util.printable import printable

PAIRED: Final = frozenset((b"HGETALL", b"ZPOPMAX", b"ZPOPMIN"))
"""Commands whose reply alternates between names and values."""
PAIRED_WITH: Final = frozenset((b"WITHSCORES", b"WITHVALUES"))
"""Options that make a reply alternate between names and values."""
ENTRIES: Final = frozenset((b"XRANGE", b"XREVRANGE"))
TEXTS: Final = re.compile(
    rb"(?i)INFO|LOLWUT|CLIENT (LIST|INFO)|CLUSTER (INFO|NODES)|(LATENCY|MEMORY) DOCTOR", re.DOTALL
)
"""Commands whose reply is human-readable text."""
SHORT: Final = 60
"""Maximum length of a value in a table, in characters."""


def plain(reply: Reply) -> bytes:
    """Format a reply for a pipe: raw values, one per line."""
    match reply:
        case bytes():
            return reply
        case Status(text) | ErrorReply(text):
            return text
        case list():
            return b"\n".join(map(plain, reply))
        case None | NullArray():
            return b""
        case _:
            return str(reply).encode()


def shown(argv: Sequence[bytes], reply: Reply) -> str:
    """Format a reply for the interactive prompt, without a trailing newline."""
    if isinstance(reply, bytes) and TEXTS.fullmatch(b" ".join(argv[:2])):
        return "\n".join(map(printable, reply.decode(errors="replace").splitlines()))
    table = _table(argv, reply) if isinstance(reply, list) and reply else None
    return _value(reply, "") if table is None else _columns(table)


def _value(reply: Reply, indent: str) -> str:
    match reply:
        case bytes():
            return quoted(reply)
        case Status(text):
            return printable(text.decode(errors="replace"))
        case ErrorReply(text):
            return f"(error) {printable(text.decode(errors='replace'))}"
        case None | NullArray():
            return "(nil)"
        case list():
            return _items(reply, indent) if reply else "(empty)"
        case _:
            return f"(integer) {reply}"


def _items(items: list[Reply], indent: str) -> str:
    """Number the items, and indent nested lines to align after the number."""
    width = len(str(len(items)))
    deeper = indent + " " * (width + 2)
    lines = [f"{number:>{width}}) {_value(item, deeper)}" for number, item in enumerate(items, 1)]
    return f"\n{indent}".join(lines)


def _table(argv: Sequence[bytes], reply: list[Reply]) -> list[list[str]] | None:
    """Return a reply as table rows, the headings first; None if it is not shown as a table."""
    name, words = argv[0].upper(), {word.upper() for word in argv[1:]}
    if (name in PAIRED or words & PAIRED_WITH) and _is_flat(reply) and len(reply) % 2 == 0:
        first, second = ("field", "value") if name.startswith(b"H") else ("member", "score")
        pairs = zip(reply[::2], reply[1::2], strict=True)
        return [[first, second], *([_cell(a), _cell(b)] for a, b in pairs)]
    return _entries(reply) if name in ENTRIES else None


def _is_flat(reply: list[Reply]) -> bool:
    return all(isinstance(item, bytes) for item in reply)


def _entries(reply: list[Reply]) -> list[list[str]] | None:
    """Return the rows for entries of a stream, if all have the same fields."""
    rows: list[list[str]] = []
    for entry in reply:
        match entry:
            case [bytes(place), [*fields]] if _is_flat(fields):
                headings = ["id", *map(_cell, fields[::2])]
                if rows and rows[0] != headings:
                    return None
                rows = rows or [headings]
                rows.append([_cell(place), *map(_cell, fields[1::2])])
            case _:
                return None
    return rows


def _cell(value: Reply) -> str:
    """Format a table cell, with quotes only if they are needed."""
    text = text_of(value) if isinstance(value, bytes) else str(value)
    text = (
        text
        if text and text == text.strip() and text.isprintable()
        else quoted(text.encode(errors="surrogateescape"))
    )
    return text if len(text) <= SHORT else f"{text[:SHORT]}… ({len(text):,} characters)"


def _columns(rows: list[list[str]]) -> str:
    widths = [max(map(_width, column)) for column in zip(*rows, strict=True)]
    rows = [rows[0], ["─" * width for width in widths], *rows[1:]]
    lines = [
        "  ".join(text + " " * (width - _width(text)) for text, width in zip(row, widths, strict=True))
        for row in rows
    ]
    return "\n".join(line.rstrip() for line in lines)


def _width(text: str) -> int:
    """Return the width of a text in terminal columns."""
    from prompt_toolkit.utils import get_cwidth

    return get_cwidth(text)
