"""The kinds of measurements, and how much each may rise."""

from __future__ import annotations

from typing import NamedTuple

from soak.growth import Tolerance


class Kind(NamedTuple):
    unit: str
    tolerance: Tolerance | None
    """None if the series is only plotted."""


KINDS = {
    "data": Kind("KiB", Tolerance(64)),
    # A snapshot install empties the caches and the change feed.
    "memory": Kind("MiB", Tolerance(1, has_dips=True)),
    "Python objects": Kind("", Tolerance(300, has_dips=True)),
    # Their floor varies by one, which together with a new leader's connections would be two rises.
    "file descriptors": Kind("", Tolerance(1.5)),
    "threads": Kind("", Tolerance(0.5)),
    "sessions": Kind("", Tolerance(20)),
    "connections": Kind("", Tolerance(0.5)),
    "files": Kind("", Tolerance(0.5)),
    # RocksDB rotates its info log at every start, and the spare WAL segment comes and goes.
    "file size": Kind("KiB", Tolerance(1, 0.02, has_dips=True)),
    # These two depend on what else the machine does.
    "CPU": Kind("% of a core", None),
    "p99": Kind("ms", Tolerance(20, 1.0)),
}


class Name(NamedTuple):
    """Identifies a series."""

    kind: str
    owner: str
    """A process or a load."""
    part: str = ""
    """For files, their path with `N` in place of each number."""

    def __str__(self) -> str:
        return " ".join(filter(None, [f"{self.kind} of {self.owner}", self.part]))


Series = dict[Name, list[tuple[float, float]]]
