"""Commands for keys of any type: delete, rename, test, count."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.spec import Command, Handler, Kind
from balsadb.kv.protocol.errors import NO_SUCH_KEY
from balsadb.kv.protocol.reply import OK, ErrorReply, Reply, Status
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import TYPE_NAMES, Collection, Value

NO_TYPE: Final = Status(b"none")
TYPES: Final = [Status(name.encode()) for name in TYPE_NAMES]
"""The replies of TYPE, indexed by `Collection.kind`."""
STRING_TYPE: Final = TYPES[0]


def delete(space: Keyspace, argv: list[bytes]) -> Reply:
    """DEL key [key ...]."""
    former = {key: record for key in argv[1:] if (record := space.header(key)) is not None}
    refusal = space.remove_all(former)
    return len(former) if refusal is None else refusal


def exists(space: Keyspace, argv: list[bytes]) -> Reply:
    """EXISTS key [key ...]. A key named twice counts twice."""
    return sum(space.header(key) is not None for key in argv[1:])


def dbsize(space: Keyspace, argv: list[bytes]) -> Reply:
    """DBSIZE."""
    return len(space)


def type_(space: Keyspace, argv: list[bytes]) -> Reply:
    """TYPE key."""
    record = space.header(argv[1])
    return NO_TYPE if record is None else type_of(record[0])


def type_of(value: Value) -> Status:
    """Return the reply of TYPE for a value."""
    return TYPES[value.kind] if isinstance(value, Collection) else STRING_TYPE


def rename(space: Keyspace, argv: list[bytes]) -> Reply:
    """RENAME key newkey. The key keeps its deadline."""
    refusal = _move(space, argv[1], argv[2])
    return OK if refusal is None else refusal


def renamenx(space: Keyspace, argv: list[bytes]) -> Reply:
    """RENAMENX key newkey."""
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
    return space.rename(key, to, record)


def _renaming(
    name: bytes, handler: Handler, flags: bytes, speed: bytes, use: bytes, summary: bytes
) -> Command:
    return Command(
        name=name,
        arity=3,
        flags=tuple(flags.split()),
        first_key=1,
        last_key=2,
        step=1,
        kind=Kind.WRITE,
        handler=handler,
        summary=summary,
        group=b"generic",
        since=b"1.0.0",
        categories=(b"keyspace", b"write", speed),
        key_access=(b"RW", b"access", b"delete"),
        last_key_access=(b"OW", use),
        syntax=b"key newkey",
    )


COMMANDS: Final = (
    Command(
        name=b"DEL",
        arity=-2,
        flags=(b"write",),
        first_key=1,
        last_key=-1,
        step=1,
        kind=Kind.WRITE,
        handler=delete,
        summary=b"Remove keys and return how many of them were present",
        group=b"generic",
        since=b"1.0.0",
        categories=(b"keyspace", b"write", b"slow"),
        key_access=(b"RM", b"delete"),
        syntax=b"key [key ...]",
    ),
    Command(
        name=b"EXISTS",
        arity=-2,
        flags=(b"readonly", b"fast"),
        first_key=1,
        last_key=-1,
        step=1,
        kind=Kind.READ,
        handler=exists,
        summary=b"Return how many of the keys are present",
        group=b"generic",
        since=b"1.0.0",
        categories=(b"keyspace", b"read", b"fast"),
        key_access=(b"RO",),
        syntax=b"key [key ...]",
    ),
    Command(
        name=b"DBSIZE",
        arity=1,
        flags=(b"readonly", b"fast"),
        first_key=0,
        last_key=0,
        step=0,
        kind=Kind.READ,
        handler=dbsize,
        summary=b"Return the number of keys",
        group=b"server",
        since=b"1.0.0",
        categories=(b"keyspace", b"read", b"fast"),
    ),
    Command(
        name=b"UNLINK",
        arity=-2,
        flags=(b"write", b"fast"),
        first_key=1,
        last_key=-1,
        step=1,
        kind=Kind.WRITE,
        handler=delete,
        summary=b"Remove keys, as DEL does",
        group=b"generic",
        since=b"4.0.0",
        categories=(b"keyspace", b"write", b"fast"),
        key_access=(b"RM", b"delete"),
        tips=(b"request_policy:multi_shard", b"response_policy:agg_sum"),
        syntax=b"key [key ...]",
    ),
    Command(
        name=b"TOUCH",
        arity=-2,
        flags=(b"readonly", b"fast"),
        first_key=1,
        last_key=-1,
        step=1,
        kind=Kind.READ,
        handler=exists,
        summary=b"Return how many of the keys are present, as EXISTS does",
        group=b"generic",
        since=b"3.2.1",
        categories=(b"keyspace", b"read", b"fast"),
        key_access=(b"RO",),
        tips=(b"request_policy:multi_shard", b"response_policy:agg_sum"),
        syntax=b"key [key ...]",
    ),
    Command(
        name=b"TYPE",
        arity=2,
        flags=(b"readonly", b"fast"),
        first_key=1,
        last_key=1,
        step=1,
        kind=Kind.READ,
        handler=type_,
        summary=b"Return what a key holds: string, hash, list, set, zset, stream, or none",
        group=b"generic",
        since=b"1.0.0",
        categories=(b"keyspace", b"read", b"fast"),
        key_access=(b"RO",),
        syntax=b"key",
    ),
    _renaming(
        b"RENAME",
        rename,
        b"write",
        b"slow",
        b"update",
        b"Give a key another name, whose former value is lost",
    ),
    _renaming(
        b"RENAMENX",
        renamenx,
        b"write fast",
        b"fast",
        b"insert",
        b"Give a key another name unless there is such a key",
    ),
)
