"""RAFT, the operator's command, and the internal commands that implement RAFT DIGEST (rule S8).

A digest is a hash of all replicated state. The request for one goes through the log, so that all replicas
hash the same state. The receiving node turns `RAFT DIGEST` into the write `RAFT.DIGEST`, and `RAFT DIGEST
<index>` into the read `RAFT.DIGESTAT <index>`.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family, sub
from balsadb.kv.commands.spec import Kind
from balsadb.kv.protocol.features import UNSHARED
from balsadb.kv.state.keyspace import Keyspace
from balsadb.protocol.errors import NOT_AN_INTEGER, unknown_command
from balsadb.protocol.limits import DIGESTS_KEPT
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import OK, ErrorReply, Reply

_raft = Family("raft", level=1)

DIGEST_PENDING: Final = ErrorReply(
    b"TRYAGAIN the digest is still being computed; nothing was done", by_node=True
)
DIGEST_ABORTED: Final = ErrorReply(
    b"ERR the digest was aborted by a snapshot, a shutdown, newer digests or the budget of long reads"
)

_ADMIN: Final = "admin noscript loading stale"
_DANGEROUS: Final = "admin slow dangerous"

RAFT: Final = (
    sub("ADD", -5, _ADMIN, "Add a server: id, peer address, client address [STANDBY]", _DANGEROUS),
    sub(
        "DIGEST",
        -2,
        _ADMIN,
        "Return a log index and a hash of the replicated state at that index",
        _DANGEROUS,
    ),
    sub("FINISH", 2, _ADMIN, "Raise the feature level; for balsadb upgrade", _DANGEROUS, level=UNSHARED),
    sub("HELP", 2, "loading stale", "Print the subcommands"),
    sub("MEMBERS", 2, _ADMIN, "Return the members and their addresses", _DANGEROUS),
    sub("REMOVE", -3, _ADMIN, "Remove a server by its id", _DANGEROUS),
    sub("REPLACE", -6, _ADMIN, "Replace a server: old id, new id, peer address, client address", _DANGEROUS),
    sub("SHARD", -3, _ADMIN, "Change the shard map; for balsadb shard and nodes", _DANGEROUS, level=UNSHARED),
    sub("SHARDS", 2, _ADMIN, "Return this node's shard map as JSON", _DANGEROUS, level=UNSHARED),
    sub("SNAPSHOT", 2, _ADMIN, "Request a checkpoint, then compact the log up to it", _DANGEROUS),
    sub("STATUS", 2, _ADMIN, "Return the node's consensus state", _DANGEROUS),
    sub("TRAFFIC", 2, _ADMIN, "Return as JSON what a split could break", _DANGEROUS, level=UNSHARED),
    sub(
        "TRANSFER", -2, _ADMIN, "Transfer leadership, optionally to the server with the given id", _DANGEROUS
    ),
)


_raft.command(
    "RAFT", -2, "0.1.0", "", summary="Inspect consensus and administer the cluster", subcommands=RAFT
)


@_raft.command("RAFT.DIGEST", 1, "0.1.0", "admin no_multi", categories="admin dangerous", kind=Kind.WRITE)
def digest(space: Keyspace, argv: list[bytes]) -> Reply:
    """Internal: compute the digest of all replicated state right after this log entry."""
    is_large = space.features.background_digests and len(space.records) > space.limits.digest_records
    return space.state.digests.request(space.index, is_large)


@_raft.command(
    "RAFT.DIGESTAT",
    2,
    "0.1.0",
    "readonly admin no_multi",
    "",
    "index",
    categories="admin dangerous",
    kind=Kind.READ,
)
def digest_at(space: Keyspace, argv: list[bytes]) -> Reply:
    """Internal: return the digest that was computed at a log index."""
    index = integer(argv[1])
    if index is None:
        return NOT_AN_INTEGER
    kept = space.state.digests.kept.get(index) or space.state.digests.local.get(index)
    if kept == b"":
        return DIGEST_PENDING
    if kept is None:
        return ErrorReply(b"ERR no digest of index %d is kept, only the last %d" % (index, DIGESTS_KEPT))
    return [index, kept]


BARRIER: Final = b"RAFT.BARRIER"
"""A read that does nothing, in any shard. Its reply shows that the node's state is up to date."""

RAISE_LEVEL: Final = b"RAFT.LEVEL"


def raise_level(space: Keyspace, argv: list[bytes]) -> Reply:
    """RAFT.LEVEL level: raise the feature level (`kv.protocol.features`). Only the leader proposes it."""
    features = space.features
    had_user_sessions = features.user_sessions
    features.set_level(max(features.level, integer(argv[1]) or 0))
    if features.user_sessions and not had_user_sessions:
        space.state.sessions.follow_users({user.name: user.born for user in space.state.users})
    return OK


SAY_AHEAD: Final = b"RAFT.AHEAD"


def say_ahead(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `RAFT.AHEAD ms`, which records how far log time is ahead of wall-clock time (rule S6).

    Only the leader proposes it.
    """
    space.change_state(ahead_ms=integer(argv[1]) or 0)
    return OK


SAY_FULL: Final = b"RAFT.FULL"


def say_full(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `RAFT.FULL 0|1`, which records whether too few voters have room on their disks.

    Only the leader proposes it.
    """
    if not space.features.cluster_settings:
        return unknown_command(argv)
    space.change_state(settings=space.state.settings.with_disks(argv[1] == b"1"))
    space.checksum_input.append(space.state.settings.changed)
    space.check_memory()
    return OK


_PART_MISSING: Final = ErrorReply(
    b"TRYAGAIN a part of the large command was lost; nothing was done", by_node=True
)


def add_part(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `RAFT.PART [number data]`, which only nodes propose (`kv.state.parts`)."""
    number = integer(argv[1]) if len(argv) == 3 else None
    if number is None:
        space.state.parts.drop(space.origin)
        return OK
    return OK if space.state.parts.add(space.origin, number, argv[2]) else _PART_MISSING


def abandon_parts(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `RAFT.ABANDON origin count`, which deletes an origin's parts if it still has `count` of them.

    Only the leader proposes it.
    """
    if not space.features.abandoned_parts:
        return unknown_command(argv)
    origin = integer(argv[1]) or 0
    if space.state.parts.count(origin) == integer(argv[2]):
        space.state.parts.drop(origin)
    return OK


COMMANDS: Final = _raft.commands
