"""RAFT, the operator's command, and the internal commands that implement RAFT DIGEST (rule S8).

A digest goes through the log, so that all replicas compute it over the same state. The frontend turns `RAFT
DIGEST` into the write `RAFT.DIGEST`, and `RAFT DIGEST <index>` into the read `RAFT.DIGESTAT <index>`.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.local import local, sub
from balsadb.kv.commands.spec import Command, Kind
from balsadb.kv.protocol.errors import NOT_AN_INTEGER
from balsadb.kv.protocol.features import TYPES
from balsadb.kv.protocol.limits import DIGESTS_KEPT
from balsadb.kv.protocol.numbers import integer
from balsadb.kv.protocol.reply import OK, ErrorReply, Reply
from balsadb.kv.state.keyspace import Keyspace


def digest(space: Keyspace, argv: list[bytes]) -> Reply:
    """RAFT.DIGEST."""
    return space.digests.request(space.index)


def digest_at(space: Keyspace, argv: list[bytes]) -> Reply:
    """RAFT.DIGESTAT index."""
    index = integer(argv[1])
    if index is None:
        return NOT_AN_INTEGER
    kept = space.digests.kept.get(index)
    if kept is None:
        return ErrorReply(b"ERR no digest of index %d is kept, only the last %d" % (index, DIGESTS_KEPT))
    return [index, kept]


RAISE_LEVEL: Final = b"RAFT.LEVEL"


def raise_level(space: Keyspace, argv: list[bytes]) -> Reply:
    """RAFT.LEVEL level: raise the feature level (`kv.protocol.features`). Only the leader proposes it."""
    former, space.level = space.level, max(space.level, integer(argv[1]) or 0)
    if former < TYPES <= space.level:
        space.sessions.follow_users({user.name: user.born for user in space.users})
    return OK


SAY_AHEAD: Final = b"RAFT.AHEAD"


def say_ahead(space: Keyspace, argv: list[bytes]) -> Reply:
    """RAFT.AHEAD ms: record how far log time is ahead of real time (rule S6). Only the leader proposes it."""
    space.ahead_ms = integer(argv[1]) or 0
    return OK


_ADMIN: Final = b"admin noscript loading stale"
_DANGEROUS: Final = b"admin slow dangerous"

RAFT: Final = (
    sub(b"ADD", -5, _ADMIN, b"Add a server: id, peer address, client address", _DANGEROUS),
    sub(b"DIGEST", -2, _ADMIN, b"Return a log index and the digest of all state right after it", _DANGEROUS),
    sub(b"HELP", 2, b"loading stale", b"Print the subcommands"),
    sub(b"MEMBERS", 2, _ADMIN, b"Return the members and their addresses", _DANGEROUS),
    sub(b"REMOVE", -3, _ADMIN, b"Remove a server by its id", _DANGEROUS),
    sub(
        b"REPLACE", -6, _ADMIN, b"Replace a server: old id, new id, peer address, client address", _DANGEROUS
    ),
    sub(b"SNAPSHOT", 2, _ADMIN, b"Make a snapshot soon and let the log before it go", _DANGEROUS),
    sub(b"STATUS", 2, _ADMIN, b"Return the node's consensus state", _DANGEROUS),
    sub(b"TRANSFER", -2, _ADMIN, b"Hand leadership over, to a server by its id or to any", _DANGEROUS),
)

COMMANDS: Final = (
    local(
        b"RAFT",
        -2,
        b"",
        b"Look at consensus and administer the cluster",
        group=b"raft",
        since=b"0.1.0",
        categories=b"slow",
        subcommands=RAFT,
    ),
    Command(
        name=b"RAFT.DIGEST",
        arity=1,
        flags=(b"admin", b"no_multi"),
        first_key=0,
        last_key=0,
        step=0,
        kind=Kind.WRITE,
        handler=digest,
        summary=b"Internal: compute the digest of all replicated state right after this log entry",
        group=b"raft",
        since=b"0.1.0",
        categories=(b"admin", b"slow", b"dangerous"),
    ),
    Command(
        name=b"RAFT.DIGESTAT",
        arity=2,
        flags=(b"readonly", b"admin", b"no_multi"),
        first_key=0,
        last_key=0,
        step=0,
        kind=Kind.READ,
        handler=digest_at,
        summary=b"Internal: return the digest that was computed at a log index",
        group=b"raft",
        since=b"0.1.0",
        categories=(b"admin", b"slow", b"dangerous"),
        syntax=b"index",
    ),
)
