"""A question that a node asks for itself, as a client would ask it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.protocol.reply import ErrorReply
from balsadb.replica.request import ConnectionOrder, Request, RequestKind


class ReadBarrier:
    """Waits until what this node has applied is at least as new as the question (rule R1)."""

    state: Final = None
    """It is no client."""

    def __init__(self, done: Callable[[ErrorReply | None], None]) -> None:
        self._done = done
        self.request = Request(ConnectionOrder(self), RequestKind.READ, [[b"DBSIZE"]], [], 1, 0)

    def flush(self) -> None:
        """Take the answer, at the end of the turn that gave it."""
        assert self.request.replies is not None
        reply = self.request.replies[0]
        self._done(reply if isinstance(reply, ErrorReply) else None)
