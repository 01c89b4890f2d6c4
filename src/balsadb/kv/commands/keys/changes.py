"""CHANGES: a feed of key changes that clients can follow without gaps."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.arguments import take_count, take_timeout_ms
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.keys.generic import NO_TYPE, STRING_TYPE, TYPES
from balsadb.kv.protocol.features import UNSHARED
from balsadb.kv.state.change_feed import Change
from balsadb.kv.state.keyspace import Keyspace
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import ErrorReply, Reply

_changes = Family("generic", level=UNSHARED)

NOT_KEPT: Final = ErrorReply(b"TRYAGAIN changes are kept from now on", by_node=True)
"""The reply to CHANGES while the change feed is off. The node that sends this reply also enables the feed."""


@_changes.command(
    "CHANGES",
    -3,
    "0.3.0",
    "readonly blocking noscript",
    syntax="[BLOCK milliseconds] prefix revision",
    unlogged=True,
)
def changes(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the changes since a revision to the keys with a prefix; with BLOCK, wait until there is one."""
    blocks = len(argv) == 5 and argv[1].upper() == b"BLOCK"
    if len(argv) != 3 and not blocks:
        return SYNTAX_ERROR
    if not space.observed.following:
        return NOT_KEPT
    prefix, newest, history = argv[-2], int(space.index), space.state.history
    revision = newest if argv[-1] == b"$" else take_count(argv[-1])
    if revision > newest:
        raise CommandFailed(
            ErrorReply(b"ERR there is no revision %d yet, the newest one is %d" % (revision, newest))
        )
    if not history.reaches(revision):
        text = b"COMPACTED changes are kept from revision %d on: read the keys, then go on from there"
        raise CommandFailed(ErrorReply(text % history.oldest))
    reached, found = history.behind(revision, newest, space.generation, prefix)
    shown: list[Reply] = [_show(index, change) for index, change in found if _may_see(space, change)]
    reply: Reply = [reached, shown]
    if shown or reached < newest or not blocks:
        return reply
    return space.block(take_timeout_ms(argv[2]), reply, [b"%d" % newest])


def _may_see(space: Keyspace, change: Change) -> bool:
    caller, key = space.caller, change.key
    return caller is None or key is None or caller.refuse([b"GET", key], space.database) is None


def _show(index: int, change: Change) -> Reply:
    value = change.value
    if value is None:
        return [index, change.key, NO_TYPE, None]
    if isinstance(value, bytes):
        return [index, change.key, STRING_TYPE, value]
    return [index, change.key, TYPES[value], None]


COMMANDS: Final = _changes.commands
