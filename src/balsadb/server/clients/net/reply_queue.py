"""What a client is sent, in the order of its commands; encoded when it can be written, and not before."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.reply import ErrorReply, Reply
from balsadb.replica.request import Request
from balsadb.resp.encode import encode_reply
from balsadb.server.clients.dispatch.command_group import names_of
from balsadb.server.telemetry.counters import CommandCounts

_REFUSAL: Final = ErrorReply  # an imported name is looked up each time, compiled or not

OUTPUT_BYTES_HIGH: Final = 128 * 1024
"""Bytes of replies that are encoded at a time; the others wait as references to values."""


class ReplyQueue:
    """Replies that are ready, and requests that have theirs or wait for them."""

    __slots__ = ("_counts", "_cursor", "awaited", "items", "unanswered")

    def __init__(self, counts: CommandCounts) -> None:
        self._counts = counts
        self.items: list[bytes | Request] = []
        """Replies known beforehand stand here encoded."""
        self._cursor = 0
        """Replies of the request at the head that were encoded already."""
        self.unanswered = 0
        """Replies that the node has to give."""
        self.awaited: tuple[Request, Callable[[Reply], Reply] | None] | None = None
        """A request whose last answer decides what follows, such as a WATCH or a log-in, and what makes the
        client's reply of it, if anything does. The commands behind it wait."""

    def push(self, data: bytes) -> None:
        """Add a message that answers no command. It does not wait for a command that is blocked.

        That command has read nothing yet, so its reply can't be older than a message that overtakes it.
        """
        items = self.items
        last = items[-1] if items else None
        if isinstance(last, Request) and last.waits and last.replies is None:
            items.insert(len(items) - 1, data)
        else:
            items.append(data)

    def take(self, parts: list[bytes]) -> int:
        """Move what is ready to `parts`, until that is more than `OUTPUT_BYTES_HIGH`; return its bytes.

        Should the transport pause writing, what is not encoded costs no memory.
        """
        items = self.items
        size = taken = 0
        while taken < len(items) and size <= OUTPUT_BYTES_HIGH:
            head = items[taken]
            if isinstance(head, bytes):
                parts.append(head)
                size += len(head)
            elif head.replies is None:
                break
            else:
                if self.awaited is not None and self.awaited[0] is head:
                    then, self.awaited = self.awaited[1], None
                    if then is not None:
                        head.replies = [*head.replies[:-1], then(head.replies[-1])]
                size += self._encode(head, parts)
                if self._cursor:
                    break
                self.unanswered -= head.answers
            taken += 1
        if taken == len(items):
            items.clear()
        else:
            del items[:taken]
        return size

    def _encode(self, request: Request, parts: list[bytes]) -> int:
        """Encode replies of a request, all or as many as are sent at a time; return their bytes.

        `_cursor` says where to go on, and is 0 when the request is done. Its context says whether the client
        speaks RESP3, or None when it wants no replies.
        """
        replies, literals, resp3 = request.replies, request.literals, request.context
        assert replies is not None
        if len(replies) == 1 and not literals:
            if type(replies[0]) is _REFUSAL:
                self._counts.refused(lookup(names_of(request)[0]), replies[0])
            if resp3 is None:
                return 0
            parts.append(encode_reply(replies[0], resp3))
            return len(parts[-1])
        size = 0
        cursor = self._cursor
        names: list[bytes] | None = None
        while cursor < len(replies):
            reply = replies[cursor]
            if type(reply) is _REFUSAL:
                names = names or names_of(request)
                self._counts.refused(lookup(names[cursor]), reply)
            encoded = b"" if resp3 is None else encode_reply(reply, resp3)
            parts.append(encoded)
            size += len(encoded)
            cursor += 1
            if literals:
                reached = 0
                while reached < len(literals) and literals[reached][0] <= cursor:
                    parts.append(literals[reached][1])
                    size += len(literals[reached][1])
                    reached += 1
                del literals[:reached]
            if size > OUTPUT_BYTES_HIGH and cursor < len(replies):
                self._cursor = cursor
                return size
        self._cursor = 0
        return size
