"""Deep copies of a value of any type, for COPY and MOVE."""

from __future__ import annotations

from typing import Final

from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.page_ownership import check_key
from balsadb.kv.store.key_encoding import page_name
from balsadb.kv.store.pages import Branch, Collection, Leaf, Node, Value
from balsadb.kv.store.records import VALUE, deadline_of
from balsadb.kv.store.shared_ids import fits, may_share
from balsadb.kv.store.work_meter import UNIT_BYTES
from balsadb.kv.types.long_lists import release
from balsadb.protocol.errors import CommandFailed, damaged_key
from balsadb.protocol.reply import ErrorReply

_PAGE_UNITS: Final = 8
"""Units of work for reading or copying a page."""


def copy_key(space: Keyspace, key: bytes, to: bytes, database: int, replace: bool) -> bool:
    """Copy a key with its expiry time to the key `to` in `database`; return whether it was copied.

    Nothing is copied if `key` is missing, or if `to` exists and `replace` is False.
    """
    record = space.get(key)
    if record is None:
        return False
    selected = space.database
    space.select(database)
    former = space.header(to)
    space.select(selected)
    if former is not None and not replace:
        return False
    value = _copy(space, key, record[VALUE], to, database)
    space.select(database)
    refusal = space.replace(to, value, deadline_of(record), former)
    space.select(selected)
    if refusal is not None:
        raise CommandFailed(refusal)
    return True


def _copy(space: Keyspace, key: bytes, value: Value, to: bytes, database: int) -> Value:
    """Copy a value and its pages for a key in `database`. Raises CommandFailed."""
    pages = _pages(space, key, value) if isinstance(value, Collection) else []
    # The write budget must cover the key's name three times: for the new record, for its expiry index entry,
    # and for the source key that MOVE then deletes.
    space.check_room(to, 3 * len(to) + space.rewritten_bytes(value))
    if not isinstance(value, Collection) or not pages:
        return value
    copy = value.copy()
    copy.collection_id = space.allocate_id()
    selected = space.database
    space.select(database)
    for number, node in pages:
        space.meter.add(_PAGE_UNITS)
        space.write_page(page_name(space.generation, copy.collection_id, number), node.copy())
    space.count_pages(len(pages))
    space.select(selected)
    release(space.meter, pages)
    return copy


def _pages(space: Keyspace, key: bytes, collection: Collection) -> list[tuple[int, Node]]:
    is_suspect = may_share(collection) and space.checks_pages
    if is_suspect:
        check_key(space, key, collection)
    found: list[tuple[int, Node]] = []
    size = 0
    left = [child for root in collection.roots for child in _children(root)]
    while left:
        parent, place = left.pop()
        number = parent.numbers[place]
        node = space.page(page_name(space.generation, collection.collection_id, number))
        if is_suspect and not fits(node, parent, place):
            raise CommandFailed(damaged_key(key))
        assert isinstance(node, Leaf | Branch)
        size += len(node)
        space.meter.add(_PAGE_UNITS + len(node) // UNIT_BYTES)
        if size > space.limits.change_bytes:
            text = (
                b"ERR the value takes more than the %d bytes that one log entry may write; nothing was done"
            )
            raise CommandFailed(ErrorReply(text % space.limits.change_bytes))
        found.append((number, node))
        left += _children(node)
    space.spend(size)
    return found


def _children(node: Node) -> list[tuple[Branch, int]]:
    return [(node, place) for place in range(len(node.numbers))] if isinstance(node, Branch) else []
