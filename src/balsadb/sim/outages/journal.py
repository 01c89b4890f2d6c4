"""Records what programs were told, and compares it with the histories of all clusters."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass
from enum import Enum
from math import inf

from balsadb.sim.failures import SafetyViolation
from balsadb.sim.outages.cluster import KEY
from balsadb.sim.outages.site import Site

LATE_SECONDS = 0.25
"""Timers may be this late."""
_VALUE = re.compile(rb"value-\d+")


class Told(Enum):
    """How a call has ended for its program."""

    DONE = "returned"
    NOT_DONE = "failed definitely"
    UNKNOWN = "has an unknown outcome"


@dataclass
class Record:
    """One call of a program, with all its attempts."""

    program: str
    value: bytes
    is_write: bool
    owner: int
    """The position in `Site.owners` of the cluster that was in use when the call began."""
    began: float
    told: Told | None = None
    is_sent: bool = False
    send_by: float = inf
    """The write may not leave for a node for the first time after this."""

    @property
    def words(self) -> list[bytes]:
        """The command."""
        return [b"RPUSH", KEY, self.value] if self.is_write else [b"LLEN", KEY]

    def __str__(self) -> str:
        return f"the {'write' if self.is_write else 'read'} {self.value.decode()} of {self.program}"


class Journal:
    """All calls of a run."""

    def __init__(self, site: Site) -> None:
        self.records: dict[bytes, Record] = {}
        self.served: dict[str, float] = {}
        """For each program, when its latest successful write began."""
        self.pending = 0
        self.is_closed = False
        """True once the programs are to begin no more calls."""
        self._site = site

    def begin(self, program: str, is_write: bool, seconds: float) -> Record:
        """Record a new call, which must end within `seconds`."""
        site = self._site
        record = Record(program, b"value-%d" % len(self.records), is_write, len(site.owners) - 1, site.now())
        self.records[record.value] = record
        self.pending += 1
        site.note(f"{record} begins")
        site.scheduler.after(int((seconds + LATE_SECONDS) * 1e6), self._check_ended, record, seconds)
        return record

    def _check_ended(self, record: Record, seconds: float) -> None:
        if record.told is None:
            raise SafetyViolation("timeouts", f"{record} takes longer than {seconds} s")

    def sending(self, data: bytes) -> None:
        """Check the bytes that a client sends to a node."""
        for value in _VALUE.findall(data):
            record = self.records[value]
            if not record.is_sent and self._site.now() > record.send_by + LATE_SECONDS:
                raise SafetyViolation("timeouts", f"{record} is first sent long after its program gave up")
            record.is_sent = True

    def end(self, record: Record, told: Told, detail: object) -> None:
        """Record how a call has ended."""
        self._site.note(f"{record} {told.value}: {detail}")
        record.told = told
        self.pending -= 1
        if told is Told.DONE and record.is_write:
            self.served[record.program] = record.began

    def check(self) -> None:
        """Check that each write has run as often as its program was told, and only in its own cluster."""
        found = set()
        for cluster in self._site.clusters:
            values = cluster.values()
            found.update(values)
            for value in values[cluster.inherited_writes :]:
                record = self.records[value]
                if cluster not in self._site.owners[record.owner :]:
                    raise SafetyViolation("lineage", f"{record} has run in the {cluster.name}")
            for value, count in Counter(values).items():
                if count > 1:
                    raise SafetyViolation("exactly once", f"{self.records[value]} has run {count} times")
        for value, record in self.records.items():
            if record.told is Told.NOT_DONE and value in found:
                raise SafetyViolation("exactly once", f"{record} failed definitely, and has run")
            if record.told is Told.DONE and record.is_write and value not in found:
                raise SafetyViolation("exactly once", f"{record} returned, and has not run")
