"""Keeps a core with its cluster when a node of another cluster has taken over a member's address.

A restore or a recovery changes the cluster id too, and clients must follow those. So a foreign server is
accepted, but only after all others have turned out to be foreign or gone.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.client.core.call import Address

FOREIGN: Final = "ELSEWHERE it does not belong to this cluster"
OTHER_SHARD: Final = "ELSEWHERE it belongs to another shard"
"""Why a core ends a handshake."""


class ForeignServers:
    """The servers that have reported another cluster id, or none, since a command last got a final reply."""

    def __init__(self) -> None:
        self.found: set[Address] = set()
        self.gone: set[Address] = set()
        """The servers whose latest attempt found them unreachable or removed."""
        self._own: set[Address] = set()  # those that have reported the known id, and were not removed
        self.to_check: list[Address] = []
        """Servers of other shards to try next, since one of them may show that the cluster still exists."""

    def note_own(self, address: Address) -> None:
        """Record a handshake with the known cluster id."""
        if self.found:
            self._own.add(address)
        self.to_check = []

    def note_gone(self, address: Address, is_removed: bool = False) -> None:
        """Record that a server is unreachable, or no longer a member."""
        if self.found:
            self.gone.add(address)
        if is_removed:
            self._own.discard(address)

    def admit(self, address: Address, servers: Sequence[Address], elsewhere: Sequence[Address]) -> bool:
        """Record a foreign server, and tell whether it may be used. `elsewhere` are other shards' servers."""
        if self._own or not self.found:
            # The cluster has answered since the earlier failures, if only by blocking: try all servers again.
            self.found.clear()
            self.gone.clear()
            self._own.clear()
        self.found.add(address)
        lost = self.found | self.gone
        if not lost.issuperset(servers):
            return False
        self.to_check = [one for one in elsewhere if one not in lost]
        return not self.to_check
