"""A linearizable read that the node issues itself, to bring its applied state up to date."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.commands.node.raft import BARRIER
from balsadb.protocol.reply import ErrorReply
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind


class ReadBarrier:
    """Waits until this node has applied everything that was committed when the barrier was made (rule R1)."""

    state: Final = None
    """Always None: a barrier owns a request as a client connection does, but has no `ClientState`."""

    def __init__(self, done: Callable[[ErrorReply | None], None]) -> None:
        self._done = done
        self.request = Request(ConnectionOrder(self), RequestKind.READ, [[BARRIER]], [], 1, 0)

    def flush(self) -> None:
        """Report the result, at the end of the turn in which the read completed."""
        assert self.request.replies is not None
        reply = self.request.replies[0]
        self._done(reply if isinstance(reply, ErrorReply) else None)
