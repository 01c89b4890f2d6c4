"""Commands for sets. A set is one B+-tree of members in byte order, without values."""

from __future__ import annotations

from typing import Any, Final

from balsadb.kv.commands.arguments import take_count, take_integer
from balsadb.kv.commands.collection_scans import ScanOptions, scan_tree, take_cursor
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.needs import Items, Summary
from balsadb.kv.commands.notifications import notify_stored
from balsadb.kv.commands.options import each_option
from balsadb.kv.commands.range_replies import check_range, range_reply
from balsadb.kv.commands.sampling import draw, take_drawing
from balsadb.kv.commands.sets.operands import Operand, Union, find_operands, without
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.scattered_changes import change_elements
from balsadb.kv.state.shallow_reads import count_items
from balsadb.kv.store.pages import SET
from balsadb.kv.types.btree import ABSENT, Tree, keys_of, looks_at, show_keys
from balsadb.kv.types.long_lists import convert, release, sort, total_length
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import ErrorReply, Reply, SetReply

_set = Family("set")

_NEGATIVE_LIMIT: Final = ErrorReply(b"ERR LIMIT can't be negative")
_BAD_NUMKEYS: Final = ErrorReply(b"ERR numkeys should be greater than 0")
_TOO_MANY_KEYS: Final = ErrorReply(b"ERR Number of keys can't be greater than number of args")


def find(space: Keyspace, key: bytes) -> Tree | None:
    """Return a key's set for reading, or None."""
    collection = space.collection(key, SET)
    return None if collection is None else Tree(space, collection)


def _members(members: list[Any]) -> SetReply:
    return SetReply(members)


@_set.command(
    "SADD", -3, "1.0.0", "write denyoom fast", "1:RW insert", "key member [member ...]", prefetch=Items(SET)
)
def sadd(space: Keyspace, argv: list[bytes]) -> Reply:
    """Add members and return how many of them are new."""
    space.spend(total_length(space.meter, argv))
    new = space.is_new(argv[1])
    tree = Tree(space, space.own(argv[1], SET))
    added = sum([tree.add(member) for member in argv[2:]])
    if added:
        space.notify(events.SET, b"sadd", argv[1], new)
    return added


