"""A TCP proxy between clients and a node that cuts connections at the worst moment.

It forwards every request, but drops some of the replies and closes the connection instead. The client then
can't know whether its commands ran, although they did.
"""

from __future__ import annotations

import random
import threading

from kit.relay import Link, Relay

ANSWER = b":"
"""The first byte of a RESP integer, the reply to an append or an increment."""


class CuttingProxy(Relay):
    """Drops a share of the chunks that a node replies with."""

    def __init__(self, target: str, share: float, seed: int) -> None:
        super().__init__(target)
        self.passed = 0
        """The number of replies forwarded."""
        self.dropped = 0
        self.connections_cut = 0
        self._share = share
        self._random = random.Random(seed)
        self._lock = threading.Lock()

    def on_reply(self, link: Link, data: bytes) -> bytes | None:
        # Only replies to writes are counted. Those about members and sessions are few.
        answers = data.count(ANSWER)
        with self._lock:
            if answers and self._random.random() < self._share:
                self.dropped += answers
                self.connections_cut += 1
                return None
            self.passed += answers
        return data
