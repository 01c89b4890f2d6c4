"""Parses WAIT and WAITAOF, which a node answers without a log entry."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import NOT_POSITIVE, take_count, take_integer, take_timeout_ms
from balsadb.protocol.errors import CommandFailed, wrong_arity
from balsadb.protocol.reply import ErrorReply

NODES_MAX: Final = 2**31 - 1
_BAD_LOCAL: Final = ErrorReply(b"ERR value is out of range, must be between 0 and 1")


class Copies:
    """The parsed arguments of WAIT or WAITAOF. Raises CommandFailed if they are invalid."""

    __slots__ = ("files", "local", "others", "timeout_ms")

    def __init__(self, argv: list[bytes]) -> None:
        self.files = len(argv[0]) > len(b"WAIT")
        """True for WAITAOF, which counts the copy on this node's disk separately from those elsewhere."""
        if len(argv) != 3 + self.files:
            raise CommandFailed(wrong_arity(argv[0]))
        self.local = take_integer(argv[1], _BAD_LOCAL) if self.files else 0
        if not 0 <= self.local <= 1:
            raise CommandFailed(_BAD_LOCAL)
        self.others = take_count(argv[-2])
        if self.others > NODES_MAX:
            raise CommandFailed(NOT_POSITIVE)
        self.timeout_ms = take_timeout_ms(argv[-1])
        """The timeout; 0 means forever."""
