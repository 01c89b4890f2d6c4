"""The results of aggregations that clients read page by page. They are kept by one node, like SCAN's cursors.

A cursor's number also says which page comes next. So a read that is repeated, as after a lost connection,
returns the same page again and skips none.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from hashlib import blake2b
from typing import Final

from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.replies.aggregation.packed_rows import page_of
from balsadb.kv.search.replies.aggregation.values import MEMORY_BYTES_MAX
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.types.long_lists import total_length
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.reply import OK, ErrorReply, Reply

COUNT: Final = 1_000
"""The rows of a page, by default."""
IDLE_MS_MAX: Final = 300_000
CURSORS_MAX: Final = 4_096
_ASSURED_SHARE: Final = 64
"""Cursors may take one part in this many of the memory budget even if that has no room."""
_PAGES: Final = 1 << 12
"""A cursor's number counts its pages modulo this, and stays below 2^53 for JavaScript clients."""


@dataclass
class _Cursor:
    """A read replaces this object, since a suspended command may still use it."""

    owner: tuple[object, ...]
    """The generation, the index's id, and the user with its key patterns."""
    rows: list[bytes]
    size: int
    total: int
    count: int
    idle_ms: int
    deadline_ms: int = 0
    """0 until the next cursor command, since a long read does not know how long it has taken."""
    is_done: bool = False
    """True once only the last page is kept, for a retry."""
    page: int = 0
    start: int = 0
    end: int = 0
    """The number of the page that was read last, and its places in `rows`."""


def _owner(space: Keyspace, index: int) -> tuple[object, ...]:
    user = None if space.caller is None else space.caller.user
    return space.generation, index, user and (user.name, user.born, user.patterns)


def _open_cursors(space: Keyspace) -> dict[int, _Cursor]:
    cache = space.state.search_cache
    cache.expire_cursors(space.now_ms, not space.state.is_view)
    return cache.cursors


def _check_budget(space: Keyspace, size: int) -> None:
    """Raise CommandFailed unless the process can go on holding a result. A single one always may stay."""
    cache = space.state.search_cache
    budget = space.state.budget
    is_alone = all(one.is_done for one in cache.cursors.values())
    if is_alone or cache.cursor_bytes + size <= budget.limit // _ASSURED_SHARE:
        return
    lacking = min(size, -budget.room())
    if cache.shrink(lacking) < lacking:
        text = b"OOM this cursor does not fit into the node's memory-bytes (%d); read or delete other cursors"
        raise CommandFailed(ErrorReply(text % budget.limit, by_node=True))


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
    if len(rows) <= count:
        return [page_of(space, total, rows), 0]
    first = page_of(space, total, rows[:count])
    digest = blake2b(digest_size=5)
    size = 0
    for row in rows:
        space.meter.add(1 + len(row) // 4_096)
        digest.update(row)
        size += len(row) + 64
    cache, cursors = space.state.search_cache, _open_cursors(space)
    try:
        _make_room(cursors, size)
        _check_budget(space, size)
    except CommandFailed:
        cache.expire_cursors(space.now_ms)  # idle times must begin even if all commands run on views
        raise
    # Another node, or this one after a restart, must not take the number for that of a different result.
    cache.cursors_opened += 1
    digest.update(b"%d %d %d" % (cache.cursors_opened, count, space.now_ms))
    number = int.from_bytes(digest.digest()) + 1
    while number in cursors:
        number += 1
    cursor = _Cursor(_owner(space, index), rows, size, total, count, idle_ms, end=count)
    cache.set_cursor(space, number, cursor)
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
    page = page_of(space, cursor.total, cursor.rows[start:end])
    deadline_ms = 0 if space.state.is_view else space.now_ms + cursor.idle_ms
    is_done = end >= len(cursor.rows)
    moved = replace(
        cursor, page=number % _PAGES, start=start, end=end, deadline_ms=deadline_ms, is_done=is_done
    )
    if is_done:
        rows = cursor.rows[start:]
        size = total_length(space.meter, rows) + 64 * len(rows)
        moved = replace(moved, rows=rows, size=size, start=0, end=end - start)
    cache = space.state.search_cache
    current = cache.cursors.get(number // _PAGES)
    if current is not None and (number - current.page) % _PAGES <= 1:  # not overtaken while suspended
        cache.set_cursor(space, number // _PAGES, moved)
    return [page, 0 if is_done else number - moved.page + (moved.page + 1) % _PAGES]


def delete_cursor(space: Keyspace, index: int, number: int) -> Reply:
    """Free a result."""
    _find(space, index, number)
    space.state.search_cache.set_cursor(space, number // _PAGES, None)
    return OK
