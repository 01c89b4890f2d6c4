"""The internal command that changes the shard map, which RAFT SHARD puts into the log.

    JOIN family shard id peer-address client-address    a node wants to become a member of a new shard
    FORGET id                                           it was removed
    REFER shard key                                     its nodes must join the shard with that key instead
    FENCE shard database [database ...]                 a split begins; the reply is the entry's index
    SPREAD shard database 0|1                           the same for half of its slots; 1 lets clients divide
    PREPARED index id                                   a newcomer has synced the state at that fence
    ABORT index                                         the split does not happen
    SERVERS [address ...]                               this shard's voters; a new shard also drops other data
    SWEEP                                               deletes some keys of other shards' slots
    DIVIDE                                              clients may divide commands in this shard's database
    MERGE map [catalog]                                 what another shard knows; the reply is the new map
    ABANDON key log-start index                         a lost shard begins a new log (`abandoning.py`)
    AS nonce user born command [argument ...]           another shard's client changes users or functions

The last PREPARED decides a split, unless the fence was aborted before (rule D3). Each of these commands may
be repeated, or arrive late.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec
from msgspec.structs import replace

from balsadb.kv.apply.abandoning import OUTDATED, abandon, without_restarts
from balsadb.kv.apply.acl import decode_users
from balsadb.kv.apply.background import SWEEPING
from balsadb.kv.apply.confinement import NO_DATABASE
from balsadb.kv.commands.arguments import take_integer
from balsadb.kv.commands.crossing import changes_catalog, end_catalog_change, set_map
from balsadb.kv.commands.functions import function
from balsadb.kv.commands.keys.databases import database_number
from balsadb.kv.commands.node import acl
from balsadb.kv.commands.sessions import run_once
from balsadb.kv.protocol.shard_map import (
    HOME,
    NODES_MAX,
    SHARDS_MAX,
    Fence,
    Newcomer,
    Shard,
    ShardMap,
    decode_map,
    is_address,
    is_shard_name,
)
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.libraries import Libraries
from balsadb.kv.state.session_record import checksum_of
from balsadb.kv.state.shared import SharedState
from balsadb.kv.store.databases import DATABASES
from balsadb.kv.store.pages import SEARCH_INDEX
from balsadb.lua import Kept
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed, unknown_command
from balsadb.protocol.limits import SESSION_NONCE_BYTES_MAX
from balsadb.protocol.reply import OK, ErrorReply, Reply
from balsadb.protocol.wrappers import ONCE, unwrap_once
from balsadb.util.messagepack import Decoder

SHARD: Final = b"RAFT.SHARD"
FORWARDED_TTL_MS: Final = 600_000
"""For this long, home recognizes a change of the catalog that is forwarded again."""

_CATALOG: Final = Decoder(tuple[bytes, tuple[Kept, ...]])
_OF_OPERATORS: Final = b"FENCE", b"SPREAD", b"REFER", b"DIVIDE"
_ONLY_NODES: Final = ErrorReply(b"NOPERM only nodes and the user default may send this RAFT SHARD command")
_OTHER_FAMILY: Final = ErrorReply(b"ERR this shard belongs to another cluster")
_SPLITTING: Final = ErrorReply(b"TRYAGAIN another split is in progress; nothing was done", by_node=True)


def encode_catalog(state: SharedState) -> bytes:
    """Return the users and functions as MERGE takes them."""
    return msgspec.msgpack.encode((state.users.data, state.libraries.kept))


def shard(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run `RAFT.SHARD action [argument ...]`."""
    if not space.features.shards:
        return unknown_command(argv)
    action = argv[1][:16].upper()
    handler, least, most = _ACTIONS.get(action, (_join, 1, 0))
    if not least <= len(argv) - 2 <= most:
        return SYNTAX_ERROR
    if space.caller is not None and action not in _OF_OPERATORS:
        return _ONLY_NODES
    try:
        return handler(space, space.state.shards.map, argv[2:])
    except msgspec.MsgspecError:
        return SYNTAX_ERROR


def _refusal(text: str) -> ErrorReply:
    return ErrorReply(b"ERR the shard map can't change: %b" % text.encode())


def _text(word: bytes, is_valid: Callable[[str], bool]) -> str:
    text = word.decode("latin-1")
    if not is_valid(text):
        raise CommandFailed(SYNTAX_ERROR)
    return text


# ------------------------------------------------------------------------------ splits


def _found(family: str) -> ShardMap:
    """Return the first map of a cluster."""
    return ShardMap(family, shards=(Shard(HOME, 0, tuple(range(DATABASES))),))


