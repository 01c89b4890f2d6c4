"""Iterating over the keyspace: SCAN, KEYS, RANDOMKEY.

Outside of scripts and transactions, their replies depend on the node's cursors or on randomness, so they stay
out of the log (rule S4). Inside, SCAN returns all matching keys at once, and RANDOMKEY draws from the entry's
random generator.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from balsadb.kv.commands.collection_scans import (
    MATCHED_BYTES,
    ScanOptions,
    batch_sizes,
    parse_cursor,
    take_cursor,
)
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.keys.generic import type_of
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.own_keys import last_key, slice_keys
from balsadb.kv.types.btree import SLICE_BYTES
from balsadb.protocol.command_slots import first_cursor
from balsadb.protocol.errors import PATTERN_TOO_LONG, CommandFailed
from balsadb.protocol.glob import PATTERN_BYTES_MAX, Glob
from balsadb.protocol.hash_slots import SLOTS
from balsadb.protocol.reply import ErrorReply, Reply, Streamed
from balsadb.protocol.wrappers import RUN_AS, run_as_database, unwrap_run_as, unwrap_slots

_generic = Family("generic", level=1)

_RANDOM_CHOICES: Final = 10
"""RANDOMKEY seeks to a random point in key order, and picks one of this many keys that follow it."""
SCAN_KEYS_MAX: Final = 512
"""The most keys that one SCAN visits, even with a higher COUNT: about a millisecond of work."""
RANDOM_ALL_MAX: Final = 64
"""In a database with up to this many keys, RANDOMKEY picks each key with the same probability."""
RANDOM_SLICES_MAX: Final = 4
"""RANDOMKEY searches up to this many times `SCAN_KEYS_MAX` keys after its random point for an unexpired key.
If it finds none, it searches as many from the start of the database."""
SCAN_BYTES_MAX: Final = 64 * 1024
"""Limit on the total length of the keys that one SCAN call matches against its pattern."""
VISITED_MAX: Final = 16_000_000
"""The most keys that KEYS visits, except on a read view. If the pattern has a literal prefix, it visits only
keys with that prefix."""
_SLICE_KEYS: Final = 256
PREFETCHED_KEYS: Final = 8_192
LEGACY_KEYS_MAX: Final = 8_192
LEGACY_BYTES_MAX: Final = 1 << 20
"""Below feature level 4, a script's KEYS visits at most `LEGACY_KEYS_MAX` keys, whose total length is at most
`LEGACY_BYTES_MAX`."""

_PACK: Final = msgspec.msgpack.Encoder().encode
_UNPACK: Final = msgspec.msgpack.Decoder().decode
_KEYS_LOOKS: Final = 512
"""In a script, KEYS counts towards the step limit like reading this many more collection items, because it
also reads records past the last matching key."""


@_generic.command(
    "SCAN",
    -2,
    "2.8.0",
    "readonly",
    "",
    "cursor [MATCH pattern] [COUNT count] [TYPE type]",
    tips="nondeterministic_output",
    unlogged=True,
)
def scan(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the next keys of an iteration and the cursor to continue with; cursor 0 begins and ends it."""
    cursor, options = take_cursor(argv[1]), ScanOptions(argv[2:], types=True)
    if space.in_transaction:
        return [b"0", _all_matches(space, options.glob, options.type_name)]
    slots = space.state.shards.slots[space.database]
    return _scan(space, cursor, options, 0 if slots is None else first_cursor(slots.end % SLOTS))


