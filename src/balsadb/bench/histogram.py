"""A compact latency histogram, with percentiles accurate to half a percent.

The buckets are those of an HDR histogram: one per nanosecond up to 255 ns, and above that 128 equal buckets
per power of two. A percentile is reported as the middle of its bucket, so its error is at most 1/256 of the
value. A fixed 4,352 buckets cover all durations up to 18 minutes.

No library is used: this takes forty lines, and a dependency would be installed with every server too.
"""

from __future__ import annotations

from math import ceil

RELATIVE_ERROR = 1 / 256
"""Maximum relative error of a percentile."""
DURATION_NS_MAX = (1 << 40) - 1
"""About 18 minutes. Longer durations are clamped to this in percentiles, but not in `max_ns`."""

_FINE_BITS = 7
_BUCKETS = ((40 - _FINE_BITS - 1) << _FINE_BITS) + (2 << _FINE_BITS)


class Histogram:
    """Counts durations in nanoseconds."""

    __slots__ = ("_buckets", "count", "max_ns", "total_ns")

    def __init__(self) -> None:
        self._buckets = [0] * _BUCKETS
        self.count = 0
        self.total_ns = 0
        self.max_ns = 0

    def record(self, duration_ns: int, times: int = 1) -> None:
        """Record a duration; a negative one, from a clock that was set back, counts as 0."""
        duration_ns = max(0, duration_ns)
        if duration_ns > self.max_ns:
            self.max_ns = duration_ns
        self.count += times
        self.total_ns += duration_ns * times
        duration_ns = min(duration_ns, DURATION_NS_MAX)
        shift = max(0, duration_ns.bit_length() - _FINE_BITS - 1)
        self._buckets[(shift << _FINE_BITS) + (duration_ns >> shift)] += times

    def add(self, other: Histogram) -> None:
        """Merge another histogram into this one."""
        self._buckets = [mine + its for mine, its in zip(self._buckets, other._buckets, strict=True)]
        self.count += other.count
        self.total_ns += other.total_ns
        self.max_ns = max(self.max_ns, other.max_ns)

    def percentile_ns(self, percent: float) -> float:
        """Return the given percentile of the recorded durations; 0 if the histogram is empty."""
        assert 0 <= percent <= 100, percent
        rank = max(1, ceil(self.count * percent / 100))
        seen = 0
        for index, times in enumerate(self._buckets):
            seen += times
            if seen >= rank:
                return min(_middle(index), self.max_ns)
        return 0

    @property
    def mean_ns(self) -> float:
        """The exact mean of the recorded durations; 0 if the histogram is empty."""
        return self.total_ns / self.count if self.count else 0.0


def _middle(index: int) -> float:
    """Return the duration in the middle of a bucket."""
    shift = max(0, (index >> _FINE_BITS) - 1)
    lowest = (index - (shift << _FINE_BITS)) << shift
    return lowest + ((1 << shift) - 1) / 2
