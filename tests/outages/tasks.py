"""What the workers run. Each step leaves a mark in a file, which no outage of the database can touch."""

from __future__ import annotations

import time
from pathlib import Path

STEPS = ("first", "second")


def first(path: str) -> None:
    """Leave a mark, and keep running for as long as the task is held."""
    _mark(path, "first")
    while hold(path).exists():
        time.sleep(0.02)


def second(path: str) -> None:
    _mark(path, "second")


def hold(path: str) -> Path:
    """Return the file that keeps a task from ending."""
    return Path(f"{path}.hold")


def runs(path: str, step: str) -> int:
    marks = Path(f"{path}.{step}")
    return marks.stat().st_size if marks.exists() else 0


def _mark(path: str, step: str) -> None:
    with open(f"{path}.{step}", "ab") as marks:
        marks.write(b"x")
