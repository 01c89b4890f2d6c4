"""Measures how far a standby is behind, which is what a loss of all voters would cost (rule M7)."""

from __future__ import annotations

from balsadb.kv.apply.machine import StateMachine
from balsadb.raft.node import Node
from balsadb.raft.types import NO_NODE, Index, Millis, NodeId


class StandbyLag:
    """A standby reports the log time before which it has all acknowledged writes. Its lag is the age of that.

    So the lag is an upper bound, and it grows while a standby is silent, even if nothing is written.
    """

    def __init__(self, node: Node, machine: StateMachine) -> None:
        self._node = node
        self._machine = machine
        self._complete_ms: dict[NodeId, Millis] = {}
        self._pending: tuple[Index, Millis] = 0, 0
        """An applied index, and the time to report once that index is durable."""

    @property
    def complete_ms(self) -> Millis:
        """The time that this node reports; 0 unless it is a standby."""
        return self._complete_ms.get(self._node.id, 0)

    def take(self, node: NodeId, complete_ms: Millis) -> None:
        """Record the time that a node reports."""
        if complete_ms:
            self._complete_ms[node] = complete_ms

    def tick(self, stale_ms: int | None) -> None:
        """On a standby, advance the time that it reports. `stale_ms` bounds the age of its applied state."""
        node, machine = self._node, self._machine
        index, complete_ms = self._pending
        if index <= node.durable_index:
            self.take(node.id, complete_ms)
            # The last applied entry tells the time while clients write, and a confirmed read while none does.
            confirmed_ms = 0 if stale_ms is None else node.time_ms - stale_ms
            self._pending = machine.applied_index, max(machine.log_time_ms, confirmed_ms)

    def lags(self, now_ms: int, wall_ms: Millis) -> dict[NodeId, Millis]:
        """Return the lag of each standby that has reported since this node started."""
        node, core = self._node, self._node.core
        standbys = node.configuration.standbys
        time_ms = node.time_ms + now_ms - core.steady_ms
        if node.leader == NO_NODE or node.id in standbys:
            # Log time comes with heartbeats, which may never have come, or are late on a slow link.
            time_ms = max(time_ms, wall_ms + core.ahead_ms)
        return {one: max(0, time_ms - ms) for one, ms in self._complete_ms.items() if one in standbys}
