"""How the clients of one process share a shard's followers, for confirming reads."""

from __future__ import annotations

from math import inf
from typing import Any, Final
from weakref import WeakValueDictionary

USERS_MAX: Final = 4
"""So many clients may have connections to followers."""
REFUSALS_MAX: Final = 8
"""If more want some within a backoff, the process is under load, and its reads had better share rounds."""
DOUBLINGS_MAX: Final = 6


class FollowerUse:
    """What one client learns spares the others a wait."""

    def __init__(self) -> None:
        self.paused_until = -inf
        """No follower is asked before this time."""
        self.failed = b""
        """The ids of the followers that have last failed."""
        self.failures = 0
        """Number of failures in a row."""
        self._refusals = 0
        self._count_until = -inf
        self._users: WeakValueDictionary[int, Any] = WeakValueDictionary()

    def admit(self, now: float, backoff: float) -> object:
        """Return a token that counts its holder as a user until it is dropped; None if there are enough."""
        if len(self._users) >= USERS_MAX:
            if now >= self._count_until:
                self._count_until = now + backoff
                self._refusals = 0
            self._refusals += 1
            if self._refusals > REFUSALS_MAX:
                self.pause(self._count_until)
            return None
        token: set[None] = set()  # a compiled class can't be referenced weakly
        self._users[id(token)] = token
        return token

    def pause(self, until: float) -> None:
        """Let the leader confirm all reads for a while."""
        self.paused_until = max(self.paused_until, until)

    def fail(self, ids: bytes, now: float, backoff: float) -> None:
        """Pause for `backoff`, which doubles with each failure in a row."""
        if now >= self.paused_until:  # else another client has just met the same
            self.pause(now + backoff * 2 ** min(self.failures, DOUBLINGS_MAX))
            self.failures += 1
        self.failed = ids or self.failed
