"""Sets."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Generic

from balsadb.client.commands.conversions import Value, Values, flag, options, several
from balsadb.client.encoding import Word
from balsadb.client.front import Text
from balsadb.client.methods import Method, Scan
from balsadb.client.operations import Operation, as_it_is, ask


def _scan(
    name: Word, match: Word | None, count: int | None, cursor: int
) -> Operation[tuple[int, Iterable[Any]]]:
    words = options(MATCH=match, COUNT=count)
    return ask(lambda reply: (int(reply[0]), reply[1]), b"SSCAN", name, cursor, *words)


class Sets(Generic[Text]):
    """See the module's text."""

    @Method
    def sadd(self, name: Word, *values: Value) -> Operation[int]:
        """Add members; return how many are new."""
        return ask(as_it_is, b"SADD", name, *values)

    @Method
    def srem(self, name: Word, *values: Value) -> Operation[int]:
        """Remove members; return how many of them there were."""
        return ask(as_it_is, b"SREM", name, *values)

    @Method
    def scard(self, name: Word) -> Operation[int]:
        """Return the number of members."""
        return ask(as_it_is, b"SCARD", name)

    @Method
    def smembers(self, name: Word) -> Operation[set[Text]]:
        """Return all members."""
        return ask(set, b"SMEMBERS", name)

    @Method
    def sismember(self, name: Word, value: Value) -> Operation[int]:
        """Return 1 if there is such a member, or 0."""
        return ask(as_it_is, b"SISMEMBER", name, value)

    @Method
    def smismember(self, name: Word, values: Values, *args: Word) -> Operation[list[int]]:
        """Return for each of several members 1 if it is there, or 0."""
        return ask(as_it_is, b"SMISMEMBER", name, *several(values, args))

    @Method
    def smove(self, src: Word, dst: Word, value: Value) -> Operation[bool]:
        """Bring a member from one set to another; return whether it was there."""
        return ask(flag, b"SMOVE", src, dst, value)

    @Method
    def spop(self, name: Word, count: int | None = None) -> Operation[Any]:
        """Remove a member by chance and return it; with a count a list of several."""
        return ask(as_it_is, b"SPOP", name, *([] if count is None else [count]))

    @Method
    def srandmember(self, name: Word, number: int | None = None) -> Operation[Any]:
        """Return a member by chance; with a number a list of several, more than once if it is negative."""
        return ask(as_it_is, b"SRANDMEMBER", name, *([] if number is None else [number]))

    @Method
    def sscan(
        self, name: Word, cursor: int = 0, match: Word | None = None, count: int | None = None
    ) -> Operation[tuple[int, Iterable[Text]]]:
        """Return where to go on, and a list of some members."""
        return _scan(name, match, count, cursor)

    @Scan
    def sscan_iter(
        self, name: Word, match: Word | None = None, count: int | None = None
    ) -> Callable[[int], Operation[tuple[int, Iterable[Text]]]]:
        """Go through all members."""
        return partial(_scan, name, match, count)

    @Method
    def sinter(self, keys: Values, *args: Word) -> Operation[set[Text]]:
        """Return the members that all sets have."""
        return ask(set, b"SINTER", *several(keys, args))

    @Method
    def sunion(self, keys: Values, *args: Word) -> Operation[set[Text]]:
        """Return the members that any of the sets has."""
        return ask(set, b"SUNION", *several(keys, args))

    @Method
    def sdiff(self, keys: Values, *args: Word) -> Operation[set[Text]]:
        """Return the members of the first set that none of the others has."""
        return ask(set, b"SDIFF", *several(keys, args))

    @Method
    def sintercard(self, numkeys: int, keys: Sequence[Word], limit: int = 0) -> Operation[int]:
        """Return how many members all sets have, counting up to a limit."""
        return ask(as_it_is, b"SINTERCARD", numkeys, *keys, b"LIMIT", limit)

    @Method
    def sinterstore(self, dest: Word, keys: Values, *args: Word) -> Operation[int]:
        """Store the members that all sets have; return how many they are."""
        return ask(as_it_is, b"SINTERSTORE", dest, *several(keys, args))

    @Method
    def sunionstore(self, dest: Word, keys: Values, *args: Word) -> Operation[int]:
        """Store the members that any of the sets has; return how many they are."""
        return ask(as_it_is, b"SUNIONSTORE", dest, *several(keys, args))

    @Method
    def sdiffstore(self, dest: Word, keys: Values, *args: Word) -> Operation[int]:
        """Store the members of the first set that none of the others has; return how many they are."""
        return ask(as_it_is, b"SDIFFSTORE", dest, *several(keys, args))
