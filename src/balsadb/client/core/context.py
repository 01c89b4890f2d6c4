"""The settings and the output that all parts of a router share."""

from __future__ import annotations

from math import inf

from balsadb.client.core.call import Action, Call, ClerkOptions, Random


class Context:
    """The router sets the time before it passes an event on, and takes the output afterwards."""

    def __init__(
        self, options: ClerkOptions, random: Random, secure: bool, single: bool, raw: bool, breaker: bool
    ) -> None:
        """The arguments are those of `Router`."""
        self.options = options
        self.random = random
        self.is_secure = secure
        self.is_single = single
        self.is_raw = raw
        self.has_breaker = breaker
        self.extension = 0.0
        """See `Router.extend_deadlines`."""
        self.late_backoff = 0.0
        """See `Router.set_late_backoff`."""
        self.nonce_prefix = b""
        """See `Router.lengthen_sessions`."""
        self.now = -inf
        """The time of the latest event."""
        self.paused_at: float | None = None
        """Since when the frontend reads no replies. Nothing times out meanwhile."""
        self.left_at = inf
        self.linger = inf
        """See `Router.leave`."""
        self.is_closed = False
        self.is_settling = False
        """True while calls may be with the client of another shard than theirs; see `Placement`."""
        self.actions: list[Action] = []
        self.finished: list[Call] = []
        self.has_news = False
        """True if a call has finished without a reply since the last tick, so its frontend may not look."""
        self.last_serial = 0
        self.last_connection = 0
        self.retries = 0
