"""Commands for sorted sets, with access by score, by rank and in lexicographic order."""

from __future__ import annotations

import math
from functools import partial
from typing import Any, Final

from balsadb.kv.commands.arguments import slice_bounds, take_count, take_integer, take_score, take_timeout
from balsadb.kv.commands.collection_scans import ScanOptions, scan_tree, take_cursor
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.lists import take_mpop
from balsadb.kv.commands.notifications import notify_stored
from balsadb.kv.commands.options import each_option
from balsadb.kv.commands.prefetch import Items, Members, Positions
from balsadb.kv.commands.range_replies import array, check_range, range_reply
from balsadb.kv.commands.sampling import draw, take_drawing
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.kv.protocol.features import ROBUST
from balsadb.kv.protocol.reply import ErrorReply, NullArray, Pairs, Reply
from balsadb.kv.protocol.scores import SCORE_BYTES, parse_score
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import SORTED_SET, Collection
from balsadb.kv.types.btree import keys_of, show_keys
from balsadb.kv.types.long_lists import convert, derive, release, total_length
from balsadb.kv.types.sorted_sets import TREES, SortedSet, show_names, show_scored
from balsadb.util.doubles import shortest

_zset = Family("sorted-set")

_NX_AND_XX: Final = ErrorReply(b"ERR XX and NX options at the same time are not compatible")
_GT_LT_NX: Final = ErrorReply(b"ERR GT, LT, and/or NX options at the same time are not compatible")
_ONE_PAIR: Final = ErrorReply(b"ERR INCR option supports a single increment-element pair")
_NAN: Final = ErrorReply(b"ERR resulting score is not a number (NaN)")
_BAD_SCORES: Final = ErrorReply(b"ERR min or max is not a float")
_BAD_NAMES: Final = ErrorReply(b"ERR min or max not valid string range item")
_LIMIT_ALONE: Final = ErrorReply(
    b"ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
)
_SCORES_BYLEX: Final = ErrorReply(b"ERR syntax error, WITHSCORES not supported in combination with BYLEX")
_OPTIONS: Final = frozenset({b"NX", b"XX", b"GT", b"LT", b"CH", b"INCR"})
_REBUILT_AFTER: Final = 16_384
_REBUILT_MAX: Final = 262_144
_REBUILT_BYTES_MAX: Final = 32 * 1024 * 1024
"""A removal of at least `_REBUILT_AFTER` members that leaves few, at most `_REBUILT_MAX` of this total
length, drops all pages unread and inserts those again. Any other removal updates both trees."""
_OLDER_RANGE_OPTIONS: Final = {b"WITHSCORES": 0, b"LIMIT": 2}
_RANGE_OPTIONS: Final = {b"WITHSCORES": 0, b"LIMIT": 2, b"REV": 0, b"BYSCORE": 0, b"BYLEX": 0}


def find(space: Keyspace, key: bytes) -> SortedSet | None:
    """Return a key's sorted set for reading, or None."""
    collection = space.collection(key, SORTED_SET)
    return None if collection is None else SortedSet(space, collection)


def own(space: Keyspace, key: bytes) -> tuple[SortedSet, Collection]:
    """Return a key's sorted set for writing, creating it if needed."""
    collection = space.own(key, SORTED_SET, TREES)
    return SortedSet(space, collection), collection


def reply_scored(space: Keyspace, found: list[Any], with_scores: bool) -> Reply:
    """Format (member, score) pairs as a reply, with or without the scores. `found` is used up."""
    return Pairs(found) if with_scores else convert(space.meter, found, keys_of)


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
    space.spend(total_length(space.meter, argv))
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
    space.spend(total_length(space.meter, argv))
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


