"""Collections that are too large to be sent as one value: read, compared and written in slices."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from balsadb.client.encoding import Word
from balsadb.errors import CommandError
from balsadb.kv.limits import REPLY_BYTES_MAX, VALUE_BYTES_MAX
from balsadb.kv.pages import LIST, SET
from balsadb.kv.rdb.content import Consumer, Content, Elements, Entries, Fields, ReadingGroup, Scores
from balsadb.kv.refusals import REPLY_TOO_LONG
from balsadb.kv.reply_size import value_bytes
from balsadb.kv.streams import make_id, split_id

SLICE: Final = 1_000
"""Elements that are read at a time."""

Ask = Callable[..., Any]
"""Runs a command, whose words are its arguments, and returns the answer."""


class _Kind(NamedTuple):
    """How a type is read and written."""

    counter: str
    """The command that counts the elements."""
    slices: Callable[[Ask, bytes], Iterator[list[Any]]]
    add: Callable[[bytes, list[Any]], list[Sequence[Word]]]
    """Commands that add what a slice has."""
    look: Callable[[bytes, list[Any], int], tuple[Sequence[Word], Any]]
    """A command about the elements of a slice, which begins at a position, and its answer where they are."""


def _fitting(ask: Callable[[int], Any]) -> Any:
    """Ask for a slice, and for a smaller one while the elements are too large for a reply."""
    count = SLICE
    while True:
        try:
            return ask(count)
        except CommandError as error:
            if count == 1 or str(error) != REPLY_TOO_LONG.text.decode():
                raise
            count = max(1, count // 4)


def _ranges(command: str) -> Callable[[Ask, bytes], Iterator[list[Any]]]:
    def read(ask: Ask, key: bytes) -> Iterator[list[Any]]:
        start = 0
        while found := _fitting(lambda count: ask(command, key, start, start + count - 1)):  # noqa: B023
            yield found
            start += len(found)

    return read


def _scans(command: str) -> Callable[[Ask, bytes], Iterator[list[Any]]]:
    def read(ask: Ask, key: bytes) -> Iterator[list[Any]]:
        cursor = b"0"
        while True:
            cursor, found = ask(command, key, cursor, "COUNT", SLICE)
            if found:
                yield found
            if cursor == b"0":
                return

    return read


def _entries(ask: Ask, key: bytes) -> Iterator[list[Any]]:
    start = b"-"
    while found := _fitting(lambda count: ask("XRANGE", key, start, "+", "COUNT", count)):  # noqa: B023
        yield found
        start = b"(" + found[-1][0]


_KINDS: Final = {
    "list": _Kind(
        "LLEN",
        _ranges("LRANGE"),
        lambda key, found: [["RPUSH", key, *found]],
        lambda key, found, at: (["LRANGE", key, at, at + len(found) - 1], found),
    ),
    "set": _Kind(
        "SCARD",
        _scans("SSCAN"),
        lambda key, found: [["SADD", key, *found]],
        lambda key, found, _: (["SMISMEMBER", key, *found], [1] * len(found)),
    ),
    "hash": _Kind(
        "HLEN",
        _scans("HSCAN"),
        lambda key, found: [["HSET", key, *found]],
        lambda key, found, _: (["HMGET", key, *found[::2]], found[1::2]),
    ),
    "zset": _Kind(
        "ZCARD",
        _scans("ZSCAN"),
        lambda key, found: [["ZADD", key, *[word for pair in _pairs(found) for word in pair[::-1]]]],
        lambda key, found, _: (["ZMSCORE", key, *found[::2]], found[1::2]),
    ),
    "stream": _Kind(
        "XLEN",
        _entries,
        lambda key, found: [["XADD", key, id, *fields] for id, fields in found],
        lambda key, found, _: (["XRANGE", key, found[0][0], found[-1][0]], found),
    ),
}


def _pairs(flat: list[Any]) -> Iterator[tuple[Any, Any]]:
    return zip(flat[::2], flat[1::2], strict=True)


def is_equal(kind: str, there: Ask, here: Ask, key: bytes) -> bool:
    """Tell whether a value is the same in both places."""
    if here("TYPE", key).decode() != kind:
        return False
    if kind == "string":
        return bool(there("GET", key) == here("GET", key))
    how = _KINDS[kind]
    if there(how.counter, key) != here(how.counter, key):
        return False
    at = 0
    for found in _comparable(how.slices(there, key)):
        question, expected = how.look(key, found, at)
        if not _is_same(kind, here(*question), expected):
            return False
        if kind == "hash" and _deadlines(there, key, found[::2]) != _deadlines(here, key, found[::2]):
            return False
        at += len(found)
    return kind != "stream" or _groups(there, key) == _groups(here, key)


def _comparable(slices: Iterator[list[Any]]) -> Iterator[list[Any]]:
    """Cut slices in halves until a reply of ours can hold each, and keep pairs together."""
    for found in slices:
        if len(found) > 2 and value_bytes(found) > REPLY_BYTES_MAX // 2:
            half = (len(found) + 2) // 4 * 2
            yield from _comparable(iter((found[:half], found[half:])))
        else:
            yield found


def _is_same(kind: str, answer: Any, expected: Any) -> bool:
    if kind != "zset":
        return bool(answer == expected)
    return None not in answer and [float(score) for score in answer] == [float(score) for score in expected]


def copy(kind: str, there: Ask, write: Callable[[list[Sequence[Word]]], None], key: bytes) -> None:
    """Write a value anew: a collection slice by slice."""
    if kind == "string":
        value = there("GET", key)
        write([["DEL", key] if value is None else ["SET", key, value]])
        return
    how = _KINDS[kind]
    write([["DEL", key]])
    for found in how.slices(there, key):
        write(how.add(key, found))
        if kind == "hash" and (times := _deadlines(there, key, found[::2])):
            write(times)
    if kind == "stream":
        _write_groups(_read_stream([], there, key), write, key)


def _deadlines(there: Ask, key: bytes, fields: list[bytes]) -> list[Sequence[Word]]:
    """Return the commands that let fields expire as they do in the Redis, if it can do that."""
    try:
        times = there("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
    except CommandError:
        return []
    pairs = zip(fields, times or [], strict=False)
    return [["HPEXPIREAT", key, time, "FIELDS", 1, field] for field, time in pairs if time > 0]


def check_string(key: bytes, size: int) -> None:
    """Refuse a string that is too long to be stored here."""
    if size > VALUE_BYTES_MAX:
        raise CommandError(f"{key!r} holds {size:,} bytes; a value may have {VALUE_BYTES_MAX >> 20} MiB here")


def write(content: Content, run: Callable[[list[Sequence[Word]]], None], key: bytes) -> None:
    """Write a value that is in memory as a whole."""
    if isinstance(content, bytes):
        check_string(key, len(content))
        run([["SET", key, content]])
        return
    run([["DEL", key]])
    match content:
        case Elements():
            name = "RPUSH" if content.kind == LIST else "SADD"
            for some in _cut(content.elements):
                run([[name, key, *some]])
        case Scores():
            for pairs in _cut(list(content.scores.items())):
                run([["ZADD", key, *[word for member, score in pairs for word in (repr(score), member)]]])
        case Fields():
            for pairs in _cut(list(content.values.items())):
                run([["HSET", key, *[word for pair in pairs for word in pair]]])
            for times in _cut(list(content.deadlines.items())):
                run([["HPEXPIREAT", key, time, "FIELDS", 1, field] for field, time in times])
        case Entries():
            for entries in _cut(content.entries):
                run([["XADD", key, _id(id), *fields] for id, fields in entries])
            _write_groups(content, run, key)


def read(kind: str, ask: Ask, key: bytes) -> Content:
    """Return a whole collection."""
    items = [item for some in _KINDS[kind].slices(ask, key) for item in some]
    match kind:
        case "list":
            return Elements(LIST, items)
        case "set":
            return Elements(SET, items)
        case "zset":
            return Scores({member: float(score) for member, score in _pairs(items)})
        case "hash":
            values = dict(_pairs(items))
            times: list[int] = []
            for fields in _cut(list(values)):
                times += ask("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
            return Fields(values, {field: at for field, at in zip(values, times, strict=True) if at > 0})
        case _:
            return _read_stream(items, ask, key)


def _cut(items: list[Any]) -> Iterator[list[Any]]:
    for start in range(0, len(items), SLICE):
        yield items[start : start + SLICE]


# --------------------------------------------------------------------- streams


def _id(id: bytes) -> str:
    return "{}-{}".format(*split_id(id))


def _make_id(text: bytes) -> bytes:
    millis, _, number = text.partition(b"-")
    return make_id(int(millis), int(number))


def _write_groups(stream: Entries, run: Callable[[list[Sequence[Word]]], None], key: bytes) -> None:
    if not stream.entries:
        run([["XGROUP", "CREATE", key, b"", 0, "MKSTREAM"], ["XGROUP", "DESTROY", key, b""]])
    for group in stream.groups:
        run([["XGROUP", "CREATE", key, group.name, _id(group.delivered)]])
        run([["XGROUP", "CREATECONSUMER", key, group.name, one.name] for one in group.consumers])
        for consumer in group.consumers:
            for ids in _cut(consumer.pending):
                run([_claim(key, group, consumer.name, id) for id in ids])
    run(
        [["XSETID", key, _id(stream.last), "ENTRIESADDED", stream.added, "MAXDELETEDID", _id(stream.deleted)]]
    )


def _claim(key: bytes, group: ReadingGroup, consumer: bytes, id: bytes) -> Sequence[Word]:
    time_ms, times = group.pending[id]
    words: list[Word] = ["XCLAIM", key, group.name, consumer, 0, _id(id), "TIME", time_ms]
    return [*words, "RETRYCOUNT", times, "FORCE", "JUSTID"]


def _read_stream(items: list[Any], ask: Ask, key: bytes) -> Entries:
    facts = _named(ask("XINFO", "STREAM", key))
    last, deleted = (
        _make_id(facts[b"last-generated-id"]),
        _make_id(facts.get(b"max-deleted-entry-id", b"0-0")),
    )
    added = facts.get(b"entries-added", facts[b"length"])  # before Redis 7.0 it counted neither
    stream = Entries([(_make_id(id), fields) for id, fields in items], last, deleted, added)
    now_ms = int(ask("TIME")[0]) * 1000
    for told in map(_named, ask("XINFO", "GROUPS", key)):
        read = told.get(b"entries-read")
        group = ReadingGroup(
            told[b"name"], _make_id(told[b"last-delivered-id"]), -1 if read is None else read
        )
        start = b"-"
        consumers = {one[b"name"]: one for one in map(_named, ask("XINFO", "CONSUMERS", key, group.name))}
        pending: dict[bytes, list[bytes]] = {name: [] for name in consumers}
        while found := ask("XPENDING", key, group.name, start, "+", SLICE):
            for id, consumer, idle_ms, times in found:
                group.pending[_make_id(id)] = now_ms - idle_ms, times
                pending[consumer].append(_make_id(id))
            start = b"(" + found[-1][0]
        for name, ids in pending.items():
            group.consumers.append(Consumer(name, now_ms - consumers[name][b"idle"], -1, ids))
        stream.groups.append(group)
    return stream


def _named(flat: Any) -> dict[bytes, Any]:
    return dict(_pairs(flat)) if isinstance(flat, list) else flat


def _groups(ask: Ask, key: bytes) -> list[tuple[Any, ...]]:
    """Return of each group how far it has read, and which consumer has which entries."""
    return sorted(
        (group.name, group.delivered, sorted((one.name, one.pending) for one in group.consumers))
        for group in _read_stream([], ask, key).groups
    )
