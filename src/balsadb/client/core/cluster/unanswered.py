"""Adds up the silence of a server over connections that were each given up too soon to find it silent.

A program that cancels its calls after a short time closes their connections, and the next call opens another.
Only handshakes count, since a live server answers those at once, whereas a command may block.
"""

from __future__ import annotations

from math import inf
from typing import Final

from balsadb.client.core.call import Address

_NO_WAIT: Final[tuple[float, float]] = 0.0, -inf


class Unanswered:
    """How long each server was waited for in vain, since it has last answered anything."""

    def __init__(self) -> None:
        self.waits: dict[Address, tuple[float, float]] = {}
        """The seconds, infinite once they have reached the limit, and when the latest wait has ended.

        Replaced, never modified.
        """

    def add(self, address: Address, since: float, now: float, limit: float) -> bool:
        """Count a wait, and tell whether the server has now been silent for `limit` seconds.

        Waits that overlap count once. No single one suffices, since this process may have been the one that
        paused.
        """
        seconds, ended_at = self.waits.get(address, _NO_WAIT)
        seconds += max(0.0, min(now - max(since, ended_at), limit / 2))
        self.waits = {**self.waits, address: (seconds if seconds < limit else inf, now)}
        return seconds >= limit

    def silent_at(self, address: Address) -> float:
        """Return when a server was last found silent in this way, however long ago; else minus infinity."""
        seconds, ended_at = self.waits.get(address, _NO_WAIT)
        return ended_at if seconds == inf else -inf

    def forget(self, address: Address) -> None:
        """Note that a server has answered, or that another one names it as the leader."""
        if address in self.waits:
            self.waits = {one: wait for one, wait in self.waits.items() if one != address}
