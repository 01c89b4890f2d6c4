"""Latency spikes of commands and WAL syncs, for the LATENCY command."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

SAMPLES_MAX: Final = 160
"""Samples kept per event, at most one per second, as in Redis."""
COMMAND: Final = b"command"
"""Event for a slow command, which blocked all clients."""
SYNC: Final = b"aof-fsync-always"
"""Event for a slow WAL write, under the name that Redis uses for its append-only file."""


class Latency:
    """The latency spikes that one node has recorded, by event name, for the LATENCY command."""

    def __init__(self, wall_ms: Callable[[], int]) -> None:
        self._wall_ms = wall_ms
        self.threshold_ms = 0
        """Durations of at least this are recorded; 0 disables recording."""
        self._samples: dict[bytes, deque[tuple[int, int]]] = {}
        self._longest: dict[bytes, int] = {}

    def add(self, event: bytes, seconds: float) -> None:
        """Record a duration if it reaches `latency-monitor-threshold`; keep only each second's maximum."""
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
        """Each event's name, the timestamp and duration of its latest sample, and its longest duration."""
        return [(event, *samples[-1], self._longest[event]) for event, samples in self._samples.items()]

    def history(self, event: bytes) -> list[tuple[int, int]]:
        """Return an event's (timestamp, milliseconds) samples, oldest first."""
        return [*self._samples.get(event, ())]

    def reset(self, events: Iterable[bytes] = ()) -> int:
        """Delete the samples of `events`, or of all events if it is empty; return how many events had any."""
        found = [event for event in (set(events) or [*self._samples]) if event in self._samples]
        for event in found:
            del self._samples[event], self._longest[event]
        return len(found)