def scan_here(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run a SCAN that ends with this shard's keys, as a client for Redis Cluster expects."""
    return _scan(space, take_cursor(argv[1]), ScanOptions(argv[2:], types=True), 0)


def _scan(space: Keyspace, cursor: int, options: ScanOptions, last_cursor: int) -> Reply:
    start = max(space.state.cursors.resume(cursor), options.glob.prefix)  # no other keys can match
    found, then = _next_matches(space, start, options)
    slots = space.state.shards.slots[space.database]
    first_slot = 0 if slots is None else slots.first
    following = last_cursor if then is None else space.state.cursors.cursor(then, first_slot, cursor)
    return [b"%d" % following, found]


def _next_matches(space: Keyspace, start: bytes, options: ScanOptions) -> tuple[list[Reply], bytes | None]:
    """Return up to COUNT matching keys, and the key to resume at. A type read from disk counts as one."""
    glob, kind = options.glob, options.type_name
    wanted, left = min(options.count, SCAN_KEYS_MAX), SCAN_BYTES_MAX
    found: list[Reply] = []
    then: bytes | None = start
    for size in batch_sizes(wanted, wanted if glob.is_prefix and kind is None else SCAN_KEYS_MAX):
        if then is None or not wanted:
            break
        keys, then, _ = slice_keys(space, then, size, glob.prefix)
        for key in keys:
            if left <= 0 or not wanted:
                return found, key
            left -= len(key) + 1
            if glob.matches(key):
                is_cold = kind is not None and not space.store.has_header(space.name(key))
                if kind is None or _has_type(space, key, kind):
                    found.append(key)
                    wanted -= 1
                elif is_cold:
                    wanted -= 1
    return found, then


def _has_type(space: Keyspace, key: bytes, kind: bytes) -> bool:
    # Read the store directly, so that this lookup is not counted as a keyspace hit.
    cell = space.records.peek(space.name(key))
    return cell is not None and type_of(cell.value).text.lower() == kind


@_generic.command(
    "KEYS",
    2,
    "1.0.0",
    "readonly",
    "",
    "pattern",
    categories="dangerous",
    tips="nondeterministic_output_order",
    unlogged=True,
)
def keys(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return all keys that match a pattern."""
    if len(argv[1]) > PATTERN_BYTES_MAX:
        return PATTERN_TOO_LONG
    glob = Glob(argv[1])
    if space.scripting and not space.features.scans_inside:
        return _legacy_keys(space, glob)
    if space.streamed_bytes:
        return _streamed_matches(space, glob)
    if not glob.prefix and not space.in_transaction:
        # Count the work in advance, so that a long read moves to a read view at once (rule R6).
        space.meter.add(max(0, space.databases.size(space.database, space.store.key_count.estimate)))
    return _all_matches(space, glob)


def _all_matches(space: Keyspace, glob: Glob, kind: bytes | None = None) -> list[Reply]:
    found: list[Reply] = []
    for some in _matches(space, glob, kind):
        found += some
    return found


def _streamed_matches(space: Keyspace, glob: Glob) -> Streamed:
    """Return the matching keys as a streamed reply.

    All are collected first, as msgpack to save memory, because the reply starts with their count.
    """
    packed: list[bytes] = []
    waiting: list[bytes] = []
    count = size = 0
    for some in _matches(space, glob, None):
        waiting += some
        count += len(some)
        size += sum(len(key) for key in some)
        if len(waiting) >= _SLICE_KEYS or size >= SLICE_BYTES:
            packed.append(_PACK(waiting))
            waiting, size = [], 0
    if waiting:
        packed.append(_PACK(waiting))
    return Streamed([], count, _unpacked(packed), sum([len(some) for some in packed]))


def _unpacked(packed: list[bytes]) -> Iterator[Reply]:
    packed.reverse()
    while packed:
        yield _UNPACK(packed.pop())


def _matches(space: Keyspace, glob: Glob, kind: bytes | None) -> Iterator[list[Any]]:
    """Yield groups of the keys that match a pattern and an optional type. Raises CommandFailed at a limit.

    On a read view the only limit is the total length of the matches, since no other client waits.
    """
    limits = space.limits
    visited = count = size = 0
    space.count_items(_KEYS_LOOKS)
    position: bytes | None = glob.prefix
    while position is not None:
        keys, position, _ = slice_keys(space, position, _SLICE_KEYS, glob.prefix)
        length = sum(len(key) for key in keys)
        # Each replica may get a different number of keys from `space.slice`. So near a limit of KEYS, check
        # the limit after each key instead of each batch, so that all replicas fail at the same key (rule S4).
        together = (
            length <= SLICE_BYTES
            and (
                space.streamed_bytes
                or (visited + len(keys) <= VISITED_MAX and count + len(keys) <= limits.items)
            )
            and size + length <= limits.reply_bytes
        )
        for some in [keys] if together else [[key] for key in keys]:
            visited += len(some)
            space.look_in_tree(sum(1 + len(key) // MATCHED_BYTES for key in some))
            if visited > VISITED_MAX and not space.streamed_bytes:
                raise CommandFailed(_too_long(VISITED_MAX))
            found = some if glob.is_prefix else [key for key in some if glob.matches(key)]
            if kind is not None:
                found = [key for key in found if _has_type(space, key, kind)]
            count += len(found)
            size += sum(len(key) for key in found)
            space.check_reply(size)
            if count > limits.items and not space.streamed_bytes:
                text = b"ERR KEYS would return more than %d keys; use SCAN"
                raise CommandFailed(ErrorReply(text % limits.items))
            yield found


def _too_long(limit: int) -> ErrorReply:
    return ErrorReply(b"ERR KEYS would have to look at more than %d keys; use SCAN" % limit)


def _legacy_keys(space: Keyspace, glob: Glob) -> Reply:
    found: list[Reply] = []
    looked = size = 0
    position: bytes | None = glob.prefix
    while position is not None and looked <= LEGACY_KEYS_MAX:
        some, position, count = slice_keys(space, position, LEGACY_KEYS_MAX + 1 - looked, glob.prefix)
        size += sum(len(key) for key in some)
        looked = looked + count if size <= LEGACY_BYTES_MAX else LEGACY_KEYS_MAX + 1
        if looked <= LEGACY_KEYS_MAX:
            found += [key for key in some if glob.matches(key)]
    # Count the keys visited towards the script's step limit. Unlike the number of records read, the number of
    # keys is the same on all replicas (rule S4).
    space.look(looked)
    space.count_items(_KEYS_LOOKS)
    return found if looked <= LEGACY_KEYS_MAX else _too_long(LEGACY_KEYS_MAX)


_generic.command(
    "RANDOMKEY",
    1,
    "1.0.0",
    "readonly",
    summary="Return a random key, not uniformly chosen; nil when there is none",
    tips="nondeterministic_output",
)


@_generic.command(
    "RAFT.RANDOMKEY", 2, "0.1.0", "readonly no_multi", "", "chance", group="raft", unlogged=True
)
def random_key(space: Keyspace, argv: list[bytes]) -> Reply:
    """Internal: return a key at or after a random point chosen by the node."""
    # `argv[1]` is 8 random bytes, which select a point between the database's first and last key.
    chance = int.from_bytes(argv[1][:8], "big")
    some, then, _ = slice_keys(space, b"", RANDOM_ALL_MAX)
    if then is None:
        return some[chance % len(some)] if some else None
    start = some[0] if some else b""
    last = last_key(space)
    if last is None:
        return None
    same = 0
    while same < min(len(start), len(last)) and start[same] == last[same]:
        same += 1
    low = int.from_bytes(start[same : same + 8].ljust(8, b"\0"), "big")
    high = int.from_bytes(last[same : same + 8].ljust(8, b"\xff"), "big")
    point = last[:same] + (low + chance % (high - low + 1)).to_bytes(8, "big")
    for position in (point, b""):
        then = position
        slices = RANDOM_SLICES_MAX
        while then is not None and slices:
            slices -= 1
            some, then, _ = slice_keys(space, then, SCAN_KEYS_MAX)
            if some:
                return some[chance % min(len(some), _RANDOM_CHOICES)]
    return None


def logged_random_key(space: Keyspace, argv: list[bytes]) -> Reply:
    """Run RANDOMKEY in a script or transaction: pick among the first `SCAN_KEYS_MAX` keys.

    The choice comes from the log entry's random generator, so it is the same on all replicas.
    """
    first: list[bytes] = []
    position: bytes | None = b""
    while position is not None and len(first) < SCAN_KEYS_MAX:
        some, position, _ = slice_keys(space, position, SCAN_KEYS_MAX)
        first += some
    del first[SCAN_KEYS_MAX:]
    space.count_items(_KEYS_LOOKS)
    return first[space.rng().below(len(first))] if first else None


def place(argv: list[bytes], space: Keyspace) -> tuple[bytes, int] | None:
    """Return the start and the length of the key range that a SCAN or KEYS reads; None for other commands."""
    database = 0
    if argv and argv[0] == RUN_AS:
        database, argv = run_as_database(argv), unwrap_run_as(argv)
    if space.state.shards.spread:
        argv = unwrap_slots(argv)
    if len(argv) < 2 or len(argv[0]) > len(b"SCAN"):
        return None
    match argv[0].upper():
        case b"SCAN" if (cursor := parse_cursor(argv[1])) is not None:
            start, count = space.state.cursors.position(cursor) if cursor else b"", SCAN_KEYS_MAX
        case b"KEYS" if len(argv) == 2 and len(argv[1]) <= PATTERN_BYTES_MAX:
            start, count = Glob(argv[1]).prefix, PREFETCHED_KEYS
        case _:
            return None
    space.select(database)
    name = space.name(start)
    space.select(0)
    return name, count


COMMANDS: Final = _generic.commands
