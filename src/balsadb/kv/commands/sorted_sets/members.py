"""Commands for the members of sorted sets, and what the other sorted set commands share."""

from __future__ import annotations

import math
from functools import partial
from typing import Any, Final

from balsadb.kv.commands.arguments import take_score
from balsadb.kv.commands.collection_scans import ScanOptions, scan_tree, take_cursor
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.needs import Items, Members, Summary
from balsadb.kv.commands.notifications import notify_stored
from balsadb.kv.commands.sampling import draw, take_drawing
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.protocol.scores import SCORE_BYTES, parse_score
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.scattered_changes import change_elements
from balsadb.kv.state.shallow_reads import count_items
from balsadb.kv.store.pages import SORTED_SET, Collection
from balsadb.kv.types.btree import keys_of
from balsadb.kv.types.long_lists import convert, derive, release, total_length
from balsadb.kv.types.sorted_sets import TREES, SortedSet
from balsadb.protocol.errors import OVER_BUDGET, SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import ErrorReply, NullArray, Pairs, Reply
from balsadb.util.doubles import shortest

_zset = Family("sorted-set")

_MEMBER_BYTES: Final = 32
"""What a new member needs of the write budget, besides its name and score."""

_NX_AND_XX: Final = ErrorReply(b"ERR XX and NX options at the same time are not compatible")
_GT_LT_NX: Final = ErrorReply(b"ERR GT, LT, and/or NX options at the same time are not compatible")
_ONE_PAIR: Final = ErrorReply(b"ERR INCR option supports a single increment-element pair")
_NAN: Final = ErrorReply(b"ERR resulting score is not a number (NaN)")
_OPTIONS: Final = frozenset({b"NX", b"XX", b"GT", b"LT", b"CH", b"INCR"})


def find(space: Keyspace, key: bytes) -> SortedSet | None:
    """Return a key's sorted set for reading, or None."""
    collection = space.collection(key, SORTED_SET)
    return None if collection is None else SortedSet(space, collection)


def own(space: Keyspace, key: bytes) -> tuple[SortedSet, Collection]:
    """Return a key's sorted set for writing, creating it if needed."""
    collection = space.own(key, SORTED_SET, TREES)
    return SortedSet(space, collection), collection


def reply_scored(space: Keyspace, found: list[Any], with_scores: bool) -> Reply:
    """Format (member, score) pairs as a reply, with or without the scores. May empty `found`."""
    return Pairs(found) if with_scores else convert(space.meter, found, keys_of)


def _spend(space: Keyspace, size: int, count: int) -> None:
    """Charge the bytes of `count` members. Both trees hold them, so twice as much must fit the budget."""
    if space.spent + 2 * size + _MEMBER_BYTES * count > space.spent_max and space.features.bounded_memory:
        raise CommandFailed(OVER_BUDGET)
    space.spend(size)


def store(space: Keyspace, key: bytes, members: list[tuple[bytes, float]], event: bytes) -> int:
    """Store `members` as a sorted set, or delete the key if there are none; return their number.

    May empty `members`.
    """
    count = len(members)
    _spend(space, len(key) + total_length(space.meter, members, 0) + SCORE_BYTES * count, count)
    existed = space.drop(key)
    if members:
        own(space, key)[0].fill(members)
    notify_stored(space, events.SORTED_SET, event, key, existed, count)
    return count


def cut_out(space: Keyspace, key: bytes, start: int, count: int, event: bytes) -> list[tuple[bytes, float]]:
    """Remove a range of ranks and return its members. A negative `start` counts from the end."""
    seen = find(space, key)
    assert seen is not None
    start = max(0, len(seen) + start) if start < 0 else start
    # Read the members before removing any, because the read raises if they exceed the reply limit.
    found = seen.by_rank(start, count)

    def change(inner: Keyspace) -> None:
        ranking, collection = own(inner, key)
        ranking.cut_out(start, found)
        inner.notify(events.SORTED_SET, event, key)
        inner.settle(key, collection)

    change_elements(space, key, len(found), change)
    return found


