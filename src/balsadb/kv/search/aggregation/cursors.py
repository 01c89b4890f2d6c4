"""The results of aggregations that clients read page by page. They are kept by one node, like SCAN's cursors.

A cursor's number also says which page comes next. So a read that is repeated, as after a lost connection,
returns the same page again and skips none.
"""

from __future__ import annotations

from dataclasses import dataclass
from hashlib import blake2b
from typing import Final

import msgspec

from balsadb.kv.protocol.reply import OK, ByProtocol, MapReply, Reply
from balsadb.kv.search.aggregation.values import MEMORY_BYTES_MAX, Values, shown
from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.results import named_fields, resp3_reply
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.work_meter import WorkMeter

COUNT: Final = 1_000
"""The rows of a page, by default."""
IDLE_MS_MAX: Final = 300_000
CURSORS_MAX: Final = 4_096
_PAGES: Final = 1 << 12
"""A cursor's number counts its pages modulo this, and stays below 2^53 for JavaScript clients."""


@dataclass
class _Cursor:
    owner: tuple[object, ...]
    """The generation, the index's id, and the user with its key patterns."""
    rows: list[bytes]
    size: int
    total: int
    count: int
    idle_ms: int
    deadline_ms: int = 0
    """0 until the next cursor command, since the aggregation does not know how long it has taken."""
    is_done: bool = False
    """True once only the last page is kept, for a retry."""
    page: int = 0
    start: int = 0
    end: int = 0
    """The number of the page that was read last, and its places in `rows`."""


def pack_row(row: Values, meter: WorkMeter) -> bytes:
    """Return a row in the compact form in which a result holds it."""
    return msgspec.msgpack.encode(
        [word for name, value in row.items() for word in (name, shown(value, meter))]
    )


def page_of(space: Keyspace, total: int, rows: list[bytes]) -> Reply:
    """Return the reply with some packed rows."""
    flat: list[Reply] = [total]
    results: list[Reply] = []
    for row in rows:
        space.meter.add(2 + len(row) // 1_024)
        words = msgspec.msgpack.decode(row)
        flat.append(words)
        pairs = MapReply(list(zip(words[::2], words[1::2], strict=True)))
        results.append(named_fields(extra_attributes=pairs, values=[]))
    return ByProtocol(flat, resp3_reply(total, results))


def _owner(space: Keyspace, index: int) -> tuple[object, ...]:
    user = None if space.caller is None else space.caller.user
    return space.generation, index, user and (user.name, user.born, user.patterns)


def _open_cursors(space: Keyspace) -> dict[int, _Cursor]:
    cursors: dict[int, _Cursor] = space.state.search_cache.cursors
    for number, cursor in list(cursors.items()):
        cursor.deadline_ms = cursor.deadline_ms or space.now_ms + cursor.idle_ms
        if cursor.deadline_ms < space.now_ms:
            del cursors[number]
    return cursors


def _make_room(cursors: dict[int, _Cursor], size: int) -> None:
    size += sum(one.size for one in cursors.values())
    done = [number for number, one in reversed(cursors.items()) if one.is_done]
    while len(cursors) >= CURSORS_MAX or size > MEMORY_BYTES_MAX:
        if not done:
            text = b"ERR a node may have %d cursors with %d bytes; read or delete some"
            raise search_error(text % (CURSORS_MAX, MEMORY_BYTES_MAX))
        size -= cursors.pop(done.pop()).size


def open_cursor(
    space: Keyspace, index: int, total: int, rows: list[bytes], count: int, idle_ms: int
) -> Reply:
    """Return the first page of a result, and keep the others."""
    first, digest, size = page_of(space, total, rows[:count]), blake2b(digest_size=5), 0
    if len(rows) <= count:
        return [first, 0]
    for row in rows:
        space.meter.add(1 + len(row) // 4_096)
        digest.update(row)
        size += len(row) + 64
    cache, cursors = space.state.search_cache, _open_cursors(space)
    _make_room(cursors, size)
    # Another node, or this one after a restart, must not take the number for that of a different result.
    cache.cursors_opened += 1
    digest.update(b"%d %d %d" % (cache.cursors_opened, count, space.now_ms))
    number = int.from_bytes(digest.digest()) + 1
    while number in cursors:
        number += 1
    cursors[number] = _Cursor(_owner(space, index), rows, size, total, count, idle_ms, end=count)
    return [first, number * _PAGES + 1]


def _find(space: Keyspace, index: int, number: int) -> _Cursor:
    cursor = _open_cursors(space).get(number // _PAGES)
    if cursor is None or cursor.owner != _owner(space, index) or (number - cursor.page) % _PAGES > 1:
        raise search_error(b"ERR Cursor not found, id: %d" % number)
    return cursor


def read_cursor(space: Keyspace, index: int, number: int, count: int) -> Reply:
    """Return the page that a cursor's number stands for. Without a `count`, it is as long as the first."""
    cursor = _find(space, index, number)
    start = cursor.start if number % _PAGES == cursor.page else cursor.end
    end = start + (count or cursor.count)
    page = page_of(space, cursor.total, cursor.rows[start:end])  # the command may be restarted until here
    cursor.page, cursor.start, cursor.end = number % _PAGES, start, end
    cursor.deadline_ms, cursor.is_done = space.now_ms + cursor.idle_ms, end >= len(cursor.rows)
    if not cursor.is_done:
        return [page, number - cursor.page + (cursor.page + 1) % _PAGES]
    cursor.rows, cursor.start, cursor.end = cursor.rows[start:], 0, end - start
    cursor.size = sum(map(len, cursor.rows)) + 64 * len(cursor.rows)
    return [page, 0]


def delete_cursor(space: Keyspace, index: int, number: int) -> Reply:
    """Free a result."""
    _find(space, index, number)
    del space.state.search_cache.cursors[number // _PAGES]
    return OK
