"""Hash commands, including the expiry of single fields."""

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
from balsadb.client.commands.methods import Method, Scan
from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask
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
    """Methods for hashes."""

    @Method
    def hset(
        self,
        name: Word,
        key: Word | None = None,
        value: Value | None = None,
        mapping: Mapping[Any, Value] | None = None,
        items: Sequence[Value] | None = None,
    ) -> Operation[int]:
        """Set fields of hash `name`, and return the number of fields added.

        Give `key` and `value`, a `mapping`, or `items` as `[field, value, ...]`.
        """
        one: list[object] = [] if key is None else [key, value]
        if not (words := [*(items or ()), *one, *flat(mapping or {})]):
            raise UsageError("hset: there is nothing to set")
        return ask(as_it_is, b"HSET", name, *words)

    @Method
    def hsetnx(self, name: Word, key: Word, value: Value) -> Operation[int]:
        """Set field `key` only if it does not exist. Return 1 if it was set, else 0."""
        return ask(as_it_is, b"HSETNX", name, key, value)

    @Method
    def hget(self, name: Word, key: Word) -> Operation[Text | None]:
        """Return the value of field `key` in hash `name`, or None if the field does not exist."""
        return ask(as_it_is, b"HGET", name, key)

    @Method
    def hmget(self, name: Word, keys: Values, *args: Word) -> Operation[list[Text | None]]:
        """Return the values of the given fields, with None for each missing one."""
        return ask(as_it_is, b"HMGET", name, *several(keys, args))

    @Method
    def hgetall(self, name: Word) -> Operation[dict[Text, Text]]:
        """Return all fields and values of hash `name` as a dict."""
        return ask(pairs, b"HGETALL", name)

    @Method
    def hkeys(self, name: Word) -> Operation[list[Text]]:
        """Return the field names of hash `name`."""
        return ask(as_it_is, b"HKEYS", name)

    @Method
    def hvals(self, name: Word) -> Operation[list[Text]]:
        """Return the values of hash `name`."""
        return ask(as_it_is, b"HVALS", name)

    @Method
    def hlen(self, name: Word) -> Operation[int]:
        """Return the number of fields in hash `name`."""
        return ask(as_it_is, b"HLEN", name)

    @Method
    def hstrlen(self, name: Word, key: Word) -> Operation[int]:
        """Return the length in bytes of the value of field `key`."""
        return ask(as_it_is, b"HSTRLEN", name, key)

    @Method
    def hexists(self, name: Word, key: Word) -> Operation[bool]:
        """Return whether field `key` exists in hash `name`."""
        return ask(flag, b"HEXISTS", name, key)

    @Method
    def hdel(self, name: Word, *keys: Word) -> Operation[int]:
        """Delete the fields `keys`, and return the number deleted."""
        return ask(as_it_is, b"HDEL", name, *keys)

    @Method
    def hincrby(self, name: Word, key: Word, amount: int = 1) -> Operation[int]:
        """Add `amount` to the integer in field `key`, and return the result."""
        return ask(as_it_is, b"HINCRBY", name, key, amount)

    @Method
    def hincrbyfloat(self, name: Word, key: Word, amount: float = 1.0) -> Operation[float]:
        """Add the float `amount` to field `key`, and return the result."""
        return ask(float, b"HINCRBYFLOAT", name, key, amount)

    @Method
    def hrandfield(self, key: Word, count: int | None = None, withvalues: bool = False) -> Operation[Any]:
        """Return a random field, or a list of `count` fields.

        With `withvalues`, each field is followed by its value.
        """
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
        """Return the next cursor and a page of fields: a dict, or a list with `no_values`."""
        return _scan(name, match, count, no_values, cursor)

    @Scan
    def hscan_iter(
        self, name: Word, match: Word | None = None, count: int | None = None, no_values: bool | None = None
    ) -> Callable[[int], Operation[tuple[int, Iterable[Any]]]]:
        """Iterate over the `(field, value)` pairs of a hash, or over its fields with `no_values`."""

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
        """Set a time to live in seconds on `fields`.

        Returns a code for each field: 1 if its expiry was set, 0 if the condition (such as `nx`) was not met,
        2 if the field was deleted at once, and -2 if the field does not exist.
        """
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
        """Like `hexpire`, in milliseconds."""
        return _expire(b"HPEXPIRE", name, duration(milliseconds, 1000), fields, NX=nx, XX=xx, GT=gt, LT=lt)

    @Method
    def hpersist(self, name: Word, *fields: Word) -> Operation[list[int]]:
        """Remove the expiry of `fields`. Return per field 1 (removed), -1 (no expiry) or -2 (no field)."""
        return _left(b"HPERSIST", name, fields)

    @Method
    def httl(self, key: Word, *fields: Word) -> Operation[list[int]]:
        """Return each field's time to live in seconds: -1 if it has no expiry, -2 if it is missing."""
        return _left(b"HTTL", key, fields)

    @Method
    def hpttl(self, key: Word, *fields: Word) -> Operation[list[int]]:
        """Like `httl`, in milliseconds."""
        return _left(b"HPTTL", key, fields)


def _items(found: tuple[int, Any]) -> tuple[int, Iterable[Any]]:
    cursor, part = found
    return cursor, list(part.items()) if isinstance(part, dict) else part
