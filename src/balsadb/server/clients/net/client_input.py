"""A client's input between the socket and the dispatcher."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.resp.decode import encode_command
from balsadb.resp.parser import CommandParser
from balsadb.server.clients.net.input_buffer import InputBuffer
from balsadb.server.clients.net.unsubscribe_barrier import UnsubscribeBarrier

INPUT_SLICE_BYTES: Final = 16 * 1024
"""A larger chunk of input is parsed in slices of this size. One socket read can return 256 KiB, and parsing
that many tiny commands at once would delay all other clients by 50 ms."""
DEFERRED_SLICE_BYTES: Final = 2 * 1024
"""Bytes of a client's deferred input that are parsed in one time slice, unless they yield few commands."""
SLICE_COMMANDS_MIN: Final = 128
"""A time slice is extended until it yields this many commands, or one command and `INPUT_SLICE_BYTES`. When
thousands of clients wait, each slice becomes a request and a socket write, which must not outweigh its
commands."""


class ClientInput:
    """Input that was read but not dispatched. It moves from `deferred` through `parser` to `backlog`.

    Normally a chunk of input is parsed at once. It waits in `deferred` if it is large, if the turn has
    reached its limit on commands, if the client is in a blocking command, or if the client is not reading its
    replies.
    """

    __slots__ = ("backlog", "barrier", "deferred", "eof", "gathered_bytes", "parser")

    def __init__(self) -> None:
        self.deferred = InputBuffer()
        """Bytes that are not parsed yet."""
        self.parser = CommandParser(discards=True)
        """Holds the unfinished command, if there is one."""
        self.backlog: list[list[bytes]] = []
        """Commands that were parsed but not dispatched."""
        self.barrier: UnsubscribeBarrier | None = None
        """Set once the client has subscribed."""
        self.gathered_bytes = 0
        """Bytes of `deferred` that `gather` has parsed since the last dispatch. If this is 0, any commands in
        `backlog` are waiting for the replies to earlier commands."""
        self.eof = False
        """True when the client has closed its sending side."""

    @property
    def pending(self) -> bool:
        """Whether there are parsed commands or deferred bytes left to process."""
        return bool(self.backlog) or self.deferred.length > 0

    @property
    def looks_ahead(self) -> bool:
        """Whether further input must be read and parsed, although the backlog has to wait."""
        return self.barrier is not None and self.barrier.looks_ahead

    @property
    def memory_bytes(self) -> int:
        """Bytes of memory held by the client's unparsed input and by its partly parsed command."""
        return self.parser.memory_bytes + self.deferred.length

    def gather(self, size: int) -> int:
        """Parse up to `size` deferred bytes into the backlog; return the number of commands parsed.

        `size` may be exceeded to complete a large argument, because copying an argument's bytes is cheap.
        """
        data = self.deferred.cut(max(size, self.parser.bulk_left))
        commands = self.parser.feed(data)
        self.backlog += commands
        self.gathered_bytes += len(data)
        return len(commands)

    def gather_slice(self, may_parse: Callable[[], bool], has_time: Callable[[], bool]) -> int:
        """Parse one time slice of deferred bytes into the backlog; return the number of commands parsed."""
        commands = 0
        end = self.gathered_bytes + INPUT_SLICE_BYTES
        while self.deferred.length and may_parse():
            commands += self.gather(DEFERRED_SLICE_BYTES)
            enough = SLICE_COMMANDS_MIN if self.gathered_bytes < end else 1
            if commands >= enough or not has_time():
                break
        return commands

    def take_backlog(self) -> list[list[bytes]]:
        """Remove and return the parsed commands."""
        commands = self.backlog
        self.backlog = []
        return commands

    def remaining(self) -> bytes:
        """Return all undispatched input as RESP bytes, so that another protocol object can parse it again."""
        return b"".join(map(encode_command, self.backlog)) + self.parser.unfinished() + self.deferred.joined()

    def clear(self) -> None:
        """Discard all input and free its memory."""
        self.backlog.clear()
        self.barrier = None
        self.deferred.clear()
        self.parser = CommandParser(discards=True)
