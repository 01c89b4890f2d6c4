"""Makes UNSUBSCRIBE wait for the messages that were published before it (rule M6).

A PUBLISH may have returned at another node before this one has applied it. So UNSUBSCRIBE, PUNSUBSCRIBE and
SUNSUBSCRIBE stay in the connection's backlog until a read barrier has passed, and messages go on meanwhile.

A SUBSCRIBE behind them ends the wait. Programs such as Celery cause a message right after a SUBSCRIBE,
without waiting for its confirmation, and the barrier could include that message.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.commands.node.raft import BARRIER
from balsadb.protocol.reply import ErrorReply
from balsadb.replica.requests.refusals import NO_LEADER, NOT_CONFIRMED
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.clients.commands.pubsub import ADDING, REMOVING
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import word

LOOKAHEAD_BYTES: Final = 64 * 1024
"""How much of the input behind a waiting command is read, in search of a SUBSCRIBE."""


class UnsubscribeBarrier:
    """The wait of the first command in one connection's backlog."""

    __slots__ = ("_close", "_covered", "_owner", "_read", "_read_bytes", "_request", "_submit", "cleared")

    def __init__(self, owner: object, submit: Callable[[Request], None], close: Callable[[], None]) -> None:
        """`owner` is the connection, and `close` closes it if this node can't catch up."""
        self._owner = owner
        self._submit = submit
        self._close = close
        self.cleared = 0
        """How many commands at the start of the backlog need not wait. Dispatching counts it down."""
        self._request: Request | None = None
        self._covered = 0
        """How many commands had arrived when `_request` was made."""
        self._read = self._read_bytes = 0
        """The number and size of the commands that were searched for a SUBSCRIBE."""

    @property
    def looks_ahead(self) -> bool:
        """Whether further input must be read and parsed, although there is a backlog."""
        request = self._request
        return request is not None and request.replies is None and self._read_bytes <= LOOKAHEAD_BYTES

    def holds_back(self, state: ClientState, backlog: list[list[bytes]]) -> bool:
        """Tell whether the first command must wait. Ask again after more input, and after any answer."""
        if self.cleared > 0 or not (word(backlog[0][0]) in REMOVING and any(state.subscribed.values())):
            return self._clear(self.cleared)
        for argv in backlog[self._read :]:
            if _subscribes(argv):
                return self._clear(self._read)
            self._read += 1
            self._read_bytes += sum([len(argument) + 1 for argument in argv])
        if self._request is not None:
            if self._request.replies is None:
                return True
            reply = self._request.replies[0]
            if not isinstance(reply, ErrorReply):
                return self._clear(self._covered)
            if reply not in (NO_LEADER, NOT_CONFIRMED):  # after these, the node catches up or is cut off
                self._close()
                return True
        self._request = Request(ConnectionOrder(self._owner), RequestKind.READ, [[BARRIER]], [], 1, 0)
        self._covered = len(backlog)
        self._submit(self._request)
        return True

    def _clear(self, count: int) -> bool:
        self.cleared = count
        self._request = None
        self._read = self._read_bytes = 0
        return False


def _subscribes(argv: list[bytes]) -> bool:
    name = word(argv[0])
    return name in ADDING or (name == b"CLERK" and len(argv) == 2 and word(argv[1]) == b"SUBSCRIBING")
