"""No server is elected while the lease of an earlier leader holds (rule R7).

A stale read would show the same, but only if a client happens to read at the old leader in those
milliseconds.
"""

from __future__ import annotations

from collections.abc import Iterable

from balsadb.raft.core import Core
from balsadb.raft.roles import Leader
from balsadb.raft.types import Millis, Term
from balsadb.sim.failures import SafetyViolation


def check_leases(newest: Term, running: Iterable[tuple[Core, Millis]]) -> None:
    """Check all running servers, each with its monotonic clock, against the newest term that had a leader."""
    for core, now_ms in running:
        left_ms = core.state.lease.until_ms - now_ms if isinstance(core.state, Leader) else 0
        if core.term < newest and left_ms > 0:
            what = f"server {core.id} has {left_ms} ms of lease left, and term {newest} has a leader"
            raise SafetyViolation("leases", what, servers=(core.id,))
