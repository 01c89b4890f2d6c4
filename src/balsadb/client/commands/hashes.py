"""Hashes, whose fields may expire one by one."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Any, Generic

from balsadb.client.commands.conversions import (
    Value,
    Values,
    duration,
    flag,
    flat,
    options,
    pairs,
    several,
)
from balsadb.client.encoding import Word
from balsadb.client.front import Text
from balsadb.client.methods import Method, Scan
from balsadb.client.operations import Operation, as_it_is, ask
from balsadb.errors import UsageError


def _scan(
    name: Word, match: Word | None, count: int | None, no_values: bool | None, cursor: int
) -> Operation[tuple[int, Any]]:
    words = options(MATCH=match, COUNT=count, NOVALUES=bool(no_values))
    return ask(
        lambda reply: (int(reply[0]), reply[1] if no_values else pairs(reply[1])),
        b"HSCAN",
        name,
        cursor,
        *words,
    )


def _expire(
    command: bytes, name: Word, time: int, fields: tuple[Word, ...], **when: bool
) -> Operation[list[int]]:
    return ask(as_it_is, command, name, time, *options(**when), b"FIELDS", len(fields), *fields)


def _left(command: bytes, key: Word, fields: tuple[Word, ...]) -> Operation[list[int]]:
    return ask(as_it_is, command, key, b"FIELDS", len(fields), *fields)


class Hashes(Generic[Text]):
    """See the module's text."""

    @Method
    def hset(
        self,
        name: Word,
        key: Word | None = None,
        value: Value | None = None,
        mapping: Mapping[Any, Value] | None = None,
        items: Sequence[Value] | None = None,
    ) -> Operation[int]:
        """Set one field, those of a mapping, or those of a list `[field, value, ...]`; return how many are
        new."""
        one: list[object] = [] if key is None else [key, value]
        if not (words := [*(items or ()), *one, *flat(mapping or {})]):
            raise UsageError("hset: there is nothing to set")
        return ask(as_it_is, b"HSET", name, *words)

    @Method
    def hsetnx(self, name: Word, key: Word, value: Value) -> Operation[int]:
        """Set a field if it is absent; return 1 if it did."""
        return ask(as_it_is, b"HSETNX", name, key, value)

    @Method
    def hget(self, name: Word, key: Word) -> Operation[Text | None]:
        """Return the value of a field, or None."""
        return ask(as_it_is, b"HGET", name, key)

    @Method
    def hmget(self, name: Word, keys: Values, *args: Word) -> Operation[list[Text | None]]:
        """Return the values of several fields."""
        return ask(as_it_is, b"HMGET", name, *several(keys, args))

    @Method
    def hgetall(self, name: Word) -> Operation[dict[Text, Text]]:
        """Return all fields with their values."""
        return ask(pairs, b"HGETALL", name)

    @Method
    def hkeys(self, name: Word) -> Operation[list[Text]]:
        """Return all fields."""
        return ask(as_it_is, b"HKEYS", name)

    @Method
    def hvals(self, name: Word) -> Operation[list[Text]]:
        """Return all values."""
        return ask(as_it_is, b"HVALS", name)

    @Method
    def hlen(self, name: Word) -> Operation[int]:
        """Return the number of fields."""
        return ask(as_it_is, b"HLEN", name)

    @Method
    def hstrlen(self, name: Word, key: Word) -> Operation[int]:
        """Return how many bytes a field's value has."""
        return ask(as_it_is, b"HSTRLEN", name, key)

    @Method
    def hexists(self, name: Word, key: Word) -> Operation[bool]:
        """Tell whether there is such a field."""
        return ask(flag, b"HEXISTS", name, key)

    @Method
    def hdel(self, name: Word, *keys: Word) -> Operation[int]:
        """Remove fields; return how many of them there were."""
        return ask(as_it_is, b"HDEL", name, *keys)

    @Method
    def hincrby(self, name: Word, key: Word, amount: int = 1) -> Operation[int]:
        """Add to the whole number of a field; return the new one."""
        return ask(as_it_is, b"HINCRBY", name, key, amount)

    @Method
    def hincrbyfloat(self, name: Word, key: Word, amount: float = 1.0) -> Operation[float]:
        """Add to the number of a field; return the new one."""
        return ask(float, b"HINCRBYFLOAT", name, key, amount)

    @Method
    def hrandfield(self, key: Word, count: int | None = None, withvalues: bool = False) -> Operation[Any]:
        """Return a field by chance; with a count several, each followed by its value if that is wanted."""
        wanted = [] if count is None else [count]
        return ask(as_it_is, b"HRANDFIELD", key, *wanted, *options(WITHVALUES=withvalues))

    @Method
    def hscan(
        self,
        name: Word,
        cursor: int = 0,
        match: Word | None = None,
        count: int | None = None,
        no_values: bool | None = None,
    ) -> Operation[tuple[int, Any]]:
        """Return where to go on, and some fields: a dict, or without values a list."""
        return _scan(name, match, count, no_values, cursor)

    @Scan
    def hscan_iter(
        self, name: Word, match: Word | None = None, count: int | None = None, no_values: bool | None = None
    ) -> Callable[[int], Operation[tuple[int, Iterable[Any]]]]:
        """Go through all fields: pairs with their values, or without values the fields alone."""

        def part(cursor: int) -> Operation[tuple[int, Iterable[Any]]]:
            found = _scan(name, match, count, no_values, cursor)
            read = found.read
            found.read = lambda reply: _items(read(reply))
            return found

        return part

    @Method
    def hexpire(
        self,
        name: Word,
        seconds: int | timedelta,
        *fields: Word,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Operation[list[int]]:
        """Let fields be gone after some seconds. For each: 1, 0 when the condition is not met, -2 when it is
        not there, or 2 when it is gone at once."""
        return _expire(b"HEXPIRE", name, duration(seconds), fields, NX=nx, XX=xx, GT=gt, LT=lt)

    @Method
    def hpexpire(
        self,
        name: Word,
        milliseconds: int | timedelta,
        *fields: Word,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Operation[list[int]]:
        """Let fields be gone after some milliseconds, as `hexpire`."""
        return _expire(b"HPEXPIRE", name, duration(milliseconds, 1000), fields, NX=nx, XX=xx, GT=gt, LT=lt)

    @Method
    def hpersist(self, name: Word, *fields: Word) -> Operation[list[int]]:
        """Let fields stay: 1 for each that would have expired, -1 for one that would not, -2 for none."""
        return _left(b"HPERSIST", name, fields)

    @Method
    def httl(self, key: Word, *fields: Word) -> Operation[list[int]]:
        """Return how many seconds fields have left; -1: it does not expire, -2: there is none."""
        return _left(b"HTTL", key, fields)

    @Method
    def hpttl(self, key: Word, *fields: Word) -> Operation[list[int]]:
        """Return how many milliseconds fields have left, as `httl`."""
        return _left(b"HPTTL", key, fields)


def _items(found: tuple[int, Any]) -> tuple[int, Iterable[Any]]:
    cursor, part = found
    return cursor, list(part.items()) if isinstance(part, dict) else part
