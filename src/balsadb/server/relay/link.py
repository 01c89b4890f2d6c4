"""A connection to another shard's client port, which carries commands one way and messages the other."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import Final

from balsadb.daemon import sockets
from balsadb.errors import ProtocolError
from balsadb.protocol.reply import Reply
from balsadb.resp.decode import encode_command
from balsadb.resp.frames import ReplyFramer, decode_frame
from balsadb.server.clients.services.subscriptions import Kind

READ_BYTES: Final = 16 * 1024


class Link:
    """Runs one pipeline at a time. The confirmation of a subscription counts as a reply."""

    def __init__(
        self,
        streams: tuple[asyncio.StreamReader, asyncio.StreamWriter],
        on_message: Callable[[Kind, bytes, bytes, bytes], None],
        on_close: Callable[[], None],
    ) -> None:
        """`on_message` gets the kind and name of a subscription, and a message's channel and content."""
        self._reader, self._writer = streams
        self._on_message = on_message
        self._on_close = on_close
        self._replies: list[Reply] = []
        self._expected = 0
        self._arrived = asyncio.Event()
        self._reading = asyncio.create_task(self._read(), name="relay-link")

    def close(self) -> None:
        """Close the connection. No message is passed on afterwards."""
        self._reading.cancel()
        self._writer.transport.abort()

    def check_open(self) -> None:
        """Raise OSError if the connection is lost."""
        sockets.check_open(self._writer.transport)

    async def ask(self, commands: Sequence[Sequence[bytes]], seconds: float) -> list[Reply]:
        """Send commands and return their replies. Raises OSError, also after `seconds` without a reply."""
        self.check_open()
        self._replies = []
        self._expected = len(commands)
        self._writer.write(b"".join(map(encode_command, commands)))
        while len(self._replies) < self._expected:
            self.check_open()
            self._arrived.clear()
            async with asyncio.timeout(seconds):
                await self._arrived.wait()
        return self._replies

    async def _read(self) -> None:
        framer = ReplyFramer()
        try:
            with contextlib.suppress(OSError, ProtocolError):
                while data := await self._reader.read(READ_BYTES):
                    for frame in framer.feed(data):
                        self._take(frame)
                    await asyncio.sleep(0)  # `read` does not yield while it has data
        finally:
            self._writer.transport.abort()
            self._arrived.set()
            self._on_close()

    def _take(self, frame: Reply) -> None:
        if isinstance(frame, bytes) and frame.startswith(b">"):
            frame = b"*" + frame[1:]  # the parser refuses a push
        reply = decode_frame(frame)
        match reply:
            case [b"message", bytes(channel), bytes(content)]:
                self._on_message(Kind.CHANNEL, channel, channel, content)
            case [b"pmessage", bytes(pattern), bytes(channel), bytes(content)]:
                self._on_message(Kind.PATTERN, pattern, channel, content)
            case _ if len(self._replies) < self._expected:
                self._replies.append(reply)
                self._arrived.set()
            case _:
                raise ProtocolError("a reply belongs to no command")
