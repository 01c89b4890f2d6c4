"""Peer addresses, learned from configurations and from the handshakes of nodes not yet in this node's log."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from balsadb.errors import UsageError
from balsadb.raft.types import Configuration, NodeId
from balsadb.util.address import parse_address

ADDRESSES_MAX = 256
"""Once this many addresses are known, no more are learned from handshakes. Addresses from configurations are
always recorded."""


class AddressBook:
    """The peer addresses of all nodes that this node has ever learned of, except removed ones.

    An address is kept even if the current configuration lacks the node, because an installed snapshot may be
    older than the entry that added the current leader. Without the leader's address this node could
    acknowledge nothing, and would never receive that entry.
    """

    def __init__(self, me: NodeId, dial: Mapping[NodeId, str]) -> None:
        """`dial` maps node ids to the addresses to connect to instead of those that the nodes advertise."""
        self._me = me
        self._dial = dial
        self.known: dict[NodeId, tuple[str, int]] = {}
        """Peer address by node id. Other objects hold references to this dict, so it is updated in place."""

    def learn(self, configuration: Configuration) -> None:
        """Record the addresses of a configuration's members."""
        for member in configuration.members:
            if member.id != self._me:
                self.known[member.id] = parse_address(self._dial.get(member.id, member.peer_address))

    def called(self, node: NodeId, address: str) -> bool:
        """Record the address that a connecting node gave in its `Hello`; return True if it was not known."""
        if node == self._me or node in self.known or not address or len(self.known) >= ADDRESSES_MAX:
            return False
        try:
            self.known[node] = parse_address(self._dial.get(node, address))
        except UsageError:
            return False
        return True

    def forget(self, gone: Iterable[NodeId]) -> None:
        """Drop the addresses of nodes whose removal is committed."""
        for node in gone:
            self.known.pop(node, None)
