"""Throughput and latency of one node: by the second for five minutes, in longer steps for an hour."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from itertools import islice
from typing import Final, NamedTuple

import msgspec

from balsadb.raft.types import Millis
from balsadb.server.telemetry.counters import Histogram, quantile

SAMPLES_MAX: Final = 300
"""Number of one-second samples that are kept: five minutes."""
STEP: Final = 10
"""Number of seconds that a sample of the hour covers."""
HOUR_MAX: Final = 3600 // STEP
NEWEST: Final = 3
"""Number of samples in an update. Updates overlap, so that their reader misses no sample."""
RECENT: Final = 60
"""Number of recent samples from which current quantiles are computed."""


class Sample(msgspec.Struct, frozen=True):
    """The metrics of one second, or of `STEP` seconds."""

    number: int
    """Sequence number of the sample, from 1 at the node's startup."""
    time_ms: Millis
    """Wall-clock time at the end of the sampled period."""
    commands_per_second: float
    """Rate at which client commands arrived during the sampled period."""
    commit_p50_ms: float | None
    """Median time from appending a batch to its commit; None if there was no batch."""
    commit_p99_ms: float | None
    sync_p99_ms: float | None
    """p99 latency of WAL writes; None if there was no write."""


class Samples(msgspec.Struct, frozen=True):
    """Samples of one node, oldest first."""

    seconds: list[Sample]
    hour: list[Sample]


class _Mark(NamedTuple):
    """The counters at the end of a second."""

    now_ms: Millis
    commands: int
    counts: dict[str, list[int]]


class History:
    """Keeps the recent samples, and the histogram counts of the last minute for computing quantiles."""

    def __init__(self, commands: Callable[[], int], stages: Mapping[str, Histogram]) -> None:
        """`commands` returns the total of client commands. `stages` must include `commit` and `sync`."""
        self._commands = commands
        self._stages = stages
        self.samples: deque[Sample] = deque(maxlen=SAMPLES_MAX)
        """The samples of the last five minutes, oldest first."""
        self.hour: deque[Sample] = deque(maxlen=HOUR_MAX)
        """The samples of the last hour, oldest first."""
        self._marks: deque[_Mark] = deque(maxlen=RECENT + 1)

    def take(self, now_ms: Millis, wall_ms: Millis, leads: bool = True) -> None:
        """Take a sample. `now_ms` is monotonic.

        Only a leader's sample has commit latencies. A follower without a waiting client learns of a commit
        with the next heartbeat, so its latency says nothing about the cluster's.
        """
        counts = {name: list(stage.counts) for name, stage in self._stages.items()}
        mark = _Mark(now_ms, self._commands(), counts)
        if self._marks:
            number = self.samples[-1].number + 1 if self.samples else 1
            self.samples.append(_sample(number, wall_ms, self._marks[-1], mark, leads))
            if number % STEP == 0:
                self.hour.append(_sample(number, wall_ms, self._marks[-STEP], mark, leads))
        self._marks.append(mark)

    def export(self, whole: bool) -> Samples:
        """Return the `whole` history, or only the newest samples."""
        return export(self.samples, self.hour, whole)

    def recent_us(self, stage: str, share: float) -> int:
        """Return a quantile of a stage's latency in the last minute, in microseconds; 0 without data."""
        counts = self._stages[stage].counts
        seconds = quantile(_since(counts, self._marks[0].counts[stage]) if self._marks else counts, share)
        return 0 if seconds is None else round(seconds * 1_000_000)


def export(seconds: deque[Sample], hour: deque[Sample], whole: bool) -> Samples:
    """Return the `whole` history, or only the newest samples."""
    if whole:
        return Samples(list(seconds), list(hour))
    return Samples(list(islice(reversed(seconds), NEWEST))[::-1], list(islice(reversed(hour), 1)))


def _sample(number: int, wall_ms: Millis, then: _Mark, now: _Mark, leads: bool) -> Sample:
    commit, sync = (_since(now.counts[name], then.counts[name]) for name in ("commit", "sync"))
    rate = max(0, now.commands - then.commands) * 1000 / max(1, now.now_ms - then.now_ms)
    p50, p99 = (_ms(commit, share) if leads else None for share in (0.5, 0.99))
    return Sample(number, wall_ms, round(rate, 1), p50, p99, _ms(sync, 0.99))


def _since(counts: list[int], before: list[int]) -> list[int]:
    return [now - then for now, then in zip(counts, before, strict=True)]


def _ms(counts: list[int], share: float) -> float | None:
    seconds = quantile(counts, share)
    return None if seconds is None else round(seconds * 1000, 3)
