"""The commands that concern a whole database, for one shard's part of a spread one (rule D9).

    SLOTS.READ slots DBSIZE | KEYS ... | RANDOMKEY | SCAN ...
    SLOTS.WRITE slots FLUSHALL ... | FLUSHDB ... | SCRIPT ...

`slots` is `first-last`, or `own` for whichever the shard has. `kv.apply.foreign` refuses any other range than
the shard's, so that a client never takes a part of the slots for all.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from balsadb.kv.commands import scripting
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.keys import scans as key_scans
from balsadb.kv.commands.keys.databases import flush_shard, flushdb
from balsadb.kv.commands.spec import Handler
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.own_keys import count_keys
from balsadb.protocol.errors import SYNTAX_ERROR, wrong_arity
from balsadb.protocol.reply import ErrorReply, Reply

_generic = Family("generic", level=5)

_NOT_SPREAD: Final = ErrorReply(b"ERR this database is not spread over shards")
_MANY: Final = 2**31


def _count(space: Keyspace, argv: list[bytes]) -> Reply:
    return count_keys(space)


def _random_key(space: Keyspace, argv: list[bytes]) -> Reply:
    return key_scans.random_key(space, [b"", space.rng().draw().to_bytes(8, "big")])


_READS: Final[Mapping[bytes, tuple[Handler, int, int]]] = {
    b"DBSIZE": (_count, 1, 1),
    b"KEYS": (key_scans.keys, 2, 2),
    b"RANDOMKEY": (_random_key, 1, 1),
    b"SCAN": (key_scans.scan_here, 2, _MANY),
}
_WRITES: Final[Mapping[bytes, tuple[Handler, int, int]]] = {
    b"FLUSHALL": (flush_shard, 1, _MANY),
    b"FLUSHDB": (flushdb, 1, _MANY),
    b"SCRIPT": (scripting.script, 2, _MANY),
}
"""Each command's handler, with the least and the most arguments."""


def _run(space: Keyspace, argv: list[bytes], handlers: Mapping[bytes, tuple[Handler, int, int]]) -> Reply:
    name = argv[0][:16].upper()
    if space.state.shards.slots[space.database] is None:
        return _NOT_SPREAD
    if name not in handlers:
        return SYNTAX_ERROR
    handler, least, most = handlers[name]
    return handler(space, argv) if least <= len(argv) <= most else wrong_arity(name)


@_generic.command("SLOTS.READ", -3, "0.5.0", "readonly noscript", "", "slots command", unlogged=True)
def read(space: Keyspace, argv: list[bytes]) -> Reply:
    """Internal: read this shard's part of a spread database."""
    return _run(space, argv[2:], _READS)


@_generic.command("SLOTS.WRITE", -3, "0.5.0", "write noscript", "", "slots command")
def write(space: Keyspace, argv: list[bytes]) -> Reply:
    """Internal: change this shard's part of a spread database."""
    return _run(space, argv[2:], _WRITES)


COMMANDS: Final = _generic.commands