@_zset.command("ZCARD", 2, "1.2.0", "readonly fast", "1:RO", "key")
def zcard(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the number of members."""
    ranking = find(space, argv[1])
    return 0 if ranking is None else len(ranking)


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


# --------------------------------------------------------------------- ranges

_Bounds = tuple[int, int]
"""A range of ranks as start and length."""


def _score_bound(word: bytes) -> tuple[float, bool]:
    """Parse a score bound; return the score and whether it is inclusive."""
    exclusive = word[:1] == b"("
    return take_score((word[1:] if exclusive else word) or b"0", _BAD_SCORES), not exclusive


def score_bounds(ranking: SortedSet, low: bytes, high: bytes) -> _Bounds:
    """Return the first rank and the number of the members with scores between two bounds."""
    (least, with_least), (most, with_most) = _score_bound(low), _score_bound(high)
    start = ranking.below(least, not with_least)
    return start, max(0, ranking.below(most, with_most) - start)


def check_scores(low: bytes, high: bytes) -> None:
    """Raise unless both arguments are valid score bounds."""
    _score_bound(low)
    _score_bound(high)


def _name_place(ranking: SortedSet, word: bytes, high: bool) -> int:
    if word == b"-":
        return 0
    if word == b"+":
        return len(ranking)
    return ranking.members.rank(word[1:] + b"\0" if (word[:1] == b"[") == high else word[1:])


def check_names(*words: bytes) -> None:
    """Raise unless all arguments are valid lexicographic bounds."""
    if any(word not in (b"-", b"+") and word[:1] not in (b"[", b"(") for word in words):
        raise CommandFailed(_BAD_NAMES)


def name_bounds(ranking: SortedSet, low: bytes, high: bytes) -> _Bounds:
    """Return the first position, in lexicographic order, and the number of the members between two bounds."""
    start = _name_place(ranking, low, False)
    return start, max(0, _name_place(ranking, high, True) - start)


class _Range:
    """A parsed query of ZRANGE or of one of its older forms, such as ZRANGEBYSCORE."""

    __slots__ = ("backwards", "by", "count", "offset", "start", "stop", "with_scores")

    def __init__(
        self, start: bytes, stop: bytes, words: list[bytes], by: bytes = b"", backwards: bool = False
    ) -> None:
        """Parse a query. `by` and `backwards` are given if the command's name fixes them (ZREVRANGE)."""
        fixed = by != b""
        self.by, self.backwards = by, backwards
        self.offset, self.count = 0, -1
        self.with_scores = limited = False
        for option, values in each_option(words, _OLDER_RANGE_OPTIONS if fixed else _RANGE_OPTIONS):
            if option == b"WITHSCORES":
                self.with_scores = True
            elif option == b"LIMIT":
                self.offset, self.count = take_integer(values[0]), take_integer(values[1])
                limited = True
            elif option == b"REV":
                self.backwards = True
            else:
                self.by = option
        self.by = b"" if self.by == b"RANK" else self.by
        if limited and not self.by:
            raise CommandFailed(_LIMIT_ALONE)
        if self.with_scores and self.by == b"BYLEX":
            raise CommandFailed(_SCORES_BYLEX if not fixed else SYNTAX_ERROR)
        if self.backwards and self.by:
            start, stop = stop, start
        self.start, self.stop = start, stop
        if self.by == b"BYSCORE":
            check_scores(start, stop)
        elif self.by == b"BYLEX":
            check_names(start, stop)
        else:
            take_integer(start)
            take_integer(stop)

    def find(self, ranking: SortedSet, command: bytes) -> list[tuple[bytes, float]]:
        """Return the members in the range, in the requested order, with their scores."""
        start, count = self._bounds(ranking, command)
        by_name = self.by == b"BYLEX"
        found = ranking.members.item_range(start, count) if by_name else ranking.by_rank(start, count)
        if self.backwards:
            found.reverse()
        return found

    def reply(self, ranking: SortedSet, command: bytes) -> Reply:
        """Run the query and return its reply."""
        start, count = self._bounds(ranking, command)
        if self.by == b"BYLEX":
            return range_reply(ranking.members, start, count, show_keys, array, self.backwards)
        if self.with_scores:
            return range_reply(ranking.ranks, start, count, show_scored, Pairs, self.backwards)
        return range_reply(ranking.ranks, start, count, show_names, array, self.backwards)

    def _bounds(self, ranking: SortedSet, command: bytes) -> _Bounds:
        if self.by == b"BYSCORE":
            start, count = score_bounds(ranking, self.start, self.stop)
        elif self.by == b"BYLEX":
            start, count = name_bounds(ranking, self.start, self.stop)
        else:
            size = len(ranking)
            start, count = slice_bounds(take_integer(self.start), take_integer(self.stop), size)
            start = size - start - count if self.backwards else start
        if self.offset < 0 or self.offset >= count:
            return 0, 0
        left = count - self.offset if self.count < 0 else min(self.count, count - self.offset)
        start = start + count - self.offset - left if self.backwards else start + self.offset
        check_range(ranking.members.space, left, command, b"LIMIT or smaller ranges")
        return start, left


@_zset.command(
    "ZRANGE",
    -4,
    "1.2.0",
    "readonly",
    "1:RO access",
    "key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
    prefetch=Positions(SORTED_SET, 4, tree=1),
)
def zrange(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the members in a rank, score or lexicographic range."""
    asked = _Range(argv[2], argv[3], argv[4:])
    ranking = find(space, argv[1])
    return reply_scored(space, [], asked.with_scores) if ranking is None else asked.reply(ranking, b"ZRANGE")


def _older_range(by: bytes, backwards: bool, space: Keyspace, argv: list[bytes]) -> Reply:
    asked = _Range(argv[2], argv[3], argv[4:], by, backwards)
    ranking = find(space, argv[1])
    return (
        reply_scored(space, [], asked.with_scores)
        if ranking is None
        else asked.reply(ranking, argv[0].upper())
    )


for _name, _by, _backwards, _since, _syntax in (
    ("ZREVRANGE", b"RANK", True, "1.2.0", "key start stop [WITHSCORES]"),
    ("ZRANGEBYSCORE", b"BYSCORE", False, "1.0.5", "key min max [WITHSCORES] [LIMIT offset count]"),
    ("ZREVRANGEBYSCORE", b"BYSCORE", True, "2.2.0", "key max min [WITHSCORES] [LIMIT offset count]"),
    ("ZRANGEBYLEX", b"BYLEX", False, "2.8.9", "key min max [LIMIT offset count]"),
    ("ZREVRANGEBYLEX", b"BYLEX", True, "2.8.9", "key max min [LIMIT offset count]"),
):
    _what = {b"RANK": "rank", b"BYSCORE": "score", b"BYLEX": "lexicographic"}[_by]
    _zset.command(
        _name,
        -4,
        _since,
        "readonly",
        "1:RO access",
        _syntax,
        f"Return the members in a {_what} range{', in descending order' if _backwards else ''}",
        handler=partial(_older_range, _by, _backwards),
    )


@_zset.command(
    "ZRANGESTORE",
    -5,
    "6.2.0",
    "write denyoom",
    "1:OW update; 2:RO access",
    "dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]",
)
def zrangestore(space: Keyspace, argv: list[bytes]) -> Reply:
    """Store the members in a rank, score or lexicographic range, and return their number."""
    asked = _Range(argv[3], argv[4], argv[5:])
    if asked.with_scores:
        return SYNTAX_ERROR
    ranking = find(space, argv[2])
    return store(
        space, argv[1], [] if ranking is None else asked.find(ranking, b"ZRANGESTORE"), b"zrangestore"
    )


def store(space: Keyspace, key: bytes, members: list[tuple[bytes, float]], event: bytes) -> int:
    """Replace a key with a sorted set, or delete it if that is empty; return its size. Uses `members` up."""
    count = len(members)
    space.spend(len(key) + total_length(space.meter, members, 0) + SCORE_BYTES * count)
    existed = space.drop(key)
    if members:
        own(space, key)[0].fill(members)
    notify_stored(space, events.SORTED_SET, event, key, existed, count)
    return count


@_zset.command("ZCOUNT", 4, "2.0.0", "readonly fast", "1:RO access", "key min max")
def zcount(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the number of members in a score range."""
    check_scores(argv[2], argv[3])
    ranking = find(space, argv[1])
    return 0 if ranking is None else score_bounds(ranking, argv[2], argv[3])[1]


@_zset.command("ZLEXCOUNT", 4, "2.8.9", "readonly fast", "1:RO access", "key min max")
def zlexcount(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return the number of members in a lexicographic range."""
    check_names(argv[2], argv[3])
    ranking = find(space, argv[1])
    return 0 if ranking is None else name_bounds(ranking, argv[2], argv[3])[1]


def _remove(space: Keyspace, argv: list[bytes], start: int, count: int) -> int:
    space.check_removal(count, argv[0].upper(), b"smaller steps")
    if count and space.level >= ROBUST:
        _remove_range(space, argv, start, count, by_name=False)
    elif count:
        space.spend(total_length(space.meter, argv))
        _cut_out(space, argv[1], start, count, argv[0].lower())
    return count


def _remove_range(space: Keyspace, argv: list[bytes], start: int, count: int, by_name: bool) -> None:
    """Remove any number of members without holding them in memory; all of them in constant time."""
    space.spend(total_length(space.meter, argv))
    key = argv[1]
    seen = find(space, key)
    assert seen is not None
    left = len(seen) - count
    rebuilds = count >= _REBUILT_AFTER and 0 < left <= min(_REBUILT_MAX, count // 4)
    if not left:
        space.drop(key)
    elif rebuilds and (kept := seen.outside(start, count, by_name, _REBUILT_BYTES_MAX)):
        SortedSet(space, space.renew(key, SORTED_SET, TREES)).fill(kept)
    else:
        own(space, key)[0].remove_range(start, count, by_name)
    space.notify(events.SORTED_SET, argv[0].lower(), key)
    if not left:
        space.notify(events.GENERIC, b"del", key)


def _cut_out(space: Keyspace, key: bytes, start: int, count: int, event: bytes) -> list[tuple[bytes, float]]:
    """Remove a range of ranks and return its members. A negative `start` counts from the end."""
    seen = find(space, key)
    assert seen is not None
    start = max(0, len(seen) + start) if start < 0 else start
    # Reading may exceed the reply limit and raise, so it comes before any change.
    found = seen.by_rank(start, count)
    ranking, collection = own(space, key)
    ranking.cut_out(start, found)
    space.notify(events.SORTED_SET, event, key)
    space.settle(key, collection)
    return found


@_zset.command("ZREMRANGEBYRANK", 4, "2.0.0", "write", "1:RW delete", "key start stop")
def zremrangebyrank(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove the members in a rank range, and return their number."""
    start, stop = take_integer(argv[2]), take_integer(argv[3])
    ranking = find(space, argv[1])
    return 0 if ranking is None else _remove(space, argv, *slice_bounds(start, stop, len(ranking)))


@_zset.command("ZREMRANGEBYSCORE", 4, "1.2.0", "write", "1:RW delete", "key min max")
def zremrangebyscore(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove the members in a score range, and return their number."""
    check_scores(argv[2], argv[3])
    ranking = find(space, argv[1])
    return 0 if ranking is None else _remove(space, argv, *score_bounds(ranking, argv[2], argv[3]))


@_zset.command("ZREMRANGEBYLEX", 4, "2.8.9", "write", "1:RW delete", "key min max")
def zremrangebylex(space: Keyspace, argv: list[bytes]) -> Reply:
    """Remove the members in a lexicographic range, and return their number."""
    check_names(argv[2], argv[3])
    ranking = find(space, argv[1])
    if ranking is None:
        return 0
    start, count = name_bounds(ranking, argv[2], argv[3])
    space.check_removal(count, b"ZREMRANGEBYLEX", b"smaller steps")
    if count and space.level >= ROBUST:
        _remove_range(space, argv, start, count, by_name=True)
    elif count:
        space.spend(total_length(space.meter, argv))
        members = ranking.members.key_range(start, count)
        ranking, collection = own(space, argv[1])
        for member in members:
            ranking.pop(member)
        space.notify(events.SORTED_SET, b"zremrangebylex", argv[1])
        space.settle(argv[1], collection)
    return count


# ------------------------------------------------------- popping and sampling


def pop(space: Keyspace, key: bytes, count: int, lowest: bool) -> list[Any]:
    """Pop up to `count` of the lowest or highest members of an existing sorted set."""
    space.spend(len(key))
    found = _cut_out(space, key, 0 if lowest else -count, count, b"zpopmin" if lowest else b"zpopmax")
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
    "key cursor [MATCH pattern] [COUNT count]",
    tips="nondeterministic_output",
    unlogged=True,
)
def zscan(space: Keyspace, argv: list[bytes]) -> Reply:
    """Return some members with their scores, and a cursor for the next ones."""
    cursor, options = take_cursor(argv[2]), ScanOptions(argv[3:])
    then, items = scan_tree(space, space.collection(argv[1], SORTED_SET), cursor, options)
    words = derive(space.meter, items, _words)
    release(space.meter, items)
    return [then, words]


def _words(pairs: list[tuple[bytes, float]]) -> list[bytes]:
    return [word for member, score in pairs for word in (member, shortest(score))]


COMMANDS: Final = _zset.commands
