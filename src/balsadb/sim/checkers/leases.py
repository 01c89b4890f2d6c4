"""No server is elected while the lease of an earlier leader holds (rule R7).

A stale read would show the same, but only if a client happens to read at the old leader in those
milliseconds.
"""

from __future__ import annotations

from collections.abc import Iterable

from balsadb.raft.core import Core
from balsadb.raft.quorum import is_quorum_of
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


class RoundWatch:
    """Checks that a leader answers a read that allows no lease only after a new round."""

    def __init__(self, core: Core) -> None:
        """Create it when the read arrives. The members must not change."""
        self._core = core
        self._state = core.state
        self._round = core.state.round if isinstance(core.state, Leader) else 0

    def check(self) -> None:
        """Call this when the read is answered."""
        core = self._core
        leader = self._state
        if not isinstance(leader, Leader) or core.state is not leader:
            return
        confirmed = [core.id, *[node for node, number in leader.rounds.items() if number > self._round]]
        if not is_quorum_of(core.halves, confirmed):
            what = f"server {core.id} has used its lease for a client that did not ask for it"
            raise SafetyViolation("leases", what, servers=(core.id,))
