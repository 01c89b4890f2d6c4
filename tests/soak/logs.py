"""Finds what must not be in a log."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

_WRONG = re.compile(
    r"Traceback|\blevel=error\b|\bevent=(unexpected|command-failed|library)\b|Fatal Python error"
)
_EVENT = re.compile(r"\bevent=(\S+)")
LINES_MAX = 5


def check_log(path: Path) -> list[str]:
    """Return a finding for each of the first lines with an error or a traceback."""
    lines = enumerate(path.read_text(errors="replace").splitlines(), 1)
    return [f"{path.name}:{at}: {line[:400]}" for at, line in lines if _WRONG.search(line)][:LINES_MAX]


def count_events(path: Path) -> Counter[str]:
    """Count a node's events by name."""
    return Counter(_EVENT.findall(path.read_text(errors="replace")))
