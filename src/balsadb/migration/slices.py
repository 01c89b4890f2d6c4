"""Values that are too large for `DUMP` and `RESTORE`: read, compared and written in slices."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from typing import Any, Final, NamedTuple

import msgspec

from balsadb.errors import CommandError
from balsadb.kv.rdb.content import Content, Elements, Entries, Fields, JsonText, Scores
from balsadb.kv.store.pages import JSON, LIST, TYPE_NAMES
from balsadb.kv.types.streams import show_id
from balsadb.migration import stream_groups
from balsadb.migration.batches import Command, batches, size_of
from balsadb.migration.stream_groups import Ask
from balsadb.protocol.limits import VALUE_BYTES_MAX

SLICE: Final = 1_000
"""Maximum number of items in a slice."""
SLICE_BYTES: Final = 1024 * 1024
"""Maximum size of a slice, unless it has a single item."""
TOO_LONG: Final = "ERR reply would exceed "
"""The start of the error for a reply that is too large to be sent or received."""
_FIRST_SLICE: Final = 8
"""Number of items in the first request for a value, when the size of its items is still unknown."""

DOCUMENT: Final = TYPE_NAMES[JSON]
_OF_ONE_ITEM: Final = {"string": "GET", DOCUMENT: "JSON.GET"}

type Item = tuple[bytes, ...]
"""One item of a value: (value,) for a string or document, (element,) for a list or set, (score, member) for a
sorted set, (field, value, expiry time or b"") for a hash, and (id, *fields) for a stream."""


class Value(NamedTuple):
    """The value of a key. Its items can be iterated once."""

    kind: str
    """The value's type, as TYPE reports it."""
    items: Iterable[Item]
    stream: Entries | None = None
    """The groups and counters of a stream."""


# --------------------------------------------------------------------- reading


def fetch(kind: str, ask: Ask, key: bytes) -> Value:
    """Return a value whose items are read lazily from a server. Raises CommandError."""
    if kind == "string":
        _check_string(ask("STRLEN", key))
    if kind in _OF_ONE_ITEM:
        value = ask(_OF_ONE_ITEM[kind], key)
        return Value(kind, [] if value is None else [(value,)])
    if kind not in _READERS:
        raise CommandError(f"BalsaDB has no type {kind}")
    stream = stream_groups.read(ask, key) if kind == "stream" else None
    return Value(kind, _items(_READERS[kind], ask, key), stream)


def compact(text: bytes) -> bytes:
    """Return a JSON text as a node stores it. Servers differ in how they write numbers and strings."""
    try:
        return msgspec.json.encode(msgspec.json.decode(text))
    except msgspec.MsgspecError, ValueError, RecursionError:
        return text


def _check_string(size: int) -> None:
    if size > VALUE_BYTES_MAX:
        raise CommandError(f"it holds {size:,} bytes; a value may have {VALUE_BYTES_MAX >> 20} MiB here")


type _Reader = Callable[[Ask, bytes, Any, int], tuple[list[Item], Any]]
"""A function that reads about `count` items of a collection, starting at a cursor (initially 0).

It returns the items and the next cursor, which is None at the end.
"""


