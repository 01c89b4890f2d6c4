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
        self._decodes = True  # whether their strings are decoded, if the connection has an encoding
        self._make_reader = make_reader
        self._reader: Reader | None = None  # None while it may hold input that nobody will finish
        self._parsing: Reader | None = None  # that reader, meanwhile
        self._parsed: deque[Any] = deque()
        self._source = b""  # the bytes of `ready`

    def take_frame(self, decodes: bool) -> Any:
        """Return the oldest of `frames`, parsed."""
        reader, self._reader = self._reader or self._make_reader(), None
        reply = read_frame(reader, self.frames.popleft(), decodes)
        self._reader = reader
        return reply

    def parse(self, data: bytes, count: int, decodes: bool) -> bool | None:
        """Add input, and tell whether all of it is `count` replies and no error; None if more must come."""
        reader = self._parsing
        if reader is None:
            reader = self._parsing = self._reader or self._make_reader()
            self._reader = None
            self._decodes = decodes
        parsed = self._parsed
        try:
            reader.feed(data)
            for _ in range(count - len(parsed)):
                reply = reader.gets(decodes)
                if reply is INCOMPLETE:
                    return None
                if isinstance(reply, Exception):
                    return False
                parsed.append(reply)
        except ProtocolError, UnicodeDecodeError:
            return False
        return not reader.has_data()

    def accept(self, source: bytes) -> None:
        """Make the parsed replies ready. `source` is their bytes."""
        self.ready, self._parsed = self._parsed, self.ready
        self._reader, self._parsing = self._parsing, None
        self._source = source

    def take_ready(self, decodes: bool) -> Any:
        """Return the oldest of `ready`; `INCOMPLETE` if there is none, or it must be parsed again."""
        if not self.ready or decodes != self._decodes:
            return INCOMPLETE
        if len(self.ready) == 1:
            self._source = b""
        return self.ready.popleft()

    def leave_direct_path(self) -> None:
        """Drop what is parsed in part, and turn `ready` into `frames`."""
        self._parsing = None
        self._parsed.clear()
        if self.ready:
            self.frames += map(as_received, ReplyFramer().feed(self._source)[-len(self.ready) :])
            self.ready.clear()
            self._source = b""
