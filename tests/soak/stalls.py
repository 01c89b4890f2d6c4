"""Measures the longest stall of the event loop of a node or the proxy, from inside (`soak.launch`).

A node's metric `turn_duration` covers only its turns, and the proxy has no such metric.
"""

from __future__ import annotations

import asyncio
import json
import signal
import time
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from soak.launch import Launch

POLL_SECONDS = 0.01


class Stall(NamedTuple):
    """The longest times between two runs of a timer. They need not be of the same stall."""

    seconds: float = 0.0
    """By the clock, less the timer's interval. This includes waiting for the disk or for a core."""
    cpu_seconds: float = 0.0
    """By the CPU time of the loop's thread, which hardly depends on what else the machine does."""


class StallMeter:
    """Appends a line to a file whenever a stall is the longest so far. Create it in the main thread."""

    def __init__(self, path: str) -> None:
        self._path = f"{path}.stalls"
        self._longest = Stall()
        self._was_frozen = False
        signal.signal(signal.SIGCONT, self._note_freeze)

    def _note_freeze(self, *_: object) -> None:
        self._was_frozen = True

    async def watch(self, _server: object) -> None:
        while True:
            self._was_frozen, began, used = False, time.monotonic(), time.thread_time()
            await asyncio.sleep(POLL_SECONDS)
            stall = Stall(time.monotonic() - began - POLL_SECONDS, time.thread_time() - used)
            if not self._was_frozen:
                self._note(stall)

    def _note(self, stall: Stall) -> None:
        longest = Stall(*map(max, self._longest, stall, strict=True))
        if longest != self._longest:
            self._longest = longest
            with open(self._path, "a") as file:
                print(json.dumps(longest), file=file)


def longest_stall(directory: Path, pids: Iterable[int]) -> Stall:
    """Return the longest stall of some processes, given their wrapper's directory."""
    paths = [directory / f"{pid}.stalls" for pid in pids]
    stalls = [json.loads(line) for path in paths if path.exists() for line in path.read_text().splitlines()]
    return Stall(*map(max, zip(*stalls, strict=True)))


if __name__ == "__main__":
    launch = Launch()
    launch.run(StallMeter(launch.path).watch)
