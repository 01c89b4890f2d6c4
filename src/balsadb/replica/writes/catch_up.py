"""Leaves capacity to a member that is behind, while writes would take all of it (rule B8).

Such a member can gain only while the others do less than they could. So all nodes hold their writes back for
every other second of log time, which they agree on closely enough. Light requests still pass.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from balsadb.raft.node import Node
from balsadb.raft.types import Index, NodeId
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.recovery.reports import Reports
from balsadb.replica.writes.admission import Admission

PAUSE_MS: Final = 1_000
BEHIND_MS: Final = 1_200
CLOSE_MS: Final = 500
"""A member is behind from when it lacks what this node had applied `BEHIND_MS` ago, until it has what this
node had applied `CLOSE_MS` ago. Both include the age of its report."""
TRIAL_MS: Final = 20_000
RETRY_MS: Final = 120_000
"""A member that gains nothing for `TRIAL_MS` is too slow to wait for. It gets a new trial at this
interval."""
SNAPSHOT_MS: Final = 600_000
"""The first trial begins after this long at the latest. Until then it waits for the member to apply anything,
since the member may be receiving a snapshot."""


class Laggard:
    """A member that is behind."""

    def __init__(self, applied: Index, gap: int, now_ms: int) -> None:
        self._first_applied = applied
        self._snapshot_until_ms = now_ms + SNAPSHOT_MS
        self._least_gap = gap
        self._gained_ms = now_ms

    def is_worth_waiting_for(self, applied: Index, gap: int, now_ms: int) -> bool:
        """Take in the member's applied index and the entries that it lacks; tell whether it may catch up."""
        may_receive = applied == self._first_applied and now_ms < self._snapshot_until_ms
        is_on_trial = (now_ms - self._gained_ms) % RETRY_MS < TRIAL_MS
        if may_receive or (is_on_trial and gap < self._least_gap):
            self._least_gap, self._gained_ms = gap, now_ms
            return True
        if not is_on_trial:
            self._least_gap = gap
        return is_on_trial


class CatchUp:
    """Decides when this node's writes pause for members that are behind."""

    def __init__(self, node: Node, reports: Reports, admission: Admission, options: ReplicaOptions) -> None:
        self._node = node
        self._reports = reports
        self._admission = admission
        self._pause_ms = max(1, min(PAUSE_MS, 2 * options.request_timeout_ms // 5))
        self._history: deque[tuple[int, Index]] = deque()
        """The time and the applied index of each tick of the last `BEHIND_MS`, while saturated."""
        self._laggards: dict[NodeId, Laggard] = {}
        self._until_ms = 0

    def tick(self, now_ms: int) -> None:
        """Begin or end a pause."""
        admission = self._admission
        if admission.is_saturated(now_ms):
            if self._follow_members(now_ms):
                self._until_ms = now_ms + 2 * self._pause_ms  # one more pause closes the rest of the gap
            admission.is_yielding = now_ms < self._until_ms and self._node.time_ms // self._pause_ms % 2 == 0
        elif self._history:
            self._history.clear()
            self._laggards.clear()
            admission.is_yielding = False

    def _applied_at(self, time_ms: int) -> Index:
        found = 0
        for tick_ms, index in self._history:
            if tick_ms > time_ms:
                break
            found = index
        return found

    def _follow_members(self, now_ms: int) -> bool:
        """Tell whether any member is behind, and worth waiting for."""
        history, own = self._history, self._node.applied_index
        history.append((now_ms, own))
        while len(history) > 1 and history[1][0] <= now_ms - BEHIND_MS:
            history.popleft()
        known, self._laggards = self._laggards, {}
        is_wanted = False
        for member, applied in self._reports.applied_indexes().items():
            if applied < self._applied_at(now_ms - (CLOSE_MS if member in known else BEHIND_MS)):
                laggard = self._laggards[member] = known.get(member) or Laggard(
                    applied, own - applied, now_ms
                )
                is_wanted |= laggard.is_worth_waiting_for(applied, own - applied, now_ms)
        return is_wanted
