"""Records what programs were told, and compares it with the histories of all clusters."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum
from itertools import pairwise
from math import inf

from balsadb.sim.failures import SafetyViolation
from balsadb.sim.outages.cluster import KEY
from balsadb.sim.outages.site import Site
from balsadb.sim.workloads.proxy.socket import Socket

LATE_SECONDS = 0.25
"""Timers may be this late."""
EQUAL = b"equal"
"""The value of the writes that are not unique."""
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
    is_equal: bool = False
    told: Told | None = None
    is_sent: bool = False
    send_by: float = -inf
    """A Clerk's write may not leave for a node for the first time after this."""
    attempts: list[Socket] = field(default_factory=list)
    """For a client of the proxy, the connection of each attempt."""

    @property
    def words(self) -> list[bytes]:
        """The command."""
        return [b"RPUSH", KEY, EQUAL if self.is_equal else self.value] if self.is_write else [b"LLEN", KEY]

    @property
    def runs_max(self) -> int:
        """How often the write may run: once more for each resend that the proxy need not recognize."""
        resends = pairwise(self.attempts)
        unguarded = sum(self.is_equal or not new.is_guarded_after(old) for old, new in resends)
        return unguarded + (self.told is not Told.NOT_DONE)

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

    def begin(self, program: str, is_write: bool, seconds: float, is_equal: bool = False) -> Record:
        """Record a new call, which must end within `seconds`."""
        site = self._site
        value = b"value-%d" % len(self.records)
        record = Record(program, value, is_write, len(site.owners) - 1, site.now(), is_equal)
        self.records[record.value] = record
        self.pending += 1
        site.note(f"{record} begins")
        if seconds < inf:
            site.scheduler.after(int((seconds + LATE_SECONDS) * 1e6), self._check_ended, record, seconds)
        return record

    def _check_ended(self, record: Record, seconds: float) -> None:
        if record.told is None:
            raise SafetyViolation("timeouts", f"{record} takes longer than {seconds} s")

    def sending(self, data: bytes) -> None:
        """Check the bytes that a client sends to a node."""
        for value in _VALUE.findall(data):
            record = self.records[value]
            send_by = max([record.send_by, *(socket.send_by for socket in record.attempts)])
            if not record.is_sent and self._site.now() > send_by + LATE_SECONDS:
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
        runs: Counter[bytes] = Counter()
        for cluster in self._site.clusters:
            for value in cluster.values()[cluster.inherited_writes :]:
                runs[value] += 1
                record = self.records.get(value)
                if cluster not in self._site.owners[record.owner if record else 0 :]:
                    raise SafetyViolation("lineage", f"{record or 'a write'} has run in the {cluster.name}")
        writes = [record for record in self.records.values() if record.is_write]
        for record in [record for record in writes if not record.is_equal]:
            count = runs[record.value]
            if count > record.runs_max and record.told is Told.NOT_DONE:
                raise SafetyViolation("exactly once", f"{record} failed definitely, and has run")
            if count > record.runs_max:
                raise SafetyViolation("exactly once", f"{record} has run {count} times")
            if record.told is Told.DONE and not count:
                raise SafetyViolation("exactly once", f"{record} returned, and has not run")
        equal = [record for record in writes if record.is_equal]
        done = sum(record.told is Told.DONE for record in equal)
        if not done <= runs[EQUAL] <= sum(record.runs_max for record in equal):
            raise SafetyViolation("exactly once", f"{done} equal writes returned, and {runs[EQUAL]} have run")
