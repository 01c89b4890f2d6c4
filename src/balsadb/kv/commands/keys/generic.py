"""Commands for keys of any type: delete, rename, test, count."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family
from balsadb.kv.commands.needs import Headers
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import TYPE_NAMES, Collection, Value
from balsadb.kv.store.records import VALUE, Record, deadline_of
from balsadb.kv.types.long_lists import SLICE_ITEMS
from balsadb.protocol.errors import NO_SUCH_KEY, OVER_BUDGET
from balsadb.protocol.reply import OK, ErrorReply, Reply, Status

_generic = Family("generic", level=1)

NO_TYPE: Final = Status(b"none")
TYPES: Final = [Status(name.encode()) for name in TYPE_NAMES]
"""The replies of TYPE, indexed by `Collection.kind`."""
STRING_TYPE: Final = TYPES[0]


@_generic.command("DEL", -2, "1.0.0", "write", "1..-1:RM delete", "key [key ...]", prefetch=Headers())
def delete(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove keys and return how many of them were present."""
    former = {key: record for key in argv[1:] if (record := space.header(key)) is not None}
    refusal = space.remove_all(former)
    if refusal is not None:
        return refusal
    if space.state.events:
        for key in former:
            space.notify(events.GENERIC, b"del", key)
            space.meter.add(1)
    count = len(former)
    while len(former) > SLICE_ITEMS:  # free the deleted values one by one, so that DEL can be suspended
        former.popitem()
        space.meter.add(1)
    return count


@_generic.command("EXISTS", -2, "1.0.0", "readonly fast", "1..-1:RO", "key [key ...]", prefetch=Headers())
def exists(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return how many of the keys are present."""
    # A key named twice counts twice.
    return sum(space.header(key) is not None for key in argv[1:])


@_generic.command("DBSIZE", 1, "1.0.0", "readonly fast", group="server", categories="keyspace")
def dbsize(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the number of keys in the selected database."""
    return len(space)


_generic.command(
    "UNLINK",
    -2,
    "4.0.0",
    "write fast",
    "1..-1:RM delete",
    "key [key ...]",
    "Remove keys, as DEL does",
    handler=delete,
    prefetch=Headers(),
)


def touch(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run TOUCH, which differs from EXISTS only for eviction."""
    for key in argv[1:]:
        space.observed.used(space.name(key))
    return exists(space, argv)


_generic.command(
    "TOUCH",
    -2,
    "3.2.1",
    "readonly fast",
    "1..-1:RO",
    "key [key ...]",
    "Count the keys as used, and return how many of them are present",
    handler=touch,
    prefetch=Headers(),
)


@_generic.command("TYPE", 2, "1.0.0", "readonly fast", "1:RO", "key", prefetch=Headers())
def type_(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return what a key holds: string, hash, list, set, zset, stream, ReJSON-RL, or none."""
    record = space.header(argv[1])
    return NO_TYPE if record is None else type_of(record[VALUE])


def type_of(value: Value) -> Status:
    """Return the reply of TYPE for a value."""
    return TYPES[value.kind] if isinstance(value, Collection) else STRING_TYPE


@_generic.command("RENAME", 3, "1.0.0", "write", "1:RW access delete; 2:OW update", "key newkey")
def rename(space: Keyspace, argv: list[bytes]) -> Reply:
    """Rename a key, overwriting the destination."""
    # The key keeps its expiry time.
    refusal = _move(space, argv[1], argv[2])
    return OK if refusal is None else refusal


@_generic.command("RENAMENX", 3, "1.0.0", "write fast", "1:RW access delete; 2:OW insert", "key newkey")
def renamenx(space: Keyspace, argv: list[bytes]) -> Reply:
    """Rename a key unless the destination exists."""
    if space.header(argv[1]) is None:
        return NO_SUCH_KEY
    if space.header(argv[2]) is not None:
        return 0
    refusal = _move(space, argv[1], argv[2])
    return 1 if refusal is None else refusal


def _move(space: Keyspace, key: bytes, to: bytes) -> ErrorReply | None:
    record = space.get(key)
    if record is None:
        return NO_SUCH_KEY
    if key == to:
        return None
    refusal = _move_record(space, key, to, record)
    if refusal is None:
        # As in Redis, the keyspace event `new` is published even if the destination existed.
        space.notify(events.NEW, b"new", to)
        space.notify(events.GENERIC, b"rename_from", key)
        space.notify(events.GENERIC, b"rename_to", to)
    return refusal


def _move_record(space: Keyspace, key: bytes, to: bytes, record: Record) -> ErrorReply | None:
    """Rename a key, keeping its TTL and overwriting the target; return the error reply if that fails."""
    size = space.rewritten_bytes(record[VALUE])
    if space.spent + len(key) + len(to) * 2 + size > space.spent_max:
        return OVER_BUDGET  # the write budget is checked up front, because two writes follow
    refusal = space.replace(to, record[VALUE], deadline_of(record), space.header(to))
    if refusal is None:
        space.remove(space.name(key), record, moved=True)
    return refusal


COMMANDS: Final = _generic.commands
