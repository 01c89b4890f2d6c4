"""Keeps a core with its cluster when a node of another cluster has taken over a member's address.

A restore or a recovery changes the cluster id too, and clients must follow those. So a foreign server is
accepted, but only after all others have turned out to be foreign or gone.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.client.core.call import Address

FOREIGN: Final = "ELSEWHERE it does not belong to this cluster"
"""Why a foreign server is not used."""


class ForeignServers:
    """The servers that have reported another cluster id, or none, since a command last got a final reply."""

    def __init__(self) -> None:
        self.found: set[Address] = set()
        self.gone: set[Address] = set()
        """The servers whose latest attempt found them unreachable or removed."""

    def admit(self, address: Address, is_foreign: bool, servers: Sequence[Address]) -> bool:
        """Record a handshake, and tell whether its server may be used."""
        if not is_foreign:
            self.found.discard(address)
            return True
        if not self.found:
            self.gone.clear()  # a server that failed earlier may be back
        self.found.add(address)
        return all(one in self.found or one in self.gone for one in servers)
