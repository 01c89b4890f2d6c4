"""Peer addresses, learned from configurations and from the hellos of nodes that our log lacks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from balsadb.errors import UsageError
from balsadb.raft.types import Configuration, NodeId
from balsadb.util.address import parse_address

ADDRESSES_MAX = 256
"""Limit on addresses learned from hellos; addresses from configurations are not limited."""


class AddressBook:
    """Every address that was ever learned, but for those of removed nodes.

    An address is kept even if a configuration lacks the node: an installed snapshot may predate the
    membership of the leader that sent it. Without that leader's address this node could acknowledge nothing,
    and would never receive the entry that adds the leader.
    """

    def __init__(self, me: NodeId, dial: Mapping[NodeId, str]) -> None:
        """`dial` overrides the advertised addresses of members."""
        self._me = me
        self._dial = dial
        self.known: dict[NodeId, tuple[str, int]] = {}
        """Shared with the transports, so it is updated in place."""

    def learn(self, configuration: Configuration) -> None:
        """Record the addresses of a configuration's members."""
        for member in configuration.members:
            if member.id != self._me:
                self.known[member.id] = parse_address(self._dial.get(member.id, member.peer_address))

    def called(self, node: NodeId, address: str) -> bool:
        """Record the address in a caller's hello; return True if it is new."""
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
