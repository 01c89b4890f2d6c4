"""The dashboard's login sessions on this node: random tokens, kept only in memory."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from balsadb.server.auth.accounts import Identity

SESSION_SECONDS: Final = 8 * 3600
"""Lifetime of a dashboard session, counted from the login. Activity does not extend it."""
SESSIONS_MAX: Final = 64
"""Limit on the dashboard sessions of a node. Beyond it, the user with the most sessions loses the oldest one,
so that no user can lock out another."""


class Sessions:
    """The dashboard's login sessions on one node."""

    def __init__(self, now: Callable[[], float], passwords: Callable[[bytes], Sequence[bytes]]) -> None:
        """`now` is a monotonic clock in seconds; `passwords` returns a user's password hashes."""
        self._now = now
        self._passwords = passwords
        self._sessions: dict[str, tuple[Identity, Sequence[bytes], float]] = {}
        """Maps each token to its user, that user's password hashes at login, and the expiry time; oldest
        first."""

    def __len__(self) -> int:
        """Return the number of sessions."""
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
        """Return the user of a session, or None if it has expired or never existed.

        Changing the user's passwords ends the session, which revokes a stolen token.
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
