"""When a client may change its cluster, since an address can pass to a node of any other.

Silence and refusals prove nothing. A client moves to a cluster that was restored or recovered from its own,
while none of its own nodes answers, or to one for which every known address answers.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import Final

from balsadb.client.core.call import Address

STALE_SECONDS: Final = 15.0
"""After this time without an attempt to connect, all addresses must be tried again."""

_OWN: Final = "own"
_GONE: Final = "gone"
_REMOVED: Final = "removed"


class Sightings:
    """What each address has last answered for, since a client has met a foreign node."""

    def __init__(self) -> None:
        self.found: dict[Address, object] = {}
        self._noted_at = -inf

    def note_foreign(self, address: Address, cluster: bytes, now: float) -> None:
        """Record a handshake with another cluster."""
        self._note(address, cluster, now)

    def note_own(self, address: Address, now: float) -> None:
        """Record a handshake with the client's own cluster."""
        if self.found and self.found.get(address) != _REMOVED:
            self._note(address, _OWN, now)

    def note_gone(self, address: Address, now: float) -> None:
        """Record that an address is silent, or refuses connections."""
        if self.found:
            self._note(address, _GONE, now)

    def note_removed(self, address: Address) -> None:
        """Record that a node is no longer a member. After a recovery it still has the old id."""
        if self.found:
            self.found[address] = _REMOVED

    def _note(self, address: Address, what: object, now: float) -> None:
        # After any change all addresses are tried again, so that the answers have held at one time.
        if self.found.get(address, what) != what or now > self._noted_at + STALE_SECONDS:
            self.found = {}
        if self.found or isinstance(what, bytes):
            self.found[address] = what
        self._noted_at = now

    def obstacles(self, addresses: Iterable[Address], cluster: bytes, is_descendant: bool) -> list[Address]:
        """Return the addresses that keep the client from moving to another cluster."""
        if is_descendant:
            return [one for one in addresses if self.found.get(one, _OWN) == _OWN]
        return [one for one in addresses if self.found.get(one) != cluster]
