"""What the workers run. Each step leaves a mark in a file, which no outage of the database can touch."""

from __future__ import annotations

import time
from pathlib import Path

from kit.workers import note_run, noted_runs

STEPS = ("first", "second")


def first(path: str) -> None:
    """Leave a mark, and keep running for as long as the task is held."""
    note_run(f"{path}.first")
    while hold(path).exists():
        time.sleep(0.02)


def second(path: str) -> None:
    note_run(f"{path}.second")


def hold(path: str) -> Path:
    """Return the file that keeps a task from ending."""
    return Path(f"{path}.hold")


def runs(path: str, step: str) -> int:
    return len(noted_runs(f"{path}.{step}"))
