"""What a node says of itself for the balancing of leaders."""

from __future__ import annotations

from typing import Final

from balsadb.raft.progress import Pace
from balsadb.raft.roles import Leader
from balsadb.raft.types import NO_NODE, NodeId
from balsadb.replica.replica import Replica
from balsadb.shards.reports import Standing

RESIGNED_MS: Final = 600_000
"""For this long after a node has handed over for an operator or for a fault, its machine gets no leaders."""


class StandingWatch:
    """Builds a node's `Standing`."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._led: Leader | None = None
        """The role at the last look, if this node led then."""
        self._resigned_ms: int | None = None

    def look(self, now_ms: int) -> None:
        """Notice if this node has handed over for another reason than the balance."""
        role = self._replica.node.core.state
        former = self._led
        if former is not None and former is not role:
            transfers = self._replica.queues.changes.transfers
            if former.transfer_to != NO_NODE and not transfers.is_for_balance(former):
                self._resigned_ms = now_ms
        self._led = role if isinstance(role, Leader) else None
        if self._resigned_ms is not None and now_ms >= self._resigned_ms + RESIGNED_MS:
            self._resigned_ms = None

    def describe(self) -> Standing:
        """Return the node's standing now."""
        replica = self._replica
        node = replica.node
        role = node.core.state
        return Standing(
            node.id,
            replica.boot,
            node.term,
            is_leader=isinstance(role, Leader),
            is_ready=self._can_hand_over(role) if isinstance(role, Leader) else self._can_take_over(),
            is_pinned=replica.queues.changes.transfers.is_pinned,
            has_resigned=self._resigned_ms is not None,
        )

    def _can_hand_over(self, role: Leader) -> bool:
        """Tell whether a new leader would delay no split, change of members or snapshot."""
        view = self._replica.view
        is_sending = any(peer.pace is Pace.SNAPSHOT and self._is_heard(peer.id) for peer in role.peers)
        return view.shards.map.fence is None and not view.latest_configuration.changing and not is_sending

    def _is_heard(self, node: NodeId) -> bool:
        return not self._replica.repair.reports.is_silent(node)

    def _can_take_over(self) -> bool:
        replica = self._replica
        reports = replica.repair.reports
        has_bad_disk = reports.disk_full or reports.disk_behind or replica.disk.slow(replica.now_ms)
        has_bad_state = replica.loading or replica.gate.fault is not None or replica.gate.diverged > 0
        follows = replica.view.leader != NO_NODE and replica.node.core.may_campaign()
        return follows and not (has_bad_disk or has_bad_state or replica.contact.cut_off)
