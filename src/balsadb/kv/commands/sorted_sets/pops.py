"""Commands that pop the lowest or highest members of a sorted set."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from balsadb.kv.commands.arguments import take_count, take_timeout
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.lists.elements import take_mpop
from balsadb.kv.commands.sorted_sets.members import cut_out, find
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.types.long_lists import convert
from balsadb.protocol.errors import SYNTAX_ERROR
from balsadb.protocol.reply import NullArray, Pairs, Reply

_zset = Family("sorted-set")


def pop(space: Keyspace, key: bytes, count: int, lowest: bool) -> list[Any]:
    """Pop up to `count` of the lowest or highest members of an existing sorted set."""
    space.spend(len(key))
    found = cut_out(space, key, 0 if lowest else -count, count, b"zpopmin" if lowest else b"zpopmax")
    if not lowest:
        found.reverse()
    return found


def _pop(lowest: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    if len(argv) > 3:
        return SYNTAX_ERROR
    count = take_count(argv[2]) if len(argv) == 3 else 1
    if find(space, argv[1]) is None or not count:
        return []
    space.check_items(min(count, len(find(space, argv[1]) or ())), argv[0].upper(), b"a smaller count")
    found = pop(space, argv[1], count, lowest)
    return [found[0][0], found[0][1]] if len(argv) == 2 else Pairs(found)


for _name, _lowest in (("ZPOPMIN", True), ("ZPOPMAX", False)):
    _zset.command(
        _name,
        -2,
        "5.0.0",
        "write fast",
        "1:RW access delete",
        "key [count]",
        f"Pop the {'lowest' if _lowest else 'highest'}-scoring members, and return them with their scores",
        handler=partial(_pop, _lowest),
    )


@_zset.command(
    "ZMPOP",
    -4,
    "7.0.0",
    "write movablekeys",
    "1#:RW access delete",
    "numkeys key [key ...] MIN | MAX [COUNT count]",
)
def zmpop(space: Keyspace, argv: list[bytes]) -> Reply:
    """Pop members from the first non-empty sorted set, and return the set's key and the members."""
    keys, lowest, count = take_mpop(space, argv, 1, (b"MIN", b"MAX"))
    for key in keys:
        space.meter.add(1)
        if find(space, key) is not None:
            return [key, convert(space.meter, pop(space, key, count, lowest), _arrays)]
    return NullArray()


def _arrays(pairs: list[tuple[bytes, float]]) -> list[Reply]:
    return [[member, score] for member, score in pairs]


def _pop_or_wait(lowest: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    timeout_ms = take_timeout(argv[-1])
    for key in argv[1:-1]:
        space.meter.add(1)
        if find(space, key) is not None:
            [(member, score)] = pop(space, key, 1, lowest)
            return [key, member, score]
    return space.block(timeout_ms, NullArray())


for _name, _lowest in (("BZPOPMIN", True), ("BZPOPMAX", False)):
    _zset.command(
        _name,
        -3,
        "5.0.0",
        "write noscript blocking fast",
        "1..-2:RW access delete",
        "key [key ...] timeout",
        f"Pop the {'lowest' if _lowest else 'highest'}-scoring member of the first non-empty sorted set, "
        "blocking while all are empty",
        handler=partial(_pop_or_wait, _lowest),
    )


@_zset.command(
    "BZMPOP",
    -5,
    "7.0.0",
    "write blocking movablekeys",
    "2#:RW access delete",
    "timeout numkeys key [key ...] MIN | MAX [COUNT count]",
)
def bzmpop(space: Keyspace, argv: list[bytes]) -> Reply:
    """Pop members from the first non-empty sorted set, blocking until one of the sets has a member."""
    timeout_ms = take_timeout(argv[1])
    found = zmpop(space, argv[1:])
    return space.block(timeout_ms, found) if isinstance(found, NullArray) else found


COMMANDS: Final = _zset.commands
