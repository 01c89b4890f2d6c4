"""Log time follows elapsed time despite wall clock jumps, so nothing expires early or late (rule S6).

Unless clocks drift, all servers share one monotonic clock, so the log times of different leaders can be
compared. A leader may adjust log time by a thousandth of the elapsed time, or freely while no key or session
has an expiry time. A new leader must continue from an earlier leader's log time. The exception is when some
running server has heard from no leader since it started: the new leader may then have to use its wall clock.
After such a jump, new leaders are no longer checked.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from balsadb.raft.clock import STEERING
from balsadb.raft.core import Core
from balsadb.raft.roles import Leader
from balsadb.raft.types import Millis, NodeId, Term
from balsadb.replica.replica import Replica
from balsadb.sim.failures import SafetyViolation

EARLY_MS_MAX = 50
"""How far log time may jump ahead with a new leader."""
LATE_MS_MAX = 10_000
"""How far log time may go back with a new leader, whose log time may come from a delayed heartbeat."""


class LogTime:
    """Tracks each leader's log time, as an offset from the monotonic clock."""

    def __init__(self) -> None:
        self._leaders: dict[tuple[Term, NodeId], tuple[int, Millis] | None] = {}
        """For each leader, the baseline for measuring drift: a log time offset, and when it was observed.

        It is None while nothing has an expiry time, because the leader may then change log time freely.
        """
        self._offsets: set[int] = set()
        """Every offset between log time and the monotonic clock that a leader has had."""
        self._judging = True

    def look(self, replica: Replica, now_ms: Millis, running: Callable[[], Iterable[Core]]) -> None:
        """Check a server after a turn. `running` returns the Raft cores of all running servers."""
        core = replica.node.core
        if not isinstance(core.state, Leader):
            return
        offset, name = core.state.clock.offset, (core.term, core.id)
        if name not in self._leaders:
            self._begin(core.id, offset, running())
        since, since_ms = self._leaders.get(name) or (offset, now_ms)
        if abs(offset - since) > 1 + (now_ms - since_ms) // STEERING:
            what = f"server {core.id} moves log time by {offset - since} ms in {now_ms - since_ms} ms"
            raise SafetyViolation("log time", what, servers=(core.id,))
        self._leaders[name] = None if replica.machine.next_deadline_ms is None else (since, since_ms)
        self._offsets.add(offset)

    def _begin(self, node: NodeId, offset: int, running: Iterable[Core]) -> None:
        known = any(-EARLY_MS_MAX <= other - offset <= LATE_MS_MAX for other in self._offsets)
        if known or not self._offsets or not self._judging:
            return
        if all(
            core.heard_time.offset is not None or (core.term, core.id) in self._leaders for core in running
        ):
            nearest = min((offset - other for other in self._offsets), key=abs)
            what = f"server {node} begins to lead with a log time that is {nearest} ms off"
            raise SafetyViolation("log time", what, servers=(node,))
        self._judging = False
