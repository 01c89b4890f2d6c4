"""Who has logged in to the dashboard of this node: random tokens, kept in memory alone."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from balsadb.server.auth.accounts import Identity

SESSION_SECONDS: Final = 8 * 3600
"""How long a log-in lasts, used or not."""
SESSIONS_MAX: Final = 64
"""With one more the oldest of the user who has the most is ended: so no user keeps another one out."""


class Sessions:
    """The sessions of one node."""

    def __init__(self, now: Callable[[], float], passwords: Callable[[bytes], Sequence[bytes]]) -> None:
        """`now` is a monotonic clock, in seconds; `passwords` returns those of a user, as they are kept."""
        self._now = now
        self._passwords = passwords
        self._sessions: dict[str, tuple[Identity, Sequence[bytes], float]] = {}
        """By token, oldest first: whose it is, the user's passwords then, and when it ends."""

    def __len__(self) -> int:
        """Return how many there are."""
        return len(self._sessions)

    def begin(self, who: Identity) -> str:
        """Return the token of a new session."""
        token = secrets.token_urlsafe(32)
        self._sessions[token] = who, self._passwords(who[0]), self._now() + SESSION_SECONDS
        if len(self._sessions) > SESSIONS_MAX:
            ((greatest, _),) = Counter(owner for owner, _, _ in self._sessions.values()).most_common(1)
            self.end(next(other for other, (owner, _, _) in self._sessions.items() if owner == greatest))
        return token

    def find(self, token: str) -> Identity | None:
        """Return whose session it is, or None: it has ended, or never was.

        Other passwords end it, so that they keep out a program that has got hold of its token.
        """
        if token not in self._sessions:
            return None
        who, passwords, until = self._sessions[token]
        if self._now() < until and self._passwords(who[0]) == passwords:
            return who
        self.end(token)
        return None

    def end(self, token: str) -> None:
        """End a session, if there is one."""
        self._sessions.pop(token, None)
