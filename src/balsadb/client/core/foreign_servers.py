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
        self.to_check: list[Address] = []
        """Servers of other shards to try next, since one of them may show that the cluster still exists."""

    def note_own(self, address: Address) -> None:
        """Record a handshake with the known cluster id."""
        self.found.discard(address)
        self.gone.discard(address)
        self.to_check = []

    def admit(self, address: Address, servers: Sequence[Address], elsewhere: Sequence[Address]) -> bool:
        """Record a foreign server, and tell whether it may be used. `elsewhere` are other shards' servers."""
        if not self.found:
            self.gone.clear()  # a server that failed earlier may be back
        self.found.add(address)
        lost = self.found | self.gone
        if not lost.issuperset(servers):
            return False
        self.to_check = [one for one in elsewhere if one not in lost]
        return not self.to_check
