"""GETRANGE and SETRANGE: substrings by byte offset."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family
from balsadb.kv.commands.strings.edits import overwrite, string_of
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.types.long_strings import copy_part
from balsadb.protocol.errors import NOT_AN_INTEGER, VALUE_TOO_LONG
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import ErrorReply, Reply

_string = Family("string", level=1)

_OUT_OF_RANGE: Final = ErrorReply(b"ERR offset is out of range")


@_string.command("GETRANGE", 4, "2.4.0", "readonly", "1:RO access", "key start end")
def getrange(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return a substring of a key's value; negative offsets count from the end."""
    # Both offsets are inclusive.
    start, end = integer(argv[2]), integer(argv[3])
    if start is None or end is None:
        return NOT_AN_INTEGER
    value = string_of(space.stored(argv[1]))
    if start < 0 and end < 0 and start > end:
        return b""
    start = max(0, start + len(value) if start < 0 else start)
    end = max(0, end + len(value) if end < 0 else end)
    return copy_part(space.meter, value, start, end + 1)


_string.command(
    "SUBSTR",
    4,
    "1.0.0",
    "readonly",
    "1:RO access",
    "key start end",
    "Return a substring of a key's value; alias of GETRANGE",
    handler=getrange,
)


@_string.command("SETRANGE", 4, "2.2.0", "write denyoom", "1:RW update", "key offset value")
def setrange(space: Keyspace, argv: list[bytes]) -> Reply:
    """Overwrite a part of a key's value and return its new length."""
    # A value shorter than the offset is padded with zero bytes.
    offset = integer(argv[2])
    if offset is None:
        return NOT_AN_INTEGER
    if offset < 0:
        return _OUT_OF_RANGE
    former = space.stored(argv[1])
    size = len(string_of(former))
    piece = argv[3]
    if not piece:
        return size
    if offset + len(piece) > space.limits.value_bytes:  # fail before allocating the zero padding
        return VALUE_TOO_LONG
    return overwrite(space, argv[1], former, offset, piece, b"setrange") or max(size, offset + len(piece))


COMMANDS: Final = _string.commands