def _items(reader: _Reader, ask: Ask, key: bytes) -> Iterator[Item]:
    """Yield all items, sizing each request by the average item size in the previous reply."""
    position: Any = 0
    count = min(SLICE, _FIRST_SLICE)
    while position is not None:
        try:
            found, position = reader(ask, key, position, count)
        except CommandError as error:
            if count == 1 or not str(error).startswith(TOO_LONG):
                raise
            count = max(1, count // 8)
            continue
        yield from found
        fitting = SLICE_BYTES * len(found) // sum(map(size_of, found)) if found else SLICE
        count = max(1, min(SLICE, 4 * count, fitting))


def _read_list(ask: Ask, key: bytes, start: int, count: int) -> tuple[list[Item], int | None]:
    found = ask("LRANGE", key, start, start + count - 1)
    return [(element,) for element in found], start + count if len(found) == count else None


def _scan(command: str, ask: Ask, key: bytes, cursor: Any, count: int) -> tuple[list[bytes], Any]:
    cursor, found = ask(command, key, cursor, "COUNT", count)
    return found, cursor if int(cursor) else None


def _read_set(ask: Ask, key: bytes, cursor: Any, count: int) -> tuple[list[Item], Any]:
    found, cursor = _scan("SSCAN", ask, key, cursor, count)
    return [(member,) for member in found], cursor


def _read_sorted_set(ask: Ask, key: bytes, cursor: Any, count: int) -> tuple[list[Item], Any]:
    found, cursor = _scan("ZSCAN", ask, key, cursor, count)
    return list(zip(found[1::2], found[::2], strict=True)), cursor


def _read_hash(ask: Ask, key: bytes, cursor: Any, count: int) -> tuple[list[Item], Any]:
    found, cursor = _scan("HSCAN", ask, key, cursor, count)
    return _with_expiry(ask, key, found[::2], found[1::2]), cursor


def _with_expiry(ask: Ask, key: bytes, fields: list[bytes], values: list[Any]) -> list[Item]:
    """Return (field, value, expiry time) items for hash fields, omitting any that have expired meanwhile."""
    times: list[int] = []
    for some in batches(fields, len, SLICE_BYTES, SLICE):
        try:
            times += ask("HPEXPIRETIME", key, "FIELDS", len(some), *some)
        except CommandError as error:
            if not str(error).startswith("ERR unknown command"):
                raise
            times += [-1] * len(some)  # servers before Redis 7.4 and Valkey 9 have no field expiry
    found = zip(fields, values, times, strict=True)
    return [(field, value, b"%d" % time if time > 0 else b"") for field, value, time in found if time != -2]


def _read_stream(ask: Ask, key: bytes, start: Any, count: int) -> tuple[list[Item], bytes | None]:
    found = ask("XRANGE", key, start, "+", "COUNT", count)
    following = stream_groups.after(found[-1][0]) if len(found) == count else None
    return [(id, *fields) for id, fields in found], following


_READERS: Final[dict[str, _Reader]] = {
    "list": _read_list,
    "set": _read_set,
    "zset": _read_sorted_set,
    "hash": _read_hash,
    "stream": _read_stream,
}


def of_content(content: Content) -> Value:
    """Convert a decoded value into a `Value`. Raises CommandError."""
    match content:
        case Elements():
            return Value("list" if content.kind == LIST else "set", zip(content.elements))
        case Scores():
            return Value("zset", ((repr(score).encode(), member) for member, score in content.pairs))
        case Fields():
            times = {field: b"%d" % time for field, time in content.deadlines.items()}
            return Value("hash", ((*pair, times.get(pair[0], b"")) for pair in content.pairs))
        case Entries():
            return Value("stream", ((show_id(id), *fields) for id, fields in content.entries), content)
        case JsonText():
            return Value(DOCUMENT, [(content.text,)])
        case _:
            _check_string(len(content))
            return Value("string", [(content,)])


# --------------------------------------------------------------------- writing


def commands(key: bytes, value: Value) -> Iterator[Command]:
    """Yield the commands that create `key` with `value`. The key must not exist yet."""
    if value.stream is not None:
        yield from stream_groups.commands(key, value.stream, value.items)
        return
    for items in _slices(value):
        if value.kind == "hash":
            yield "HSET", key, *chain.from_iterable(item[:2] for item in items)
            yield from (("HPEXPIREAT", key, time, "FIELDS", 1, field) for field, _, time in items if time)
        elif value.kind == DOCUMENT:
            yield "JSON.SET", key, "$", items[0][0]
        else:
            yield _WRITERS[value.kind], key, *chain.from_iterable(items)


_WRITERS: Final = {"string": "SET", "list": "RPUSH", "set": "SADD", "zset": "ZADD"}


def _slices(value: Value) -> Iterator[list[Item]]:
    return batches(value.items, size_of, SLICE_BYTES, SLICE)


# ------------------------------------------------------------------- comparing

_COUNTERS: Final = {"list": "LLEN", "set": "SCARD", "zset": "ZCARD", "hash": "HLEN", "stream": "XLEN"}


def is_equal(kind: str, there: Ask, here: Ask, key: bytes) -> bool:
    """Return whether a key has the same value on two servers. Raises CommandError."""
    if here("TYPE", key).decode() != kind:
        return False
    value = fetch(kind, there, key)
    if kind == "string":
        return value.items == [(here("GET", key),)]
    if kind == DOCUMENT:
        return [compact(text) for (text,) in value.items] == [here("JSON.GET", key)]
    if there(_COUNTERS[kind], key) != here(_COUNTERS[kind], key):
        return False
    start = 0
    for items in _slices(value):
        try:
            if not _has(kind, here, key, items, start):
                return False
        except CommandError as error:
            if not str(error).startswith(TOO_LONG):
                raise
            # The same items fit in one reply from the source but not from the target, so the values differ.
            return False
        start += len(items)
    if value.stream is None:
        return True
    return stream_groups.are_equal(value.stream, stream_groups.read(here, key))


def has_lasting_fields(there: Ask, here: Ask, key: bytes, horizon: Callable[[], int]) -> bool:
    """Return whether a hash has `here` all its fields of `there` that expire after `horizon()`, or never."""
    for items in _slices(fetch("hash", there, key)):
        firsts = [item[0] for item in items]
        lacking = set(items).difference(_with_expiry(here, key, firsts, here("HMGET", key, *firsts)))
        if lacking and max(int(time) if time else math.inf for _, _, time in lacking) > horizon():
            return False
    return True


def _has(kind: str, ask: Ask, key: bytes, items: list[Item], start: int) -> bool:
    """Return whether a collection contains `items`; in a list they must begin at index `start`."""
    firsts = [item[0] for item in items]
    match kind:
        case "list":
            return _read_list(ask, key, start, len(items))[0] == items
        case "set":
            return all(ask("SMISMEMBER", key, *firsts))
        case "zset":
            scores = ask("ZMSCORE", key, *[member for _, member in items])
            return None not in scores and list(map(float, scores)) == list(map(float, firsts))
        case "hash":
            return _with_expiry(ask, key, firsts, ask("HMGET", key, *firsts)) == items
        case _:
            return _read_stream(ask, key, firsts[0], len(items))[0] == items
