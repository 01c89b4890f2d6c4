"""Commands that read, count, store or remove a range of a sorted set: by rank, by score or by name."""

from __future__ import annotations

from functools import partial
from typing import Final

from balsadb.kv.commands.arguments import slice_bounds, take_integer, take_score
from balsadb.kv.commands.define import Family
from balsadb.kv.commands.needs import Positions
from balsadb.kv.commands.options import each_option
from balsadb.kv.commands.range_replies import array, check_range, range_reply
from balsadb.kv.commands.sorted_sets.members import cut_out, find, own, reply_scored, store
from balsadb.kv.protocol import event_classes as events
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.scattered_changes import change_elements
from balsadb.kv.store.pages import SORTED_SET
from balsadb.kv.types.btree import show_keys
from balsadb.kv.types.long_lists import total_length
from balsadb.kv.types.sorted_sets import TREES, SortedSet, show_names, show_scored
from balsadb.protocol.errors import SYNTAX_ERROR, CommandFailed
from balsadb.protocol.reply import ErrorReply, Pairs, Reply

_zset = Family("sorted-set")

_BAD_SCORES: Final = ErrorReply(b"ERR min or max is not a float")
_BAD_NAMES: Final = ErrorReply(b"ERR min or max not valid string range item")
_LIMIT_ALONE: Final = ErrorReply(
    b"ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
)
_SCORES_BYLEX: Final = ErrorReply(b"ERR syntax error, WITHSCORES not supported in combination with BYLEX")
_REBUILT_AFTER: Final = 16_384
_REBUILT_MAX: Final = 262_144
_REBUILT_BYTES_MAX: Final = 32 * 1024 * 1024
"""Removing at least `_REBUILT_AFTER` members, and most of a sorted set, rebuilds the set from the remaining
members if they number at most `_REBUILT_MAX` and take at most this many bytes. The old pages are dropped,
most of them unread."""
_OLDER_RANGE_OPTIONS: Final = {b"WITHSCORES": 0, b"LIMIT": 2}
_RANGE_OPTIONS: Final = {b"WITHSCORES": 0, b"LIMIT": 2, b"REV": 0, b"BYSCORE": 0, b"BYLEX": 0}

_Bounds = tuple[int, int]
"""A range of ranks as start and length."""


def _score_bound(word: bytes) -> tuple[float, bool]:
    """Parse a score bound; return the score and whether it is inclusive."""
    exclusive = word[:1] == b"("
    return take_score((word[1:] if exclusive else word) or b"0", _BAD_SCORES), not exclusive


def score_bounds(ranking: SortedSet, low: bytes, high: bytes) -> _Bounds:
    """Return (first rank, count) of the members whose scores lie between two bounds."""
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
    """Return (first index in lexicographic order, count) of the members between two lexicographic bounds."""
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
    if count and space.features.bulk_changes:
        _remove_range(space, argv, start, count, by_name=False)
    elif count:
        space.spend(total_length(space.meter, argv))
        cut_out(space, argv[1], start, count, argv[0].lower())
    return count


def _remove_range(space: Keyspace, argv: list[bytes], start: int, count: int, by_name: bool) -> None:
    """Remove a range of members without loading it all into memory. Emptying the set takes constant time."""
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
        change_elements(
            space, key, count, lambda inner: own(inner, key)[0].remove_range(start, count, by_name)
        )
    space.notify(events.SORTED_SET, argv[0].lower(), key)
    if not left:
        space.notify(events.GENERIC, b"del", key)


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
    if count and space.features.bulk_changes:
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


COMMANDS: Final = _zset.commands
