"""Which pages are missing for a command on one collection, where the command's words say what it looks at.

`prefetch` finds that out for any command by trying it, which takes several times as long as the command.
These are the ones that programs give all the time. A page that is overlooked here is read when the command
runs.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable
from functools import partial
from typing import Final, TypeAlias

from balsadb.kv.commands.arguments import slice_bounds
from balsadb.kv.protocol.numbers import integer
from balsadb.kv.protocol.scores import parse_score, score_prefix
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH, LIST, SET, SORTED_SET, Collection
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.hashes import has_deadlines

_Finder: TypeAlias = Callable[[Keyspace, Collection, list[bytes]], list[bytes] | None]


def missing_pages(space: Keyspace, collection: Collection, argv: list[bytes]) -> list[bytes] | None:
    """Return the names of the next pages that a command needs and that are not in memory.

    None when its words don't say it.
    """
    found = _FINDERS.get(argv[0])
    if found is None or found[0] != collection.kind:
        return None
    return found[1](space, collection, argv)


def _items(
    step: int, removes: bool, space: Keyspace, collection: Collection, argv: list[bytes]
) -> list[bytes] | None:
    """For commands that name their items from the third word on, every `step` words."""
    if has_deadlines(collection):
        return None
    tree = Tree(space, collection)
    found: list[bytes] = []
    for key in argv[2::step]:
        leaf = tree.look_ahead(key)
        if isinstance(leaf, bytes):
            found.append(leaf)
        elif removes and leaf.count < len(argv):
            return None  # a leaf that becomes empty goes, and its neighbours may be looked at
    return found


def _ranked(
    first: int, step: int, space: Keyspace, collection: Collection, argv: list[bytes]
) -> list[bytes] | None:
    """For commands that name members of a sorted set; those with a `step` of 2 have a score before each."""
    members, ranks = Tree(space, collection, 0), Tree(space, collection, 1)
    found: list[bytes] = []
    for place in range(first, len(argv), step):
        member = argv[place]
        leaf = members.look_ahead(member)
        if isinstance(leaf, bytes):
            found.append(leaf)
            continue
        at = bisect_left(leaf.keys, member)
        scores = [leaf.values[at]] if at < leaf.count and leaf.keys[at] == member else []
        if step == 2:
            score = parse_score(argv[place - 1])
            if score is None:
                return None
            scores.append(score)
        for score in scores:
            leaf = ranks.look_ahead(score_prefix(score) + member)
            if isinstance(leaf, bytes):
                found.append(leaf)
            elif leaf.count < len(argv):
                return None
    return found


def _end(
    left: bool, pops: bool, space: Keyspace, collection: Collection, argv: list[bytes]
) -> list[bytes] | None:
    """For commands that push at an end of a list, or pop one element."""
    tree = Tree(space, collection)
    leaf, _ = tree.look_ahead_at(0 if left else len(tree) - 1)
    if isinstance(leaf, bytes):
        return [leaf]
    return None if pops and (len(argv) > 2 or leaf.count < 2) else []


def _range(
    which: int, words: int, space: Keyspace, collection: Collection, argv: list[bytes]
) -> list[bytes] | None:
    """For commands that read items by their positions, of which the last word is the last."""
    if len(argv) != words:
        return None
    first, last = integer(argv[2]), integer(argv[-1])
    if first is None or last is None:
        return None
    tree = Tree(space, collection, which)
    start, count = slice_bounds(first, last, len(tree))
    while count > 0:
        leaf, at = tree.look_ahead_at(start)
        if isinstance(leaf, bytes):
            return [leaf]
        start += leaf.count - at
        count -= leaf.count - at
    return []


_FINDERS: Final[dict[bytes, tuple[int, _Finder]]] = {
    **dict.fromkeys((b"HSET", b"HMSET", b"HSETNX"), (HASH, partial(_items, 2, False))),
    **dict.fromkeys((b"HINCRBY", b"HINCRBYFLOAT"), (HASH, partial(_items, 2, False))),
    **dict.fromkeys((b"HGET", b"HMGET", b"HEXISTS", b"HSTRLEN"), (HASH, partial(_items, 1, False))),
    b"HDEL": (HASH, partial(_items, 1, True)),
    **dict.fromkeys((b"SADD", b"SISMEMBER", b"SMISMEMBER"), (SET, partial(_items, 1, False))),
    b"SREM": (SET, partial(_items, 1, True)),
    **dict.fromkeys((b"ZSCORE", b"ZMSCORE"), (SORTED_SET, partial(_items, 1, False))),
    **dict.fromkeys((b"ZRANK", b"ZREVRANK", b"ZREM"), (SORTED_SET, partial(_ranked, 2, 1))),
    b"ZADD": (SORTED_SET, partial(_ranked, 3, 2)),
    b"ZRANGE": (SORTED_SET, partial(_range, 1, 4)),
    b"LRANGE": (LIST, partial(_range, 0, 4)),
    b"LINDEX": (LIST, partial(_range, 0, 3)),
    b"LPUSH": (LIST, partial(_end, True, False)),
    b"RPUSH": (LIST, partial(_end, False, False)),
    b"LPOP": (LIST, partial(_end, True, True)),
    b"RPOP": (LIST, partial(_end, False, True)),
}
_FINDERS.update({name.lower(): finder for name, finder in _FINDERS.items()})
