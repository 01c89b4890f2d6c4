"""Throughput and latency of the last few minutes, sampled once a second."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from balsadb.raft.types import Millis
from balsadb.server.telemetry.counters import Histogram, quantile

SAMPLES_MAX: Final = 300
"""Number of one-second samples that are kept: five minutes."""
RECENT: Final = 60
"""Number of recent samples from which current quantiles are computed."""


class Sample(msgspec.Struct, frozen=True):
    """The metrics of one second."""

    number: int
    """Sequence number of the sample, from 1 at the node's startup."""
    time_ms: Millis
    """Wall-clock time at the end of the sampled second."""
    commands_per_second: float
    """Rate at which client commands arrived during the sampled second."""
    commit_p50_ms: float | None
    """Median time from appending a batch to its commit; None if there was no batch."""
    commit_p99_ms: float | None
    sync_p99_ms: float | None
    """p99 latency of WAL writes; None if there was no write."""


class History:
    """Keeps the recent samples, and the histogram counts of the last minute for computing quantiles."""

    def __init__(self, commands: Callable[[], int], stages: Mapping[str, Histogram]) -> None:
        """`commands` returns the total of client commands. `stages` must include `commit` and `sync`."""
        self._commands = commands
        self._stages = stages
        self.samples: deque[Sample] = deque(maxlen=SAMPLES_MAX)
        """The samples of the last five minutes, oldest first."""
        self._marks: deque[dict[str, list[int]]] = deque(maxlen=RECENT + 1)
        self._last_ms: Millis = 0
        self._last_commands = 0

    def take(self, now_ms: Millis, wall_ms: Millis) -> None:
        """Take a sample. `now_ms` is monotonic."""
        counts = {name: list(stage.counts) for name, stage in self._stages.items()}
        commands = self._commands()
        if self._marks:
            before = self._marks[-1]
            commit, sync = (_since(counts[name], before[name]) for name in ("commit", "sync"))
            seconds = max(1, now_ms - self._last_ms) / 1000
            self.samples.append(
                Sample(
                    self.samples[-1].number + 1 if self.samples else 1,
                    wall_ms,
                    round((commands - self._last_commands) / seconds, 1),
                    _ms(commit, 0.5),
                    _ms(commit, 0.99),
                    _ms(sync, 0.99),
                )
            )
        self._marks.append(counts)
        self._last_ms, self._last_commands = now_ms, commands

    def recent_us(self, stage: str, share: float) -> int:
        """Return a quantile of a stage's latency in the last minute, in microseconds; 0 without data."""
        counts = self._stages[stage].counts
        seconds = quantile(_since(counts, self._marks[0][stage]) if self._marks else counts, share)
        return 0 if seconds is None else round(seconds * 1_000_000)


def _since(counts: list[int], before: list[int]) -> list[int]:
    return [now - then for now, then in zip(counts, before, strict=True)]


def _ms(counts: list[int], share: float) -> float | None:
    seconds = quantile(counts, share)
    return None if seconds is None else round(seconds * 1000, 3)
