"""Sorted set commands.

As in Redis, ranges are by rank, by score (`(1` excludes 1) or lexicographic (`[a`, `(a`, `-`, `+`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Generic

from balsadb.client.commands.conversions import (
    Value,
    Values,
    number,
    options,
    several,
    together,
)
from balsadb.client.commands.methods import Method, Scan
from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask
from balsadb.errors import UsageError

type Cast = Callable[[Any], Any]
"""A function that converts a score from its string form."""
type Keys = Sequence[Word] | Mapping[Any, float]
"""Keys of sorted sets, or a mapping from key to weight."""


def _scored(reply: Any, cast: Cast = float) -> Any:
    """Turn a flat list of members and scores into `(member, score)` pairs."""
    return [(member, cast(score)) for member, score in zip(reply[::2], reply[1::2], strict=True)]


def _range(withscores: bool, cast: Cast) -> Callable[[Any], Any]:
    return partial(_scored, cast=cast) if withscores else as_it_is


def _ranked(withscore: bool, cast: Cast) -> Callable[[Any], Any]:
    return lambda reply: [reply[0], cast(reply[1])] if reply and withscore else reply


def _limit(start: int | None, num: int | None) -> list[object]:
    together("the beginning and the number of what is wanted", start, num)
    return [] if start is None else [b"LIMIT", start, num]


def _end(min: bool, max: bool) -> bytes:
    if min == max:
        raise UsageError("choose one of min and max")
    return b"MIN" if min else b"MAX"


def _combined(keys: Keys, aggregate: str | None) -> list[object]:
    """Encode the keys, WEIGHTS and AGGREGATE arguments of ZUNION and ZINTER."""
    weights = [b"WEIGHTS", *keys.values()] if isinstance(keys, Mapping) else []
    return [len(keys), *keys, *weights, *options(AGGREGATE=aggregate)]


def _popped(reply: Any) -> Any:
    return (reply[0], reply[1], float(reply[2])) if reply else None


def _scan(
    name: Word, match: Word | None, count: int | None, cast: Cast, cursor: int
) -> Operation[tuple[int, Iterable[Any]]]:
    words = options(MATCH=match, COUNT=count)
    return ask(lambda reply: (int(reply[0]), _scored(reply[1], cast)), b"ZSCAN", name, cursor, *words)


class SortedSets(Generic[Text]):
    """Methods for sorted sets."""

    @Method
    def zadd(
        self,
        name: Word,
        mapping: Mapping[Any, Value],
        nx: bool = False,
        xx: bool = False,
        ch: bool = False,
        incr: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Operation[Any]:
        """Add or update members from `{member: score}`, and return the number added.

        With `ch`, the number also includes members whose score changed. With `incr`, add to the score of a
        single member and return the new score.
        """
        if not mapping:
            raise UsageError("zadd: there is nothing to add")
        words = [word for member, score in mapping.items() for word in (score, member)]
        given = options(NX=nx, XX=xx, CH=ch, INCR=incr, GT=gt, LT=lt)
        return ask(number if incr else as_it_is, b"ZADD", name, *given, *words)

    @Method
    def zincrby(self, name: Word, amount: float, value: Value) -> Operation[float]:
        """Add `amount` to the score of member `value`, and return the new score."""
        return ask(float, b"ZINCRBY", name, amount, value)

    @Method
    def zrem(self, name: Word, *values: Value) -> Operation[int]:
        """Remove the members `values`, and return the number removed."""
        return ask(as_it_is, b"ZREM", name, *values)

    @Method
    def zscore(self, name: Word, value: Value) -> Operation[float | None]:
        """Return the score of a member, or None if it is not in the set."""
        return ask(number, b"ZSCORE", name, value)

    @Method
    def zmscore(self, key: Word, members: Sequence[Word]) -> Operation[list[float | None]]:
        """Return the scores of several members."""
        return ask(lambda reply: [number(score) for score in reply], b"ZMSCORE", key, *members)

    @Method
    def zcard(self, name: Word) -> Operation[int]:
        """Return the number of members of sorted set `name`."""
        return ask(as_it_is, b"ZCARD", name)

    @Method
    def zcount(self, name: Word, min: Value, max: Value) -> Operation[int]:
        """Return the number of members with a score between `min` and `max`."""
        return ask(as_it_is, b"ZCOUNT", name, min, max)

    @Method
    def zlexcount(self, name: Word, min: Word, max: Word) -> Operation[int]:
        """Return the number of members in the lexicographic range from `min` to `max`."""
        return ask(as_it_is, b"ZLEXCOUNT", name, min, max)

    @Method
    def zrank(
        self, name: Word, value: Value, withscore: bool = False, score_cast_func: Cast = float
    ) -> Operation[Any]:
        """Return the 0-based rank of `value` by ascending score, or None if it is not a member.

        With `withscore`, the result also includes the score.
        """
        read = _ranked(withscore, score_cast_func)
        return ask(read, b"ZRANK", name, value, *options(WITHSCORE=withscore))

    @Method
    def zrevrank(
        self, name: Word, value: Value, withscore: bool = False, score_cast_func: Cast = float
    ) -> Operation[Any]:
        """Like `zrank`, by descending score."""
        read = _ranked(withscore, score_cast_func)
        return ask(read, b"ZREVRANK", name, value, *options(WITHSCORE=withscore))

    @Method
    def zrange(
        self,
        name: Word,
        start: Value,
        end: Value,
        desc: bool = False,
        withscores: bool = False,
        score_cast_func: Cast = float,
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Operation[list[Any]]:
        """Return the members from `start` to `end`: by rank, unless `byscore` or `bylex` is set.

        With `withscores`, the result is a list of `(member, score)` pairs.
        """
        words = [*options(BYSCORE=byscore, BYLEX=bylex, REV=desc), *_limit(offset, num)]
        read = _range(withscores, score_cast_func)
        return ask(read, b"ZRANGE", name, start, end, *words, *options(WITHSCORES=withscores))

    @Method
    def zrevrange(
        self, name: Word, start: int, end: int, withscores: bool = False, score_cast_func: Cast = float
    ) -> Operation[list[Any]]:
        """Return the members from rank `start` to `end`, by descending score."""
        read = _range(withscores, score_cast_func)
        return ask(read, b"ZREVRANGE", name, start, end, *options(WITHSCORES=withscores))

    @Method
    def zrangebyscore(
        self,
        name: Word,
        min: Value,
        max: Value,
        start: int | None = None,
        num: int | None = None,
        withscores: bool = False,
        score_cast_func: Cast = float,
    ) -> Operation[list[Any]]:
        """Return the members with a score between `min` and `max`."""
        words = [*_limit(start, num), *options(WITHSCORES=withscores)]
        return ask(_range(withscores, score_cast_func), b"ZRANGEBYSCORE", name, min, max, *words)

    @Method
    def zrevrangebyscore(
        self,
        name: Word,
        max: Value,
        min: Value,
        start: int | None = None,
        num: int | None = None,
        withscores: bool = False,
        score_cast_func: Cast = float,
    ) -> Operation[list[Any]]:
        """Return the members with a score between `max` and `min`, highest first."""
        words = [*_limit(start, num), *options(WITHSCORES=withscores)]
        return ask(_range(withscores, score_cast_func), b"ZREVRANGEBYSCORE", name, max, min, *words)

    @Method
    def zrangebylex(
        self, name: Word, min: Word, max: Word, start: int | None = None, num: int | None = None
    ) -> Operation[list[Text]]:
        """Return the members in the lexicographic range from `min` to `max`."""
        return ask(as_it_is, b"ZRANGEBYLEX", name, min, max, *_limit(start, num))

    @Method
    def zrevrangebylex(
        self, name: Word, max: Word, min: Word, start: int | None = None, num: int | None = None
    ) -> Operation[list[Text]]:
        """Return the members in the lexicographic range from `max` down to `min`."""
        return ask(as_it_is, b"ZREVRANGEBYLEX", name, max, min, *_limit(start, num))

    @Method
    def zrangestore(
        self,
        dest: Word,
        name: Word,
        start: Value,
        end: Value,
        byscore: bool = False,
        bylex: bool = False,
        desc: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Operation[int]:
        """Store the result of `zrange` in `dest`, and return its size."""
        words = [*options(BYSCORE=byscore, BYLEX=bylex, REV=desc), *_limit(offset, num)]
        return ask(as_it_is, b"ZRANGESTORE", dest, name, start, end, *words)

    @Method
    def zremrangebyrank(self, name: Word, min: int, max: int) -> Operation[int]:
        """Remove the members from rank `min` to `max`, and return the number removed."""
        return ask(as_it_is, b"ZREMRANGEBYRANK", name, min, max)

    @Method
    def zremrangebyscore(self, name: Word, min: Value, max: Value) -> Operation[int]:
        """Remove the members with a score between `min` and `max`, and return the number removed."""
        return ask(as_it_is, b"ZREMRANGEBYSCORE", name, min, max)

    @Method
    def zremrangebylex(self, name: Word, min: Word, max: Word) -> Operation[int]:
        """Remove the members in the lexicographic range `min` to `max`, and return the number removed."""
        return ask(as_it_is, b"ZREMRANGEBYLEX", name, min, max)

    @Method
    def zpopmin(self, name: Word, count: int | None = None) -> Operation[list[tuple[Text, float]]]:
        """Remove and return up to `count` members with the lowest scores, as `(member, score)` pairs."""
        return ask(_scored, b"ZPOPMIN", name, *([] if count is None else [count]))

    @Method
    def zpopmax(self, name: Word, count: int | None = None) -> Operation[list[tuple[Text, float]]]:
        """Remove and return up to `count` members with the highest scores, as `(member, score)` pairs."""
        return ask(_scored, b"ZPOPMAX", name, *([] if count is None else [count]))

    @Method
    def zmpop(
        self,
        num_keys: int,
        keys: Sequence[Word],
        min: bool = False,
        max: bool = False,
        count: int | None = 1,
    ) -> Operation[list[Any] | None]:
        """Pop up to `count` members from the first non-empty sorted set. Return `[key, members]`, or None."""
        return ask(as_it_is, b"ZMPOP", num_keys, *keys, _end(min, max), *options(COUNT=count))

    @Method
    def bzpopmin(self, keys: Values, timeout: float | None = 0) -> Operation[tuple[Text, Text, float] | None]:
        """Pop the lowest-scored member of the first non-empty sorted set, as `(key, member, score)`.

        Blocks for up to `timeout` seconds, or forever if it is 0. Returns None on timeout.
        """
        return ask(_popped, b"BZPOPMIN", *several(keys), timeout or 0)

    @Method
    def bzpopmax(self, keys: Values, timeout: float | None = 0) -> Operation[tuple[Text, Text, float] | None]:
        """Like `bzpopmin`, but pop the highest-scored member."""
        return ask(_popped, b"BZPOPMAX", *several(keys), timeout or 0)

    @Method
    def bzmpop(
        self,
        timeout: float,
        numkeys: int,
        keys: Sequence[Word],
        min: bool = False,
        max: bool = False,
        count: int | None = 1,
    ) -> Operation[list[Any] | None]:
        """Like `zmpop`, but block for up to `timeout` seconds (0: forever) while all sets are empty."""
        return ask(as_it_is, b"BZMPOP", timeout, numkeys, *keys, _end(min, max), *options(COUNT=count))

    @Method
    def zrandmember(self, key: Word, count: int | None = None, withscores: bool = False) -> Operation[Any]:
        """Return a random member, or a list of `count` members.

        With `withscores`, each member is followed by its score.
        """
        wanted = [] if count is None else [count]
        return ask(as_it_is, b"ZRANDMEMBER", key, *wanted, *options(WITHSCORES=withscores))

    @Method
    def zscan(
        self,
        name: Word,
        cursor: int = 0,
        match: Word | None = None,
        count: int | None = None,
        score_cast_func: Cast = float,
    ) -> Operation[tuple[int, Iterable[Any]]]:
        """Return the next cursor and a page of `(member, score)` pairs."""
        return _scan(name, match, count, score_cast_func, cursor)

    @Scan
    def zscan_iter(
        self,
        name: Word,
        match: Word | None = None,
        count: int | None = None,
        score_cast_func: Cast = float,
    ) -> Callable[[int], Operation[tuple[int, Iterable[Any]]]]:
        """Iterate over the `(member, score)` pairs of sorted set `name`."""
        return partial(_scan, name, match, count, score_cast_func)

    @Method
    def zunion(
        self,
        keys: Keys,
        aggregate: str | None = None,
        withscores: bool = False,
        score_cast_func: Cast = float,
    ) -> Operation[list[Any]]:
        """Return the union of the sorted sets; with `withscores`, as `(member, score)` pairs."""
        words = [*_combined(keys, aggregate), *options(WITHSCORES=withscores)]
        return ask(_range(withscores, score_cast_func), b"ZUNION", *words)

    @Method
    def zinter(
        self, keys: Keys, aggregate: str | None = None, withscores: bool = False
    ) -> Operation[list[Any]]:
        """Return the intersection of the sorted sets; with `withscores`, as `(member, score)` pairs."""
        words = [*_combined(keys, aggregate), *options(WITHSCORES=withscores)]
        return ask(_range(withscores, float), b"ZINTER", *words)

    @Method
    def zdiff(self, keys: Sequence[Word], withscores: bool = False) -> Operation[list[Text]]:
        """Return the members of the first sorted set that are in none of the others.

        With `withscores`, each member is followed by its score.
        """
        return ask(as_it_is, b"ZDIFF", len(keys), *keys, *options(WITHSCORES=withscores))

    @Method
    def zintercard(self, numkeys: int, keys: Sequence[Word], limit: int = 0) -> Operation[int]:
        """Return the size of the intersection of the sorted sets, counting up to `limit` (0: no limit)."""
        return ask(as_it_is, b"ZINTERCARD", numkeys, *keys, b"LIMIT", limit)

    @Method
    def zunionstore(self, dest: Word, keys: Keys, aggregate: str | None = None) -> Operation[int]:
        """Store the result of `zunion` in `dest`, and return its size."""
        return ask(as_it_is, b"ZUNIONSTORE", dest, *_combined(keys, aggregate))

    @Method
    def zinterstore(self, dest: Word, keys: Keys, aggregate: str | None = None) -> Operation[int]:
        """Store the result of `zinter` in `dest`, and return its size."""
        return ask(as_it_is, b"ZINTERSTORE", dest, *_combined(keys, aggregate))

    @Method
    def zdiffstore(self, dest: Word, keys: Sequence[Word]) -> Operation[int]:
        """Store the result of `zdiff` in `dest`, and return its size."""
        return ask(as_it_is, b"ZDIFFSTORE", dest, len(keys), *keys)
