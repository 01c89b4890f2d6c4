"""Tells an operator's leadership transfers from those that balance the leaders of shards."""

from __future__ import annotations

from typing import Final

from balsadb.protocol.reply import OK, ErrorReply, Reply
from balsadb.raft.node import Node
from balsadb.raft.progress import Pace
from balsadb.raft.roles import Leader
from balsadb.raft.types import NO_NODE, NodeId, Term

NOT_BEGUN: Final = ErrorReply(
    b"TRYAGAIN this node can't hand over to that one in that term; nothing was done", by_node=True
)


class Transfers:
    """Remembers the latest transfer of each kind."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._pinned_term = -1
        self._balanced = 0, 0
        """Identifies the last transfer that `begin` has started: its term's first index, and its deadline."""

    @property
    def is_pinned(self) -> bool:
        """Tell whether this node knows that an operator has named the current leader."""
        return self._pinned_term == self._node.term

    def pin(self) -> None:
        """Note that an operator has named the current leader."""
        self._pinned_term = self._node.term

    def is_for_balance(self, role: Leader) -> bool:
        """Tell whether `begin` has started the last transfer that this node has made in a role."""
        return self._balanced == (role.first_index, role.transfer_until)

    def begin(self, successor: NodeId, term: Term) -> Reply:
        """Answer RAFT TRANSFER id IFTERM term: as the leader of `term`, hand over, or pin if it is `id`.

        There is only one attempt, because writes wait during each.
        """
        node = self._node
        role = node.core.state
        if not isinstance(role, Leader) or node.term != term:
            return NOT_BEGUN
        if successor == node.id:
            self.pin()
            return OK
        peer = role.progress.get(successor)
        follows = peer is not None and peer.pace is Pace.REPLICATE
        if self.is_pinned or not follows or node.transfer_leadership(successor) == NO_NODE:
            return NOT_BEGUN
        self._balanced = role.first_index, role.transfer_until
        return OK
