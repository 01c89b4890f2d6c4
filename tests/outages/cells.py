"""A cell of the matrix, and the cells in which a stock library breaks a promise by itself."""

from __future__ import annotations

from typing import NamedTuple

from outages.judge import Fault, Finding, History

BEGINNINGS = ("before", "during")
"""The outage begins before a program's call, or during it."""


class Limit(NamedTuple):
    """Faults that a library causes after an honest error. docs/outages.md explains each under its name."""

    name: str
    faults: tuple[Fault, ...]
    rows: tuple[str, ...]
    columns: tuple[str, ...]


LIMITS = (
    # A closing channel of kombu hands the reply of its BRPOP to the pool, and then requeues that task.
    Limit("C", (Fault.TWICE,), ("proxy-celery-threads",), ("restore",)),
)


class Cell(NamedTuple):
    """One program in one outage."""

    row: str
    column: str
    length: str
    beginning: str
    history: History
    findings: list[Finding]

    @property
    def limits(self) -> list[Limit]:
        return [limit for limit in LIMITS if self.row in limit.rows and self.column in limit.columns]

    @property
    def failures(self) -> list[Finding]:
        """The findings that no limit lists."""
        listed = {fault for limit in self.limits for fault in limit.faults}
        return [finding for finding in self.findings if finding.fault not in listed]
