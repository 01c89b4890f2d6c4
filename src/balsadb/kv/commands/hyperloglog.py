"""PFADD, PFCOUNT and PFMERGE: cardinality estimates with HyperLogLog."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.kv.commands.define import Family
from balsadb.kv.commands.notifications import update_string
from balsadb.kv.protocol.errors import CommandFailed
from balsadb.kv.protocol.numbers import INTEGER_MAX
from balsadb.kv.protocol.reply import OK, ErrorReply, Reply
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.records import VALUE, StringRecord
from balsadb.kv.types.hyperloglog import (
    REGISTERS,
    add_all,
    estimate,
    is_sketch,
    registers_of,
    sketch_of,
    union,
)

_hyperloglog = Family("hyperloglog")
_NO_SKETCH: Final = ErrorReply(b"WRONGTYPE Key is not a valid HyperLogLog string value.")
_CORRUPTED: Final = ErrorReply(b"INVALIDOBJ Corrupted HLL object detected")


def _find(space: Keyspace, key: bytes) -> StringRecord | None:
    record = space.string(key)
    if record is not None and not is_sketch(record[VALUE]):
        raise CommandFailed(_NO_SKETCH)
    space.look(REGISTERS // 64)
    return record


def _registers(record: StringRecord | None) -> bytearray:
    registers = registers_of(None if record is None else record[VALUE])
    if registers is None:
        raise CommandFailed(_CORRUPTED)
    return registers


def _union(space: Keyspace, keys: list[bytes]) -> bytearray:
    space.look(REGISTERS // 4 * len(keys))
    records = (_find(space, key) for key in keys)
    return union(_registers(record) for record in records if record is not None)


def _metered(space: Keyspace, elements: list[bytes]) -> Iterator[bytes]:
    for element in elements:
        space.meter.add(1 + len(element) // 16)
        yield element


@_hyperloglog.command(
    "PFADD", -2, "2.8.9", "write denyoom fast", "1:RW insert", "key [element [element ...]]"
)
def pfadd(space: Keyspace, argv: list[bytes]) -> Reply:
    """Add elements to a HyperLogLog; return 1 if the estimate may have changed."""
    former = _find(space, argv[1])
    old = None if former is None else former[VALUE]
    new = add_all(old, _metered(space, argv[2:]))
    if new is None:
        return _CORRUPTED
    return 0 if new is old else update_string(space, argv[1], new, former, b"pfadd") or 1


@_hyperloglog.command("PFCOUNT", -2, "2.8.9", "readonly", "1..-1:RW access", "key [key ...]")
def pfcount(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the estimated number of distinct elements in the union of HyperLogLogs."""
    count = estimate(_union(space, argv[1:]))
    # The estimate is capped, because replies and sessions hold 64-bit integers. A script gets it uncapped, as
    # a double, because older versions do the same and all replicas must agree.
    return count if space.scripting else min(count, INTEGER_MAX)


@_hyperloglog.command(
    "PFMERGE", -2, "2.8.9", "write denyoom", "1:RW access insert; 2..-1:RO access", "destkey [sourcekey ...]"
)
def pfmerge(space: Keyspace, argv: list[bytes]) -> Reply:
    """Merge HyperLogLogs into the destination key."""
    former = _find(space, argv[1])
    return update_string(space, argv[1], sketch_of(_union(space, argv[1:])), former, b"pfadd") or OK


COMMANDS: Final = _hyperloglog.commands
