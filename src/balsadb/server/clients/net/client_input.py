"""A client's input between the socket and the dispatcher."""

from __future__ import annotations

from balsadb.resp.decode import encode_command
from balsadb.resp.parser import CommandParser
from balsadb.server.clients.net.input_buffer import InputBuffer


class ClientInput:
    """Input that was read but not dispatched. It moves from `deferred` through `parser` to `backlog`.

    Normally a chunk of input is parsed at once. It waits in `deferred` if it is large, if the turn has
    reached its limit on commands, if the client is in a blocking command, or if the client is not reading its
    replies.
    """

    __slots__ = ("backlog", "deferred", "eof", "gathered_bytes", "parser")

    def __init__(self) -> None:
        self.deferred = InputBuffer()
        """Bytes that are not parsed yet."""
        self.parser = CommandParser(discards=True)
        """Holds the unfinished command, if there is one."""
        self.backlog: list[list[bytes]] = []
        """Commands that were parsed but not dispatched."""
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
        self.deferred.clear()
        self.parser = CommandParser(discards=True)
