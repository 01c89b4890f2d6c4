"""The requests that wait for the shard that has the channels. `balsadb.server.relay` moves them on."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.replica.requests.interface import Answers, Ending
from balsadb.replica.requests.open_requests import OpenRequests
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind

AWAIT_SUBSCRIPTIONS: Final = b"SUBSCRIBE"
"""The command of a request that is answered once that shard has this node's subscriptions."""
NOT_RELAYED: Final = ErrorReply(
    b"CLUSTERDOWN the shard of slot 0, which has the channels, does not answer; nothing was done",
    by_node=True,
)
MAYBE_RELAYED: Final = ErrorReply(
    b"UNKNOWN the shard of slot 0, which has the channels, has not answered; "
    b"the command may have been applied",
    by_node=True,
)


def is_for_relay(request: Request) -> bool:
    """Tell whether a request only publishes, or awaits subscriptions."""
    if request.kind is not RequestKind.WRITE:
        return request.kind is RequestKind.CHANGE and request.commands[0][0] == AWAIT_SUBSCRIPTIONS
    return _is_publish(request.commands[0]) and not request.reads and all(map(_is_publish, request.commands))


def _is_publish(argv: Command) -> bool:
    return len(argv[0]) == len(b"PUBLISH") and argv[0].upper() == b"PUBLISH"


def _nothing() -> None:
    """Do nothing; the default for `RelayedRequests.on_added`."""


class RelayedRequests:
    """A part of `ShardRequests`."""

    def __init__(self, requests: OpenRequests) -> None:
        self._requests = requests
        self.waiting: dict[ConnectionOrder, dict[Request, None]] = {}
        """The unanswered requests of each connection, in order."""
        self.on_added: Callable[[], None] = _nothing

    def all(self) -> list[Request]:
        """Return the unanswered requests."""
        return [request for requests in self.waiting.values() for request in requests]

    def add(self, request: Request) -> bool:
        """Keep a request, unless it would overtake a write of its connection in this shard (rule P6)."""
        order = request.order
        if order.in_flight > 1 and order not in self.waiting:
            return False
        self.waiting.setdefault(order, {})[request] = None
        self.on_added()
        return True

    def answer(self, request: Request, replies: list[Reply]) -> None:
        """Answer a request, unless it has timed out."""
        if request.replies is None:
            self._remove(request)
            self._requests.finish(request, replies)

    def give_up(self, keeps_unsent: bool) -> None:
        """Refuse requests, because the connection to the other shard has failed."""
        ending = Ending(NOT_RELAYED, MAYBE_RELAYED, lambda request: request.sent or not keeps_unsent)
        for request, error in self.end(ending):
            self._requests.finish(request, [error] * request.answers)

    def expire(self, late_ms: int) -> Answers:
        """Remove and return the requests that have timed out."""
        return self.end(Ending(NOT_RELAYED, MAYBE_RELAYED, lambda request: request.deadline_ms <= late_ms))

    def end(self, ending: Ending) -> Answers:
        """Remove and return the affected requests."""
        ended = [request for request in self.all() if ending.affects(request)]
        for request in ended:
            self._remove(request)
        return [(request, ending.unknown if request.sent else ending.refusal) for request in ended]

    def _remove(self, request: Request) -> None:
        del self.waiting[request.order][request]
        if not self.waiting[request.order]:
            del self.waiting[request.order]
