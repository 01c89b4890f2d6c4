"""The replies and messages that a program has yet to read from one connection."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from balsadb.errors import ProtocolError
from balsadb.redis.parsers import INCOMPLETE, Reader, read_frame
from balsadb.resp.frames import ReplyFramer, as_received


class Inbox:
    """The core delivers whole replies, which are parsed as they are read.

    On the direct path, bytes are parsed as they arrive, and all replies are ready at once.
    """

    def __init__(self, make_reader: Callable[[], Reader]) -> None:
        self.frames: deque[bytes] = deque()
        """Replies and messages from the core."""
        self.ready: deque[Any] = deque()
        """The unread replies from the direct path."""
        self.is_whole = False
        """True if all input of `parse` is its replies, and none of them an error."""
        self._decodes = True  # whether their strings are decoded, if the connection has an encoding
        self._make_reader = make_reader
        self._reader: Reader | None = None
        self._is_parsing = False
        self._parsed: deque[Any] = deque()
        self._source = b""  # the bytes of `ready`

    def take_frame(self, decodes: bool) -> Any:
        """Return the oldest of `frames`, parsed."""
        reader, self._reader = self._reader or self._make_reader(), None
        reply = read_frame(reader, self.frames.popleft(), decodes)
        self._reader = reader
        return reply

    def parse(self, data: bytes, count: int, decodes: bool) -> bool:
        """Add input that is to be `count` replies, and tell whether more must come."""
        reader = self._reader
        if reader is None:
            reader = self._reader = self._make_reader()
        self._is_parsing = True
        self._decodes = decodes
        parsed = self._parsed
        try:
            reader.feed(data)
            while len(parsed) < count:
                reply = reader.gets(decodes)
                if reply is INCOMPLETE or isinstance(reply, Exception):
                    return reply is INCOMPLETE
                parsed.append(reply)
        except ProtocolError, UnicodeDecodeError:
            return False
        self.is_whole = not reader.has_data()
        return False

    def accept(self, source: bytes) -> Any:
        """Return the first of the parsed replies, and make the others ready. `source` is the bytes of all."""
        self.is_whole = self._is_parsing = False
        reply = self._parsed.popleft()
        if self._parsed:
            self.ready, self._parsed, self._source = self._parsed, self.ready, source
        return reply

    def take_ready(self, decodes: bool) -> Any:
        """Return the oldest of `ready`; `INCOMPLETE` if there is none, or it must be parsed again."""
        if not self.ready or decodes != self._decodes:
            return INCOMPLETE
        if len(self.ready) == 1:
            self._source = b""
        return self.ready.popleft()

    def leave_direct_path(self) -> None:
        """Drop what is parsed in part, and turn `ready` into `frames`."""
        if self._is_parsing:
            self._reader = None
        self.is_whole = self._is_parsing = False
        self._parsed.clear()
        if self.ready:
            self.frames += map(as_received, ReplyFramer().feed(self._source)[-len(self.ready) :])
            self.ready.clear()
            self._source = b""