def _join(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    name, node = _text(words[1], is_shard_name), take_integer(words[2])
    new = Newcomer(name, node, _text(words[3], is_address), _text(words[4], is_address))
    if not 0 < node < 2**16:
        return SYNTAX_ERROR
    if not shards.shards:
        shards = _found(_text(words[0], is_shard_name))
    if new in shards.newcomers:
        return OK
    if shards.named(name) is not None:
        return _refusal(f"the shard {name} exists already")
    if name in dict(shards.referrals):
        return _refusal(f"the nodes of {name} must join the shard {dict(shards.referrals)[name]}")
    if any(one.id == node or one.peer_address == new.peer_address for one in shards.newcomers):
        return _refusal(f"another new node has the id {node} or the address {new.peer_address}")
    if len(shards.newcomers) >= NODES_MAX or len(shards.shards) >= SHARDS_MAX:
        return _refusal(f"a cluster has at most {SHARDS_MAX} shards, and {NODES_MAX} nodes that wait for one")
    # A split in progress would leave the node behind.
    fence = None if shards.fence is not None and shards.fence.shard == name else shards.fence
    set_map(space, replace(shards, newcomers=(*shards.newcomers, new), fence=fence))
    return OK


def _forget(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    node, fence = take_integer(words[0]), shards.fence
    left = tuple([one for one in shards.newcomers if one.id != node])
    set_map(space, replace(shards, newcomers=left, fence=None if fence and node in fence.nodes else fence))
    return OK


def _refer(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    """Send the newcomers of a name to another shard, or with this shard's key let them join here again."""
    name, key = _text(words[0], is_shard_name), words[1].decode("latin-1")
    if shards.named(name) is not None or shards.find(key) is None:
        return _refusal(f"the shard {name} exists already, or its parent is not known here yet")
    referrals = [one for one in shards.referrals if one[0] != name and shards.named(one[0]) is None]
    if key != shards.own:
        referrals = [*referrals[1 - NODES_MAX :], (name, key)]
        fence = None if shards.fence is not None and shards.fence.shard == name else shards.fence
        others = tuple([one for one in shards.newcomers if one.shard != name])
        shards = replace(shards, newcomers=others, fence=fence)
    set_map(space, replace(shards, referrals=tuple(referrals)))
    return OK


def _fence(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    databases = tuple(sorted({database_number(word) for word in words[1:]}))
    problem = ""
    if 0 in databases or not set(databases) < set(shards.owned_by(shards.itself)):
        problem = "a split moves databases of this shard, but neither database 0 nor the last one"
    elif any(shards.is_spread(number) for number in databases):
        problem = "a spread database can only be spread further"
    return _begin(space, shards, Fence(space.index, _text(words[0], is_shard_name), databases, ()), problem)


def _spread(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    name, database = _text(words[0], is_shard_name), database_number(words[1])
    slots = shards.slots_of(shards.itself, database)
    fence = Fence(space.index, name, (database,), (), (), slots.start + len(slots) // 2, words[2] == b"1")
    problem = "this shard has too few slots of that database" * (len(slots) < 2)
    if space.databases.count_of(database, SEARCH_INDEX):
        problem = "a database with a search index can't be spread; split it off, or drop its indexes"
    return _begin(space, shards, fence, problem)


def _begin(space: Keyspace, shards: ShardMap, new: Fence, problem: str) -> Reply:
    """Put up a fence for the newcomers of its shard, unless there is one, or a problem."""
    nodes, old = tuple(sorted([one.id for one in shards.newcomers if one.shard == new.shard])), shards.fence
    if old is not None:
        return old.index if replace(old, index=new.index, nodes=(), prepared=()) == new else _SPLITTING
    if not nodes or shards.named(new.shard) is not None:
        return _refusal(f"no node waits here to become the shard {new.shard}")
    if problem:
        return _refusal(problem)
    set_map(space, replace(shards, fence=replace(new, nodes=nodes)))
    return space.index


def _prepared(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    index, node, fence = take_integer(words[0]), take_integer(words[1]), shards.fence
    if fence is None or fence.index != index or node not in fence.nodes:
        return OK
    prepared = tuple(sorted({*fence.prepared, node}))
    if prepared == fence.nodes:
        _take(space, after_split(shards, fence))
    else:
        set_map(space, replace(shards, fence=replace(fence, prepared=prepared)))
    return OK


def after_split(shards: ShardMap, fence: Fence) -> ShardMap:
    """Return the parent's map once a split is decided."""
    servers = tuple([one.client_address for one in shards.newcomers if one.id in fence.nodes])
    catalog = shards.itself.catalog
    child = Shard(
        fence.shard, fence.index, fence.databases, servers, 0, catalog, fence.first_slot, fence.divides
    )
    others = tuple([one for one in shards.newcomers if one.id not in fence.nodes])
    return replace(shards.having(child), newcomers=others, fence=None)


def _abort(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    if shards.fence is not None and shards.fence.index == take_integer(words[0]):
        set_map(space, replace(shards, fence=None))
    return OK


def _take(space: Keyspace, shards: ShardMap) -> None:
    """Replace the map, and delete the databases that belong to other shards by it."""
    before = space.state.shards
    set_map(space, replace(shards.sweeping(before.map), is_swept=True))
    dropped = before.foreign if before.map.is_swept else 0
    lost = space.state.shards.foreign & ~dropped
    space.check_memory()
    for number in range(DATABASES):
        # Unlike FLUSHDB, this tells no change feed or client-side cache that its keys may have changed.
        is_used = space.databases.size(number, len(space.records)) or space.databases.pages[number]
        if lost >> number & 1 and is_used:
            space.writable.drop(*space.databases.drop(number, len(space.records)))
    space.select(space.database)
    space.check_memory()


# ----------------------------------------------------------------------- between shards


def _servers(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    own, servers = shards.itself, tuple([_text(word, is_address) for word in words])
    if servers != own.servers:
        own = replace(own, servers=servers, servers_version=own.servers_version + 1)
    if shards.shards:
        _take(space, shards.having(own))
    return OK


def _divide(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    if not shards.itself.first_slot:
        return _refusal("this shard was not made by a spread")
    set_map(space, shards.having(replace(shards.itself, divides=True)))
    return OK


def _merge(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    other = decode_map(words[0])
    if not other.shards or other.shards[0].born:
        return SYNTAX_ERROR
    if not shards.shards:
        shards = _found(other.family)  # `balsadb recover` has lost the whole map
    if other.family != shards.family:
        return _OTHER_FAMILY
    if not space.features.abandoned_shards:
        other = without_restarts(other)
    if shards.is_outdated_by(other) or other.is_outdated_by(shards):
        return OUTDATED
    merged, own = shards.merged(other), shards.itself
    if len(merged.shards) > SHARDS_MAX:
        return SYNTAX_ERROR
    if any(merged.slots_of(own, number) != shards.slots_of(own, number) for number in own.databases):
        merged = replace(merged, fence=None)  # `balsadb recover` has lost a split
    version = other.shards[0].catalog
    if len(words) > 1 and space.state.shards.is_child and version > own.catalog:
        _take_catalog(space, *_CATALOG.decode(words[1]))
        merged = replace(merged.having(replace(merged.itself, catalog=version)), fence=None)
    _take(space, merged)
    if not space.state.shards.is_child and any(one.catalog > own.catalog for one in merged.shards):
        end_catalog_change(space)  # `balsadb recover` has lost a change, which the others must lose too
    return space.state.shards.data


def _take_catalog(space: Keyspace, users: bytes, libraries: tuple[Kept, ...]) -> None:
    state = space.state
    kept = {(user.name, user.born) for user in decode_users(users)}
    for user in list(state.users):
        if (user.name, user.born) not in kept:
            state.sessions.end_former(user.name, space.index)
    state.users.load(users)
    if libraries != state.libraries.kept:
        space.change_state(libraries=Libraries(libraries))


def _run_as(space: Keyspace, shards: ShardMap, words: list[bytes]) -> Reply:
    """Run a command once for each nonce, with a user's permissions. The result is a list of its reply."""
    nonce, born, command = words[0], take_integer(words[2]), words[3:]
    least = acl.WRITES.get(command[0], (function, 2))[1]
    if not changes_catalog(command) or unwrap_once(command) is not command or len(command) < least:
        return SYNTAX_ERROR
    if not 0 < len(nonce) <= SESSION_NONCE_BYTES_MAX:
        return SYNTAX_ERROR
    session = space.state.sessions.open(nonce, FORWARDED_TTL_MS, (space.index, space.position))
    if isinstance(session, ErrorReply):
        return session
    ran: list[Reply] = []

    def run() -> Reply:
        ran.append(_change_catalog(space, words[1], born, command))
        return ran[0]

    reply = run_once(space, [ONCE, session, b"1", b"1"], checksum_of(command), run)
    return reply if not ran and isinstance(reply, ErrorReply) and reply.by_node else [reply]


def _change_catalog(space: Keyspace, user: bytes, born: int, command: list[bytes]) -> Reply:
    account = space.state.users.find(user, born)
    refusal = None if account is None else account.refuse(command, NO_DATABASE, space.features.level)
    try:
        return refusal or acl.WRITES.get(command[0], (function, 2))[0](space, command)
    except CommandFailed as refused:
        return refused.refusal


_ACTIONS: Final[dict[bytes, tuple[Callable[[Keyspace, ShardMap, list[bytes]], Reply], int, int]]] = {
    b"JOIN": (_join, 5, 5),
    b"FORGET": (_forget, 1, 1),
    b"FENCE": (_fence, 2, 1 + DATABASES),
    b"SPREAD": (_spread, 3, 3),
    b"REFER": (_refer, 2, 2),
    b"SWEEP": (lambda space, shards, words: SWEEPING.run_legacy(space), 0, 0),
    b"DIVIDE": (_divide, 0, 0),
    b"PREPARED": (_prepared, 2, 2),
    b"ABORT": (_abort, 1, 1),
    b"SERVERS": (_servers, 0, NODES_MAX),
    b"MERGE": (_merge, 1, 2),
    b"ABANDON": (abandon, 3, 3),
    b"AS": (_run_as, 5, 2**31),
}
"""Each action's handler, with the least and the most arguments."""
