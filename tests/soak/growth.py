"""Tells a leak from noise, sawtooth patterns and single steps.

A series is cut into thirds. It grows if its floor rises from the first third to the second, and again to the
last, each time by more than a tolerance. The same test on the later half finds a leak that starts late.
The floor of a series with dips depends on how many fall into a third, so its peak must rise too.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

FLOOR, PEAK = 0.1, 0.9
"""Quantiles. The floor ignores what comes and goes, such as the clients of a node while it leads."""
NOISE_SHARE = 0.25
"""The tolerance includes this share of the distance from floor to peak within a third."""
SAMPLES_MIN = 60

Points = Sequence[tuple[float, float]]
"""(seconds, value), in order of time."""


class Tolerance(NamedTuple):
    """The rise from one third to the next that is not yet growth."""

    absolute: float
    relative: float = 0.0
    has_dips: bool = False
    """Whether the series falls far below its usual level now and then, as when a cache is emptied."""


def quantile(values: Sequence[float], share: float) -> float:
    return sorted(values)[min(len(values) - 1, int(share * len(values)))]


def thirds(points: Points) -> list[list[float]]:
    """Return the values of each third of at least three points."""
    cuts = [len(points) * part // 3 for part in range(4)]
    return [[value for _, value in points[start:end]] for start, end in pairwise(cuts)]


def grows(points: Points, tolerance: Tolerance) -> bool:
    """Tell whether a series keeps rising."""
    return any(
        _rises(thirds(some), tolerance)
        for some in (points, points[len(points) // 2 :])
        if len(some) >= SAMPLES_MIN
    )


def _rises(parts: list[list[float]], tolerance: Tolerance) -> bool:
    noise = min(quantile(part, PEAK) - quantile(part, FLOOR) for part in parts)
    return all(
        later - earlier > tolerance.absolute + tolerance.relative * earlier + NOISE_SHARE * noise
        for level in ((FLOOR, PEAK) if tolerance.has_dips else (FLOOR,))
        for earlier, later in pairwise(quantile(part, level) for part in parts)
    )
