"""PFADD, PFCOUNT and PFMERGE: cardinality estimates with HyperLogLog."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family
from balsadb.kv.commands.notifications import update_string
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.records import VALUE, StringRecord
from balsadb.kv.types.hyperloglog import REGISTERS, Union, add_all, count_of, estimate, is_sketch, sketch_of
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.numbers import INTEGER_MAX
from balsadb.protocol.reply import OK, ErrorReply, Reply

_hyperloglog = Family("hyperloglog")
_NO_SKETCH: Final = ErrorReply(b"WRONGTYPE Key is not a valid HyperLogLog string value.")
_CORRUPTED: Final = ErrorReply(b"INVALIDOBJ Corrupted HLL object detected")
_UNION_ITEMS: Final = REGISTERS // 4
"""In a script, reading all registers of a sketch counts towards the step limit like this many items.

The work meter counts far fewer, or every PFCOUNT would be a long read."""


def _find(space: Keyspace, key: bytes) -> StringRecord | None:
    record = space.string(key)
    if record is not None and not is_sketch(record[VALUE]):
        raise CommandFailed(_NO_SKETCH)
    space.look(REGISTERS // 64)
    return record


def _union(space: Keyspace, keys: list[bytes]) -> bytearray:
    space.looked += _UNION_ITEMS * len(keys)
    union = Union()
    for key in keys:
        record = _find(space, key)
        if record is not None and not union.add(record[VALUE]):
            raise CommandFailed(_CORRUPTED)
    return union.registers()


def _count(space: Keyspace, key: bytes) -> int:
    space.looked += _UNION_ITEMS
    record = _find(space, key)
    count = 0 if record is None else count_of(record[VALUE])
    if count is None:
        raise CommandFailed(_CORRUPTED)
    return count


@_hyperloglog.command(
    "PFADD", -2, "2.8.9", "write denyoom fast", "1:RW insert", "key [element [element ...]]"
)
def pfadd(space: Keyspace, argv: list[bytes]) -> Reply:
    """Add elements to a HyperLogLog; return 1 if the estimate may have changed."""
    former = _find(space, argv[1])
    old = None if former is None else former[VALUE]
    new = add_all(old, argv[2:], space.features.dense_sketches, space.meter)
    if new is None:
        return _CORRUPTED
    return 0 if new is old else update_string(space, argv[1], new, former, b"pfadd") or 1


@_hyperloglog.command("PFCOUNT", -2, "2.8.9", "readonly", "1..-1:RW access", "key [key ...]")
def pfcount(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the estimated number of distinct elements in the union of HyperLogLogs."""
    count = _count(space, argv[1]) if len(argv) == 2 else estimate(_union(space, argv[1:]))
    # Cap the estimate at the largest 64-bit integer, which is the most that a reply can hold. A script gets
    # the uncapped estimate, as in older versions, because all replicas must agree.
    return count if space.scripting else min(count, INTEGER_MAX)


@_hyperloglog.command(
    "PFMERGE", -2, "2.8.9", "write denyoom", "1:RW access insert; 2..-1:RO access", "destkey [sourcekey ...]"
)
def pfmerge(space: Keyspace, argv: list[bytes]) -> Reply:
    """Merge HyperLogLogs into the destination key."""
    former = _find(space, argv[1])
    return update_string(space, argv[1], sketch_of(_union(space, argv[1:])), former, b"pfadd") or OK


COMMANDS: Final = _hyperloglog.commands
