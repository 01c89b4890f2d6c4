"""A client's input between the socket and the dispatcher."""

from __future__ import annotations

from balsadb.resp.decode import encode_command
from balsadb.resp.parser import CommandParser
from balsadb.server.clients.net.input_buffer import InputBuffer


class ClientInput:
    """Input that was read but not dispatched. From newest to oldest it is in `deferred`, `parser`, `backlog`.

    Normally a chunk passes straight through the parser and the backlog. It goes to `deferred` first if it is
    large, if the turn's budget is used up, or if the client is blocked or not reading.
    """

    __slots__ = ("backlog", "deferred", "eof", "gathered_bytes", "parser")

    def __init__(self) -> None:
        self.deferred = InputBuffer()
        """Bytes that are not parsed yet."""
        self.parser = CommandParser()
        """Holds the unfinished command, if there is one."""
        self.backlog: list[list[bytes]] = []
        """Commands that were parsed but not dispatched."""
        self.gathered_bytes = 0
        """Deferred bytes that `gather` has parsed since the last dispatch. While this is 0, a non-empty
        backlog is waiting for the replies to earlier commands."""
        self.eof = False
        """True when the client has closed its sending side."""

    @property
    def pending(self) -> bool:
        """Whether there are parsed commands or deferred bytes left to process."""
        return bool(self.backlog) or self.deferred.length > 0

    @property
    def memory_bytes(self) -> int:
        """Memory of the deferred bytes and the unfinished command."""
        return self.parser.arrived_bytes + self.deferred.length

    def gather(self, size: int) -> int:
        """Parse one slice of the deferred bytes into the backlog; return how many commands it had.

        The slice is longer than `size` if the current argument is: its bytes are only copied.
        """
        data = self.deferred.cut(max(size, self.parser.bulk_left))
        commands = self.parser.feed(data)
        self.backlog += commands
        self.gathered_bytes += len(data)
        return len(commands)

    def remaining(self) -> bytes:
        """Return all input that was not dispatched, encoded for another parser."""
        return b"".join(map(encode_command, self.backlog)) + self.parser.unfinished() + self.deferred.joined()

    def clear(self) -> None:
        """Discard all input and free its memory."""
        self.backlog.clear()
        self.deferred.clear()
        self.parser = CommandParser()
