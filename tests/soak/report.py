"""Judges the series of a run, and formats its figures."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from soak.deployment import MORTAL
from soak.growth import FLOOR, grows, quantile, thirds
from soak.loads.load import Load
from soak.series import KINDS, Name, Series
from soak.stalls import Stall

WARM_UP_SHARE = 0.25
WARM_UP_SECONDS_MIN = 330
"""Until then caches, the change feed and the dashboard's history fill."""
_RESET_BY_RESTARTS = {"memory", "Python objects", "file descriptors", "threads"}


def warm_up_seconds(seconds: float) -> float:
    return max(WARM_UP_SHARE * seconds, WARM_UP_SECONDS_MIN)


def after(series: Series, seconds: float) -> Series:
    """Return the points from a time on, of the series that have at least three."""
    later = {name: [point for point in points if point[0] >= seconds] for name, points in series.items()}
    return {name: points for name, points in later.items() if len(points) >= 3}


def growing(series: Series) -> list[Name]:
    """Return the names of the series that grow."""
    return [
        name
        for name, points in sorted(series.items())
        if (tolerance := KINDS[name.kind].tolerance) is not None
        and not (name.owner == f"node {MORTAL}" and name.kind in _RESET_BY_RESTARTS)
        and grows(points, tolerance)
    ]


def table(rows: Iterable[Sequence[object]]) -> str:
    """Align the first column to the left, and the others to the right."""
    cells = [[_text(cell) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    lines = [[row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:], strict=False)] for row in cells]
    return "\n".join("  ".join(line).rstrip() for line in lines)


def _text(cell: object) -> str:
    if isinstance(cell, float):
        return f"{cell:,.1f}"
    return f"{cell:,}" if isinstance(cell, int) else str(cell)


def series_table(series: Series) -> str:
    """Return the floor of each third, and the maximum, of every series that is not always 0."""
    rows: list[Sequence[object]] = [("floor of each third", "first", "second", "last", "maximum", "", "")]
    wrong = growing(series)
    for name, points in sorted(series.items()):
        if peak := max(value for _, value in points):
            floors = [quantile(part, FLOOR) for part in thirds(points)]
            rows.append((name, *floors, peak, KINDS[name.kind].unit, "GROWS" if name in wrong else ""))
    return table(rows)


def loads_table(loads: Iterable[Load]) -> str:
    rows: list[Sequence[object]] = [("load", "checked", "cut off", "p50 ms", "p99 ms", "maximum ms")]
    for load in loads:
        times = [1000 * quantile(load.latencies, share) if load.latencies else "" for share in (0.5, 0.99, 1)]
        rows.append((load.name, load.checked, load.cut_off, *times))
    return table(rows)


def stalls_table(stalls: Mapping[str, Stall]) -> str:
    rows = [(name, 1000 * stall.seconds, 1000 * stall.cpu_seconds) for name, stall in stalls.items()]
    return table([("longest stall of the event loop", "ms", "ms of CPU time"), *rows])
