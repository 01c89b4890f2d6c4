"""When things took long, for LATENCY: commands, and writes to the log with their syncs."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

SAMPLES_MAX: Final = 160
"""Seconds that are kept of each event, as in Redis."""
COMMAND: Final = b"command"
"""A command ran for long, and all clients waited."""
SYNC: Final = b"aof-fsync-always"
"""A write to the log, which Redis calls the append-only file, was long on its way to the disk."""


class Latency:
    """The samples of one node."""

    def __init__(self, wall_ms: Callable[[], int]) -> None:
        self._wall_ms = wall_ms
        self.threshold_ms = 0
        """What takes as long is noted; 0: nothing is."""
        self._samples: dict[bytes, deque[tuple[int, int]]] = {}
        self._longest: dict[bytes, int] = {}

    def add(self, event: bytes, seconds: float) -> None:
        """Note how long something took, if it was long. Of one second only the longest time is kept."""
        took_ms = int(seconds * 1000)
        if not self.threshold_ms or took_ms < self.threshold_ms:
            return
        samples = self._samples.setdefault(event, deque(maxlen=SAMPLES_MAX))
        now_s = self._wall_ms() // 1000
        if samples and samples[-1][0] == now_s:
            took_ms = max(took_ms, samples.pop()[1])
        samples.append((now_s, took_ms))
        self._longest[event] = max(self._longest.get(event, 0), took_ms)

    @property
    def events(self) -> list[tuple[bytes, int, int, int]]:
        """Return each event with the second and the milliseconds of the last time, and the most ever."""
        return [(event, *samples[-1], self._longest[event]) for event, samples in self._samples.items()]

    def history(self, event: bytes) -> list[tuple[int, int]]:
        """Return seconds and milliseconds of an event, the oldest first."""
        return [*self._samples.get(event, ())]

    def reset(self, events: Iterable[bytes] = ()) -> int:
        """Forget some events or all; return how many there were."""
        found = [event for event in (set(events) or [*self._samples]) if event in self._samples]
        for event in found:
            del self._samples[event], self._longest[event]
        return len(found)