# -------------------------------------------------------------------- members


@_zset.command(
    "ZADD",
    -4,
    "1.2.0",
    "write denyoom fast",
    "1:RW update",
    "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]",
    prefetch=Members(scored=True),
)
def zadd(space: Keyspace, argv: list[bytes]) -> Reply:
    """Set the scores of members, and return how many members are new."""
    if len(argv) == 4 and (score := parse_score(argv[2])) is not None:
        return _set_scores(space, argv, [(score, argv[3])])
    options: set[bytes] = set()
    at = 2
    while at < len(argv) and argv[at].upper() in _OPTIONS:
        options.add(argv[at].upper())
        space.meter.add(1)
        at += 1
    return _add(space, argv, at, options)


def _take_pairs(words: list[bytes]) -> list[tuple[float, bytes]]:
    return [(take_score(words[place]), words[place + 1]) for place in range(0, len(words), 2)]


def _set_scores(space: Keyspace, argv: list[bytes], pairs: list[tuple[float, bytes]]) -> int:
    """Run a ZADD that has no options."""
    new = space.collection(argv[1], SORTED_SET) is None  # raises WRONGTYPE before the write budget is charged
    _spend(space, total_length(space.meter, argv), len(argv) // 2)
    ranking, _ = own(space, argv[1])
    added, changed = 0, False
    for score, member in pairs:
        old = ranking.put(member, score)
        added += old is None
        changed = changed or old is None or old != score
    release(space.meter, pairs)
    if changed:
        space.notify(events.SORTED_SET, b"zadd", argv[1], new)
    return added


def _add(space: Keyspace, argv: list[bytes], at: int, options: set[bytes]) -> Reply:
    words = argv[at:]
    if not words or len(words) % 2:
        return SYNTAX_ERROR
    if not options:
        return _set_scores(space, argv, derive(space.meter, words, _take_pairs))
    if {b"NX", b"XX"} <= options:
        return _NX_AND_XX
    if len(options & {b"GT", b"LT", b"NX"}) > 1:
        return _GT_LT_NX
    if b"INCR" in options and len(words) > 2:
        return _ONE_PAIR
    pairs: list[tuple[float, bytes]] = derive(space.meter, words, _take_pairs)
    former = find(space, argv[1])
    if former is None and b"XX" in options:
        return None if b"INCR" in options else 0
    if b"INCR" in options:
        score = 0.0 if former is None else former.score(pairs[0][1]) or 0.0
        if math.isnan(score + pairs[0][0]):
            return _NAN
    _spend(space, total_length(space.meter, argv), len(argv) // 2)
    ranking, _ = own(space, argv[1])
    added = changed = 0
    reply: float | None = None
    for score, member in pairs:
        old = ranking.score(member)
        if b"INCR" in options and old is not None:
            score += old
        if (
            (b"NX" in options and old is not None)
            or (b"XX" in options and old is None)
            or (b"GT" in options and old is not None and score <= old)
            or (b"LT" in options and old is not None and score >= old)
        ):
            continue
        reply = score
        if old is None or old != score:
            ranking.put(member, score)
            added += old is None
            changed += old is not None
    release(space.meter, pairs)
    if added or changed:
        space.notify(events.SORTED_SET, b"zincr" if b"INCR" in options else b"zadd", argv[1], former is None)
    if b"INCR" in options:
        return reply
    return added + changed if b"CH" in options else added


@_zset.command("ZINCRBY", 4, "1.2.0", "write denyoom fast", "1:RW access update", "key increment member")
def zincrby(space: Keyspace, argv: list[bytes]) -> Reply:
    """Increment the score of a member by a number and return the result; a missing member counts as 0."""
    return _add(space, argv, 2, {b"INCR"})


@_zset.command(
    "ZREM", -3, "1.2.0", "write fast", "1:RW delete", "key member [member ...]", prefetch=Members()
)
def zrem(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove members and return how many of them were present."""
    if find(space, argv[1]) is None:
        return 0
    space.spend(total_length(space.meter, argv))
    ranking, collection = own(space, argv[1])
    gone = sum([ranking.pop(member) is not None for member in argv[2:]])
    if gone:
        space.notify(events.SORTED_SET, b"zrem", argv[1])
    space.settle(argv[1], collection)
    return gone


@_zset.command("ZSCORE", 3, "1.2.0", "readonly fast", "1:RO access", "key member", prefetch=Items(SORTED_SET))
def zscore(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the score of a member, or nil."""
    ranking = find(space, argv[1])
    return None if ranking is None else ranking.score(argv[2])


@_zset.command(
    "ZMSCORE",
    -3,
    "6.2.0",
    "readonly fast",
    "1:RO access",
    "key member [member ...]",
    prefetch=Items(SORTED_SET),
)
def zmscore(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the scores of several members, nil for each one absent."""
    ranking = find(space, argv[1])
    return [None if ranking is None else ranking.score(member) for member in argv[2:]]


@_zset.command("ZCARD", 2, "1.2.0", "readonly fast", "1:RO", "key", prefetch=Summary())
def zcard(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the number of members."""
    return count_items(space, argv[1], SORTED_SET)


def _rank(backwards: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    if len(argv) > 4 or (len(argv) == 4 and argv[3].upper() != b"WITHSCORE"):
        return SYNTAX_ERROR
    ranking = find(space, argv[1])
    rank = None if ranking is None else ranking.rank(argv[2])
    if ranking is None or rank is None:
        return None if len(argv) == 3 else NullArray()
    rank = len(ranking) - 1 - rank if backwards else rank
    return rank if len(argv) == 3 else [rank, ranking.score(argv[2])]


for _name, _backwards, _from in (("ZRANK", False, "lowest"), ("ZREVRANK", True, "highest")):
    _zset.command(
        _name,
        -3,
        "2.0.0",
        "readonly fast",
        "1:RO access",
        "key member [WITHSCORE]",
        f"Return a member's rank, counted from the {_from} score; nil if the member does not exist",
        handler=partial(_rank, _backwards),
        prefetch=Members(),
    )


# ------------------------------------------------------ sampling and scanning


@_zset.command(
    "ZRANDMEMBER",
    -2,
    "6.2.0",
    "readonly",
    "1:RO access",
    "key [count [WITHSCORES]]",
    tips="nondeterministic_output",
)
def zrandmember(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return one or more random members; a negative count allows repeats."""
    count, with_scores = take_drawing(argv, b"WITHSCORES")
    ranking = find(space, argv[1])
    found: list[tuple[bytes, float]] = []
    if ranking is not None:
        found = draw(space, ranking.members.at, len(ranking), count)
    if count is None:
        return found[0][0] if found else None
    return reply_scored(space, found, with_scores)


@_zset.command(
    "ZSCAN",
    -3,
    "2.8.0",
    "readonly",
    "1:RO access",
    "key cursor [MATCH pattern] [COUNT count] [NOSCORES]",
    tips="nondeterministic_output",
    unlogged=True,
)
def zscan(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return some members with their scores, and a cursor for the next ones."""
    cursor, options = take_cursor(argv[2]), ScanOptions(argv[3:], b"NOSCORES")
    then, items = scan_tree(space, space.collection(argv[1], SORTED_SET), cursor, options)
    words = derive(space.meter, items, keys_of if options.no_values else _words)
    release(space.meter, items)
    return [then, words]


def _words(pairs: list[tuple[bytes, float]]) -> list[bytes]:
    return [word for member, score in pairs for word in (member, shortest(score))]


COMMANDS: Final = _zset.commands