@_set.command(
    "SREM",
    -3,
    "1.0.0",
    "write fast",
    "1:RW delete",
    "key member [member ...]",
    prefetch=Items(SET, removes=True),
)
def srem(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove members and return how many of them were present."""
    if find(space, argv[1]) is None:
        return 0
    space.spend(total_length(space.meter, argv))
    collection = space.own(argv[1], SET)
    tree = Tree(space, collection)
    gone = sum([tree.pop(member) is not ABSENT for member in argv[2:]])
    if gone:
        space.notify(events.SET, b"srem", argv[1])
    space.settle(argv[1], collection)
    return gone


@_set.command("SISMEMBER", 3, "1.0.0", "readonly fast", "1:RO", "key member", prefetch=Items(SET))
def sismember(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return 1 if there is such a member."""
    tree = find(space, argv[1])
    return int(tree is not None and tree.get(argv[2]) is not ABSENT)


@_set.command(
    "SMISMEMBER", -3, "6.2.0", "readonly fast", "1:RO access", "key member [member ...]", prefetch=Items(SET)
)
def smismember(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return 1 or 0 for each member, depending on whether it is in the set."""
    tree = find(space, argv[1])
    return [int(tree is not None and tree.get(member) is not ABSENT) for member in argv[2:]]


@_set.command("SCARD", 2, "1.0.0", "readonly fast", "1:RO", "key", prefetch=Summary())
def scard(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the number of members."""
    return count_items(space, argv[1], SET)


_UNSORTED: Final = "nondeterministic_output_order"


@_set.command("SMEMBERS", 2, "1.0.0", "readonly", "1:RO access", "key", tips=_UNSORTED)
def smembers(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return all members."""
    tree = find(space, argv[1])
    if tree is None:
        return SetReply([])
    check_range(space, len(tree), b"SMEMBERS", b"SSCAN")
    return range_reply(tree, 0, len(tree), show_keys, SetReply)


@_set.command(
    "SMOVE", 4, "1.0.0", "write fast", "1:RW access delete; 2:RW insert", "source destination member"
)
def smove(space: Keyspace, argv: list[bytes]) -> Reply:
    """Move a member from one set to another; return 1 if it was in the source."""
    source, destination, member = argv[1:]
    tree = find(space, source)
    if tree is None:
        return 0
    target = find(space, destination)
    if tree.get(member) is ABSENT:
        return 0
    if source != destination:
        space.check_room(destination, 0)
        space.spend(total_length(space.meter, argv))
        collection = space.own(source, SET)
        Tree(space, collection).pop(member)
        space.notify(events.SET, b"srem", source)
        space.settle(source, collection)
        # Leave the destination untouched if it has the member, or WATCH would see a change.
        if target is None or target.get(member) is ABSENT:
            Tree(space, space.own(destination, SET)).add(member)
            space.notify(events.SET, b"sadd", destination, target is None)
    return 1


# ------------------------------------------------------------- random members


@_set.command(
    "SPOP", -2, "1.0.0", "write fast", "1:RW access delete", "key [count]", tips="nondeterministic_output"
)
def spop(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove random members and return them."""
    if len(argv) > 3:
        return SYNTAX_ERROR
    count = take_count(argv[2]) if len(argv) == 3 else None
    tree = find(space, argv[1])
    if tree is None:
        return None if count is None else SetReply([])
    members: list[bytes] = convert(space.meter, draw(space, tree.at, len(tree), count), keys_of)
    if members:
        space.spend(len(argv[1]) + total_length(space.meter, members))
        change_elements(space, argv[1], len(members), lambda inner: _pop(inner, argv[1], members))
    return members[0] if count is None else _members(members)


def _pop(space: Keyspace, key: bytes, members: list[bytes]) -> None:
    collection = space.own(key, SET)
    tree = Tree(space, collection)
    for member in members:
        tree.pop(member)
    space.notify(events.SET, b"spop", key)
    space.settle(key, collection)


@_set.command(
    "SRANDMEMBER", -2, "1.0.0", "readonly", "1:RO access", "key [count]", tips="nondeterministic_output"
)
def srandmember(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return one or more random members; a negative count allows repeats."""
    if len(argv) > 3:
        return SYNTAX_ERROR
    count, _ = take_drawing(argv, b"")
    tree = find(space, argv[1])
    drawn = [] if tree is None else draw(space, tree.at, len(tree), count)
    members: list[Reply] = convert(space.meter, drawn, keys_of)
    if count is None:
        return members[0] if members else None
    return members


@_set.command(
    "SSCAN",
    -3,
    "2.8.0",
    "readonly",
    "1:RO access",
    "key cursor [MATCH pattern] [COUNT count]",
    tips="nondeterministic_output",
    unlogged=True,
)
def sscan(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return some members, and a cursor for the next ones."""
    cursor, options = take_cursor(argv[2]), ScanOptions(argv[3:])
    then, items = scan_tree(space, space.collection(argv[1], SET), cursor, options)
    return [then, convert(space.meter, items, keys_of)]


# ---------------------------------------------------------------- several sets


_PASSED_BEYOND: Final = 64
"""When LIMIT ends an intersection early, this many members past the last match still count towards a script's
step limit."""


def _present(space: Keyspace, keys: list[bytes]) -> list[Operand]:
    return [one for one in find_operands(space, keys, (SET,)) if one is not None]


def _inter(space: Keyspace, keys: list[bytes], most: int, command: bytes) -> list[bytes]:
    """Return up to `most` members of the intersection of sets."""
    present = _present(space, keys)
    if len(present) < len(keys):
        return []
    present = sort(space.meter, present, lambda one: one.count)
    smallest, others = present[0], present[1:]
    space.check_items(smallest.count, command, b"smaller sets")
    found: list[bytes] = []
    lookups = size = passed = 0
    before = space.looked
    for chunk, _ in smallest.tree().chunks(0, smallest.count):
        members = chunk
        for other in others:
            lookups += len(members)
            tree = other.tree()
            tree.space.check_lookups(lookups, command)
            members = [member for member in members if tree.get(member) is not ABSENT]
            if not members:
                break
        found += members
        size += sum(len(member) for member in members)
        space.check_reply(size)
        # At the limit, charge only for the members up to the last one returned: a script's step count must
        # not depend on where a B+-tree leaf ends.
        if len(found) >= most:
            needed = chunk[: chunk.index(found[most - 1]) + 1]
            passed += sum(looks_at(len(member)) for member in needed) + min(smallest.count, _PASSED_BEYOND)
            if space.features.logical_steps:
                space.looked = before + min(passed * len(present), space.limits.lookups)
            del found[most:]
            return found
        passed += sum(looks_at(len(member)) for member in chunk)
    space.count_items(passed)
    return found


def _union(space: Keyspace, keys: list[bytes], command: bytes) -> list[bytes]:
    present = _present(space, keys)
    space.check_items(sum([one.count for one in present]), command, b"SSCAN of each set")
    union = Union(space)
    for one in present:
        union.add(one.tree().key_range())
    members = sort(space.meter, union.items)
    found: list[bytes] = []
    for member in members:
        if not found or member != found[-1]:
            found.append(member)
        space.meter.add(1)
    release(space.meter, members)
    return found


def _diff(space: Keyspace, keys: list[bytes], command: bytes) -> list[bytes]:
    first, *others = find_operands(space, keys, (SET,))
    if first is None:
        return []
    space.check_items(first.count, command, b"smaller sets")
    return without(first.tree().key_range(), others, command)


@_set.command("SINTER", -2, "1.0.0", "readonly", "1..-1:RO access", "key [key ...]", tips=_UNSORTED)
def sinter(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the intersection of sets."""
    return _members(_inter(space, argv[1:], 2**62, b"SINTER"))


@_set.command("SUNION", -2, "1.0.0", "readonly", "1..-1:RO access", "key [key ...]", tips=_UNSORTED)
def sunion(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the union of sets."""
    return _members(_union(space, argv[1:], b"SUNION"))


@_set.command("SDIFF", -2, "1.0.0", "readonly", "1..-1:RO access", "key [key ...]", tips=_UNSORTED)
def sdiff(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the members of the first set that are in none of the other sets."""
    return _members(_diff(space, argv[1:], b"SDIFF"))


@_set.command(
    "SINTERCARD", -3, "7.0.0", "readonly movablekeys", "1#:RO access", "numkeys key [key ...] [LIMIT limit]"
)
def sintercard(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the size of the intersection of sets, counting up to an optional limit."""
    keys = take_keys(argv)
    limit = take_limit(argv, 2 + len(keys))
    members = _inter(space, keys, limit or 2**62, b"SINTERCARD")
    count = len(members)
    release(space.meter, members)
    return count


def take_keys(argv: list[bytes]) -> list[bytes]:
    """Parse `numkeys key [key ...]`, starting at the first argument."""
    number = take_integer(argv[1], _BAD_NUMKEYS)
    if number < 1:
        raise CommandFailed(_BAD_NUMKEYS)
    if number > len(argv) - 2:
        raise CommandFailed(_TOO_MANY_KEYS)
    return argv[2 : 2 + number]


def take_limit(argv: list[bytes], start: int) -> int:
    """Parse the LIMIT option of SINTERCARD or ZINTERCARD from `argv[start]` on; 0 means no limit."""
    limit = 0
    for _, values in each_option(argv[start:], {b"LIMIT": 1}):
        limit = take_count(values[0], _NEGATIVE_LIMIT)
    return limit


def store(space: Keyspace, key: bytes, members: list[bytes], event: bytes) -> int:
    """Store `members` as a set, or delete the key if there are none; return their number.

    `members` must be distinct and sorted, and is emptied.
    """
    count = len(members)
    space.spend(len(key) + total_length(space.meter, members))
    existed = space.drop(key)
    if members:
        Tree(space, space.own(key, SET)).extend(members, [])
        release(space.meter, members)
    notify_stored(space, events.SET, event, key, existed, count)
    return count


_STORED: Final = "1:RW update; 2..-1:RO access"


@_set.command("SINTERSTORE", -3, "1.0.0", "write denyoom", _STORED, "destination key [key ...]")
def sinterstore(space: Keyspace, argv: list[bytes]) -> Reply:
    """Store the intersection of sets, and return its size."""
    return store(space, argv[1], _inter(space, argv[2:], 2**62, b"SINTERSTORE"), b"sinterstore")


@_set.command(
    "SUNIONSTORE", -3, "1.0.0", "write denyoom", _STORED.replace("RW", "OW"), "destination key [key ...]"
)
def sunionstore(space: Keyspace, argv: list[bytes]) -> Reply:
    """Store the union of sets, and return its size."""
    return store(space, argv[1], _union(space, argv[2:], b"SUNIONSTORE"), b"sunionstore")


@_set.command(
    "SDIFFSTORE", -3, "1.0.0", "write denyoom", _STORED.replace("RW", "OW"), "destination key [key ...]"
)
def sdiffstore(space: Keyspace, argv: list[bytes]) -> Reply:
    """Store the members of the first set that are in none of the other sets, and return their number."""
    return store(space, argv[1], _diff(space, argv[2:], b"SDIFFSTORE"), b"sdiffstore")


COMMANDS: Final = _set.commands
