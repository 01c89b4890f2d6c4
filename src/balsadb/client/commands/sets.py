"""Set commands."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Generic

from balsadb.client.commands.conversions import Value, Values, flag, options, several
from balsadb.client.commands.methods import Method, Scan
from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask


def _scan(
    name: Word, match: Word | None, count: int | None, cursor: int
) -> Operation[tuple[int, Iterable[Any]]]:
    words = options(MATCH=match, COUNT=count)
    return ask(lambda reply: (int(reply[0]), reply[1]), b"SSCAN", name, cursor, *words)


class Sets(Generic[Text]):
    """Methods for sets."""

    @Method
    def sadd(self, name: Word, *values: Value) -> Operation[int]:
        """Add `values` to set `name`, and return the number added."""
        return ask(as_it_is, b"SADD", name, *values)

    @Method
    def srem(self, name: Word, *values: Value) -> Operation[int]:
        """Remove `values` from set `name`, and return the number removed."""
        return ask(as_it_is, b"SREM", name, *values)

    @Method
    def scard(self, name: Word) -> Operation[int]:
        """Return the number of members of set `name`."""
        return ask(as_it_is, b"SCARD", name)

    @Method
    def smembers(self, name: Word) -> Operation[set[Text]]:
        """Return all members of set `name`."""
        return ask(set, b"SMEMBERS", name)

    @Method
    def sismember(self, name: Word, value: Value) -> Operation[int]:
        """Return 1 if `value` is a member of set `name`, else 0."""
        return ask(as_it_is, b"SISMEMBER", name, value)

    @Method
    def smismember(self, name: Word, values: Values, *args: Word) -> Operation[list[int]]:
        """Return for each of `values` 1 if it is a member, else 0."""
        return ask(as_it_is, b"SMISMEMBER", name, *several(values, args))

    @Method
    def smove(self, src: Word, dst: Word, value: Value) -> Operation[bool]:
        """Move `value` from set `src` to set `dst`. Return whether it was a member of `src`."""
        return ask(flag, b"SMOVE", src, dst, value)

    @Method
    def spop(self, name: Word, count: int | None = None) -> Operation[Any]:
        """Remove and return a random member, or a list of up to `count`."""
        return ask(as_it_is, b"SPOP", name, *([] if count is None else [count]))

    @Method
    def srandmember(self, name: Word, number: int | None = None) -> Operation[Any]:
        """Return a random member, or a list of `number` members. A negative `number` allows repeats."""
        return ask(as_it_is, b"SRANDMEMBER", name, *([] if number is None else [number]))

    @Method
    def sscan(
        self, name: Word, cursor: int = 0, match: Word | None = None, count: int | None = None
    ) -> Operation[tuple[int, Iterable[Text]]]:
        """Return the next cursor and a page of members."""
        return _scan(name, match, count, cursor)

    @Scan
    def sscan_iter(
        self, name: Word, match: Word | None = None, count: int | None = None
    ) -> Callable[[int], Operation[tuple[int, Iterable[Text]]]]:
        """Iterate over the members of set `name`."""
        return partial(_scan, name, match, count)

    @Method
    def sinter(self, keys: Values, *args: Word) -> Operation[set[Text]]:
        """Return the intersection of the given sets."""
        return ask(set, b"SINTER", *several(keys, args))

    @Method
    def sunion(self, keys: Values, *args: Word) -> Operation[set[Text]]:
        """Return the union of the given sets."""
        return ask(set, b"SUNION", *several(keys, args))

    @Method
    def sdiff(self, keys: Values, *args: Word) -> Operation[set[Text]]:
        """Return the members of the first set that are in none of the others."""
        return ask(set, b"SDIFF", *several(keys, args))

    @Method
    def sintercard(self, numkeys: int, keys: Sequence[Word], limit: int = 0) -> Operation[int]:
        """Return the size of the intersection of the sets, counting up to `limit` (0: no limit)."""
        return ask(as_it_is, b"SINTERCARD", numkeys, *keys, b"LIMIT", limit)

    @Method
    def sinterstore(self, dest: Word, keys: Values, *args: Word) -> Operation[int]:
        """Store the intersection of the sets in `dest`, and return its size."""
        return ask(as_it_is, b"SINTERSTORE", dest, *several(keys, args))

    @Method
    def sunionstore(self, dest: Word, keys: Values, *args: Word) -> Operation[int]:
        """Store the union of the sets in `dest`, and return its size."""
        return ask(as_it_is, b"SUNIONSTORE", dest, *several(keys, args))

    @Method
    def sdiffstore(self, dest: Word, keys: Values, *args: Word) -> Operation[int]:
        """Store the result of `sdiff` in `dest`, and return its size."""
        return ask(as_it_is, b"SDIFFSTORE", dest, *several(keys, args))
