"""Conditions on a string's value or digest, as in SET IFNE; and DELEX, DELIFEQ and DIGEST."""

from __future__ import annotations

from typing import Final

import xxhash

from balsadb.kv.commands.define import Family
from balsadb.kv.commands.keys.generic import delete
from balsadb.kv.commands.needs import Need, Prefetch
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.records import VALUE
from balsadb.protocol.errors import CommandFailed, wrong_arity
from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.reply import ErrorReply, Reply

_string = Family("string", level=4)

CONDITIONS: Final = frozenset({b"IFEQ", b"IFNE", b"IFDEQ", b"IFDNE"})
SYNTAX: Final = "IFEQ value | IFNE value | IFDEQ digest | IFDNE digest"
_DIGEST_BYTES: Final = 16
_CHUNK_BYTES: Final = 1024 * 1024
"""A long string is hashed in chunks, after each of which the command can be suspended."""
_ITEM_BYTES: Final = 4_096
"""Hashing this many bytes counts as one item read."""
_BAD_DIGEST: Final = ErrorReply(b"ERR must be exactly %d hexadecimal characters" % _DIGEST_BYTES)
_BAD_CONDITION: Final = ErrorReply(b"ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
_NO_STRING: Final = ErrorReply(b"ERR Key should be of string type if conditions are specified")


def _digest(space: Keyspace, value: bytes) -> bytes:
    """Return a string's 64-bit XXH3 hash in hexadecimal."""
    found, view = xxhash.xxh3_64(), memoryview(value)
    for start in range(0, len(value), _CHUNK_BYTES):
        found.update(view[start : start + _CHUNK_BYTES])
        space.look_in_tree(min(len(value) - start, _CHUNK_BYTES) // _ITEM_BYTES)
    return found.hexdigest().encode()


def holds(space: Keyspace, condition: bytes, operand: bytes, value: bytes | None) -> bool:
    """Tell whether one of `CONDITIONS` holds for a string, which is None for a missing key."""
    is_equal = False
    if value is not None and condition in (b"IFDEQ", b"IFDNE"):
        if len(operand) != _DIGEST_BYTES:
            raise CommandFailed(_BAD_DIGEST)
        is_equal = _digest(space, value) == operand.lower()
    elif value is not None:
        is_equal = value == operand
    return is_equal == condition.endswith(b"EQ")


@_string.command("DIGEST", 2, "8.4.0", "readonly fast", "1:RO access", "key")
def digest(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the XXH3 hash of a key's value, for IFDEQ and IFDNE; nil when there is none."""
    value = space.value(argv[1])
    return None if value is None else _digest(space, value)


class _DeletePrefetch(Prefetch):
    """Prefetching for DELEX, which needs the value only for a condition."""

    def need(self, argv: list[bytes]) -> Need:
        return Need.VALUE if len(argv) > 2 else Need.HEADER


@_string.command(
    "DELEX",
    -2,
    "8.4.0",
    "write fast",
    "1:RW delete variable_flags",
    f"key [{SYNTAX}]",
    prefetch=_DeletePrefetch(),
)
def delex(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove a key if its value or digest is, or is not, the given one; return 1 if it was removed."""
    if len(argv) not in (2, 4):
        return wrong_arity(b"delex")
    if len(argv) == 4:
        record, condition = space.get(argv[1]), argv[2][:NAME_BYTES_MAX].upper()
        if record is None:
            return 0
        value = record[VALUE]
        if not isinstance(value, bytes):
            return _NO_STRING
        if condition not in CONDITIONS:
            return _BAD_CONDITION
        if not holds(space, condition, argv[3], value):
            return 0
    return delete(space, argv[:2])


@_string.command("DELIFEQ", 3, "9.0.0", "write fast", "1:RM delete", "key value")
def delifeq(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove a key if it has the given value; return 1 if it was removed."""
    return delete(space, argv[:2]) if space.value(argv[1]) == argv[2] else 0


COMMANDS: Final = _string.commands
