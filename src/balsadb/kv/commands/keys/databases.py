"""Numbered databases: SELECT, SWAPDB, MOVE, FLUSHDB and FLUSHALL."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.crossing import reach
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.keys.value_copies import copy_key
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.databases import DATABASES
from balsadb.protocol.errors import CROSSES_SHARDS, SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import OK, ErrorReply, Reply

_generic = Family("generic")
_server = Family("server", "keyspace")

OUT_OF_RANGE: Final = ErrorReply(b"ERR DB index is out of range")
_SAME: Final = ErrorReply(b"ERR source and destination objects are the same")
_NO_FIRST: Final = ErrorReply(b"ERR invalid first DB index")
_NO_SECOND: Final = ErrorReply(b"ERR invalid second DB index")


def database_number(word: bytes) -> int:
    """Parse a database index. Raises CommandFailed if it is out of range."""
    number = take_integer(word)
    if not 0 <= number < DATABASES:
        raise CommandFailed(OUT_OF_RANGE)
    return number


def select(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run SELECT inside a transaction or script. Any other SELECT is handled by the client's connection."""
    database = database_number(argv[1])
    reach(space, b"SELECT in a transaction or script", space.database, database)
    space.select(database)
    return OK


@_server.command("SWAPDB", 3, "4.0.0", "write fast", "", "index1 index2", categories="dangerous")
def swapdb(space: Keyspace, argv: list[bytes]) -> Reply:
    """Exchange two databases."""
    take_integer(argv[1], _NO_FIRST)
    take_integer(argv[2], _NO_SECOND)
    one, other = database_number(argv[1]), database_number(argv[2])
    reach(space, b"SWAPDB", one, other)
    space.swap_databases(one, other)
    return OK


@_generic.command("MOVE", 3, "1.0.0", "write fast", "1:RW access update", "key db")
def move(space: Keyspace, argv: list[bytes]) -> Reply:
    """Move a key to another database; return 1 if it was moved."""
    database = database_number(argv[2])
    if database == space.database:
        return _SAME
    reach(space, b"MOVE", space.database, database)
    if not copy_key(space, argv[1], argv[1], database, replace=False):
        return 0
    record = space.get(argv[1])
    assert record is not None
    refusal = space.remove_all({argv[1]: record})
    if refusal is not None:
        return refusal
    space.notify(events.NEW, b"new", argv[1], database=database)
    space.notify(events.GENERIC, b"move_from", argv[1])
    space.notify(events.GENERIC, b"move_to", argv[1], database=database)
    return 1


@_server.command(
    "FLUSHALL",
    -1,
    "1.0.0",
    "write",
    "",
    "[ASYNC | SYNC]",
    categories="dangerous",
    level=1,
)
def flushall(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove all keys of all databases."""
    _check_flush(argv)
    for database in range(DATABASES):
        reach(space, b"FLUSHALL", space.database, database)
    space.clear()
    return OK


@_server.command(
    "FLUSHDB",
    -1,
    "1.0.0",
    "write",
    "",
    "[ASYNC | SYNC]",
    categories="dangerous",
    level=1,
)
def flushdb(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove all keys of the selected database."""
    _check_flush(argv)
    space.clear_database()
    return OK


def flush_shard(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run one shard's part of FLUSHALL, if a client that calls all shards of database 0 reaches every key."""
    if not space.features.flush_by_shard:
        return SYNTAX_ERROR
    _check_flush(argv)
    shards = space.state.shards
    if shards.fenced or any(0 not in shard.databases for shard in shards.map.shards):
        return CROSSES_SHARDS
    space.clear()
    return OK


def _check_flush(argv: list[bytes]) -> None:
    if len(argv) > 2 or (len(argv) == 2 and argv[1][:8].upper() not in (b"ASYNC", b"SYNC")):
        raise CommandFailed(SYNTAX_ERROR)


COMMANDS: Final = [*_generic.commands, *_server.commands]
