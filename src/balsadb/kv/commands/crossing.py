"""What a command must check if it uses more than the selected database: other databases, users, functions."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.ownership import Ownership
from balsadb.protocol.errors import CROSSES_SHARDS, CommandFailed
from balsadb.protocol.reply import ErrorReply
from balsadb.protocol.wrappers import unwrap_once

_NOT_AT_HOME: Final = ErrorReply(
    b"ERR with shards, functions can't be changed by a script, or outside home by a transaction; "
    b"send the command alone"
)
_OF_USERS: Final = b"ACL.SETUSER", b"ACL.DELUSER"
_OF_FUNCTIONS: Final = b"LOAD", b"DELETE", b"FLUSH", b"RESTORE"


def reach(space: Keyspace, command: bytes, one: int, other: int) -> None:
    """Note that a command uses two databases. Raises CommandFailed unless this shard serves both."""
    shards = space.state.shards
    closed = shards.foreign | shards.fenced if one == other else shards.closed
    if closed >> one & 1 or closed >> other & 1:
        raise CommandFailed(CROSSES_SHARDS)
    if one != other:
        space.state.crossings[command, one, other] = space.log_time_ms


def changes_catalog(argv: list[bytes]) -> bool:
    """Tell whether a logged command changes the *catalog*: the users and the functions."""
    argv = unwrap_once(argv)
    if len(argv) < 2:
        return False
    if len(argv[0]) == len(b"FUNCTION") and argv[0].upper() == b"FUNCTION":
        return argv[1][:8].upper() in _OF_FUNCTIONS
    return argv[0] in _OF_USERS


def begin_catalog_change(space: Keyspace) -> None:
    """Raise CommandFailed unless this shard is home, and the reply can wait for the others (rule D6)."""
    shards = space.state.shards
    if shards.is_child or (space.scripting and shards.foreign):
        raise CommandFailed(_NOT_AT_HOME)


def end_catalog_change(space: Keyspace) -> None:
    """Give the changed catalog a new version. A split in progress is aborted, as its child would miss it."""
    shards = space.state.shards.map
    if shards.shards:
        # With log time, a version is not used again after `balsadb recover` has lost a change.
        version = max(space.log_time_ms, 1 + max([shard.catalog for shard in shards.shards]))
        set_map(space, replace(shards.having(replace(shards.itself, catalog=version)), fence=None))


def set_map(space: Keyspace, shards: ShardMap) -> None:
    """Replace the shard map."""
    if shards != space.state.shards.map:
        space.change_state(shards=Ownership(shards))
        space.checksum_input.append(space.state.shards.data)
