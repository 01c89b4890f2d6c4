"""A client's replies in command order. They are encoded only when they can be written."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from balsadb.kv.commands.table import lookup
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.replica.requests.request import Request, RequestKind
from balsadb.resp.encode import encode_pieces, encode_short
from balsadb.server.clients.commands.pubsub import SUBSCRIBING, delays_subscribing
from balsadb.server.clients.context.replies import tagged, word
from balsadb.server.clients.dispatch.command_group import names_of
from balsadb.server.clients.services.fan_out import Unencoded
from balsadb.server.telemetry.counters import CommandCounts

_REFUSAL: Final = ErrorReply  # a local alias is faster than an imported name, even in compiled code

OUTPUT_BYTES_HIGH: Final = 128 * 1024
"""Limit on the reply bytes that are encoded for one write. Further replies stay unencoded, as references to
the stored values."""
STREAMED_BYTES_HIGH: Final = 8 * 1024
"""Replaces `OUTPUT_BYTES_HIGH` for a long reply with elements. It is smaller, because each element takes
time to encode, and may have to be read from disk."""


def _early_replies(request: Request) -> list[Reply]:
    """Return the replies that precede a long read. They show our clients which read the node works on."""
    progress = request.progress
    if progress is None or request.kind is not RequestKind.READ:
        return []
    if not request.order.gapless or request.tracker is not None:  # keys are tracked when a request ends
        return []
    return progress.replies[: request.answers - 1]


def _reflects(request: Request, index: int) -> bool:
    """Tell whether a request of a RESP3 client only reads, and on no state before a log index."""
    if request.kind is not RequestKind.READ or request.context is not True:
        return False
    return request.oldest_index >= index if request.seen_index else request.replies is None


def _take_literals(literals: list[tuple[int, bytes]], cursor: int, parts: list[bytes]) -> int:
    """Move the local replies that follow the first `cursor` replies to `parts`; return their size."""
    size = 0
    reached = 0
    while reached < len(literals) and literals[reached][0] <= cursor:
        parts.append(literals[reached][1])
        size += len(literals[reached][1])
        reached += 1
    del literals[:reached]
    return size


class ReplyQueue:
    """Encoded replies, and requests that are answered or still in flight."""

    __slots__ = (
        "_announced",
        "_counts",
        "_cursor",
        "_passed",
        "_pieces",
        "_view",
        "awaited",
        "items",
        "taken_bytes",
        "unanswered",
    )

    def __init__(self, counts: CommandCounts) -> None:
        self._counts = counts
        self.items: list[bytes | Request | Unencoded] = []
        """The queue, in command order: encoded bytes for a locally made reply, else the request to the
        replica."""
        self._announced = b""
        """The reply to HEARTBEAT, once it is known to have been sent."""
        self._cursor = 0
        """How many replies of the first request are already encoded."""
        self._pieces: Iterator[bytes] | None = None
        """The rest of the reply at `_cursor`, if it is long and partly sent."""
        self._passed = 0
        """How many items no later invalidation can overtake, so that a long queue is searched only once."""
        self.unanswered = 0
        """Number of commands that went to the replica and whose replies are not encoded yet."""
        self.taken_bytes = 0
        """Total size of all replies that `take` has returned."""
        self.awaited: tuple[Request, Callable[[Reply], Reply] | None] | None = None
        """The request that later commands must wait for, such as a WATCH or a login. It comes with an
        optional function that turns the request's last reply into the reply that the client gets."""

    @property
    def blocking(self) -> bool:
        """Whether the command in flight is a blocking command."""
        return self.awaited is not None and self.awaited[0].waits

    @property
    def is_partly_sent(self) -> bool:
        """Whether `take` has stopped in the middle of a long reply."""
        return self._pieces is not None

    @property
    def has_early_replies(self) -> bool:
        """Whether the first request is unfinished, but has replies that `take` would return."""
        head = self.items[0] if self.items else None
        return isinstance(head, Request) and len(_early_replies(head)) > self._cursor

    @property
    def unencoded_bytes(self) -> int:
        """The size of the unencoded messages behind the first item."""
        return sum([len(item) for item in self.items[1:] if isinstance(item, Unencoded)])

    def holds_back(self, argv: list[bytes]) -> bool:
        """Tell whether a command must wait for a request in flight."""
        if self.awaited is not None:
            return True
        if not (self.unanswered and word(argv[0]) in SUBSCRIBING):
            return False
        requests = [item for item in self.items if isinstance(item, Request)]
        return any(delays_subscribing(one.commands, one.answers) for one in requests)

    def add_leading(self, literals: list[tuple[int, bytes]]) -> list[tuple[int, bytes]]:
        """Queue a command group's `literals` that precede its first reply from the replica; return the rest.

        `literals` are the encoded replies to the commands that the server answered without the replica.
        """
        first = 0
        while first < len(literals) and not literals[first][0]:
            self.items.append(literals[first][1])
            first += 1
        return literals[first:]

    def wait_for(self, request: Request) -> None:
        """Queue a request with one reply, which all later commands have to wait for."""
        self.awaited = request, None
        self.items.append(request)
        self.unanswered += 1

    def push(self, data: bytes | Unencoded, changes: tuple[int, int] | None = None) -> None:
        """Queue a push message, ahead of the reply to a command that is still blocked.

        Overtaking that reply is safe: the blocked command has read nothing yet, so its reply can't hold data
        that is older than the message.

        An invalidation comes with `changes`, the log indexes of its first and last change. It precedes the
        replies to the reads that have seen a change, or will. So such a reply tells the client that it has
        got the invalidations of all earlier writes. It also follows the replies that have missed a change.
        """
        items = self.items
        if changes is not None and self.unanswered:
            place = self._passed = self._find_read(self._passed, changes[0])
            if place < len(items):
                later = self._find_read(place, changes[1])
                items.insert(place, data)
                if later == place:
                    return
                if later + 1 < len(items):
                    items.insert(later + 1, data)
                    return
        last = items[-1] if items else None
        if isinstance(last, Request) and last.waits and last.replies is None:
            items.insert(len(items) - 1, data)
        else:
            items.append(data)

    def _find_read(self, start: int, index: int) -> int:
        """Return the place of the first read from `start` on whose replies all reflect a log index."""
        items = self.items
        is_begun = self._cursor > 0 or self._pieces is not None
        for place in range(max(start, int(is_begun)), len(items)):
            item = items[place]
            if isinstance(item, Request) and _reflects(item, index):
                return place
        return len(items)

    def may_interject(self, heartbeat: bytes) -> bool:
        """Tell whether a heartbeat may be sent now: between two replies, and after the reply to HEARTBEAT."""
        if self._announced is not heartbeat:
            if encode_short(heartbeat, False) in self.items:
                return False
            self._announced = heartbeat
        return self._pieces is None

    def take(self, parts: list[bytes]) -> int:
        """Move ready replies to `parts` until they exceed `OUTPUT_BYTES_HIGH`; return their size.

        The other replies stay unencoded, so they take no extra memory if the client stops reading.
        """
        items = self.items
        size = taken = 0
        for head in items:
            if size > OUTPUT_BYTES_HIGH:
                break
            if isinstance(head, bytes):
                parts.append(head)
                size += len(head)
            elif not isinstance(head, Request):
                size += self._take_pieces(self._pieces or head.pieces(), OUTPUT_BYTES_HIGH, parts)
                if self._pieces is not None:
                    break
            elif head.replies is None:
                if head.progress is not None and (early := _early_replies(head)):
                    size += self._encode(head, early, parts)
                break
            else:
                if self.awaited is not None and self.awaited[0] is head:
                    then, self.awaited = self.awaited[1], None
                    if then is not None:
                        head.replies = [*head.replies[:-1], then(head.replies[-1])]
                size += self._encode(head, head.replies, parts)
                if self._cursor or self._pieces is not None:
                    break
                self.unanswered -= head.answers
            taken += 1
        if taken == len(items):
            items.clear()
        else:
            del items[:taken]
        self._passed = 0
        self.taken_bytes += size
        return size

    def _encode(self, request: Request, replies: list[Reply], parts: list[bytes]) -> int:
        """Encode a request's replies, up to about `OUTPUT_BYTES_HIGH`; return their size.

        `_cursor` is where to continue, and 0 when the request is done. `request.context` says whether the
        client speaks RESP3; it is None if the client has turned replies off.
        """
        literals = request.literals
        resp3 = request.context
        if request.answers == 1 and not literals and self._pieces is None:
            reply = replies[0]
            if type(reply) is _REFUSAL:
                reply = self._refused(request, names_of(request)[0], reply)
            if resp3 is None:
                return 0
            short = encode_short(reply, resp3)
            if short is not None:
                parts.append(short)
                return len(short)
        size = 0
        cursor = self._cursor
        names: list[bytes] | None = None
        while cursor < len(replies):
            reply = replies[cursor]
            if type(reply) is _REFUSAL:
                names = names or names_of(request)
                reply = self._refused(request, names[cursor], reply)
            encoded = b"" if resp3 is None else encode_short(reply, resp3) if self._pieces is None else None
            if encoded is not None:
                parts.append(encoded)
                size += len(encoded)
            else:
                size += self._encode_long(reply, resp3, parts)
                if self._pieces is not None:
                    self._cursor = cursor
                    return size
            cursor += 1
            if literals:
                size += _take_literals(literals, cursor, parts)
            if size > OUTPUT_BYTES_HIGH and cursor < len(replies):
                self._cursor = cursor
                return size
        self._cursor = cursor if request.replies is None else 0
        return size

    def _refused(self, request: Request, name: bytes, error: ErrorReply) -> Reply:
        """Count an error, and return it as it is sent."""
        self._counts.refused(lookup(name), error)
        return tagged(error, request.order.owner.state.tag) if error.by_node else error

    def _encode_long(self, reply: Reply, resp3: bool, parts: list[bytes]) -> int:
        """Encode the next pieces of a long reply; return their size. At its end `_pieces` is None."""
        high = OUTPUT_BYTES_HIGH if isinstance(reply, bytes) else STREAMED_BYTES_HIGH
        return self._take_pieces(self._pieces or encode_pieces(reply, resp3), high, parts)

    def _take_pieces(self, pieces: Iterator[bytes], high: int, parts: list[bytes]) -> int:
        self._pieces = None
        size = 0
        for piece in pieces:
            parts.append(piece)
            size += len(piece)
            if size > high:
                self._pieces = pieces
                break
        return size
