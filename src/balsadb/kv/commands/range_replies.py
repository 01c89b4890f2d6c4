"""Replies that list a range of a collection: built in memory, or streamed from a read view (rule R6)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import pages_of
from balsadb.kv.store.pages import ITEM_BYTES
from balsadb.kv.store.store_view import StoreView
from balsadb.kv.types.btree import Show, Tree
from balsadb.protocol.reply import MapReply, Pairs, Reply, SetReply, Streamed

type Wrap = Callable[[list[Any]], list[Reply] | SetReply | MapReply | Pairs]
"""A function that wraps a list of elements or pairs in a reply type: array, set, map or pairs."""


def array(items: list[Reply]) -> list[Reply]:
    """Return the items unchanged, as an array reply."""
    return items


def check_range(space: RecordSpace, count: int, command: bytes, instead: bytes) -> None:
    """Raise CommandFailed if a reply of `count` items is too long to be built in memory."""
    if count > space.limits.items and not space.streamed_bytes:
        # Charge the work before checking the item limit. A read that is charged this much is restarted on a
        # read view if possible, where the item limit does not apply.
        space.meter.add(count)
        space.check_items(count, command.upper(), instead)


def range_reply(
    tree: Tree, start: int, count: int, show: Show, wrap: Wrap, backwards: bool = False, hidden: int = 0
) -> Reply:
    """Return the reply for `count` existing items from position `start` on.

    `hidden` is the number of these items that the converter `show` omits, such as expired hash fields.
    """
    if tree.space.streamed_bytes:
        short = _read_short(tree, start, count, show, backwards)
        if short is not None:
            return wrap(short)
        store = tree.space.store
        assert isinstance(store, StoreView)
        size = store.keep_only(pages_of(tree.space.generation, tree.collection.collection_id))
        return Streamed(wrap([]), count - hidden, _chunks(tree, start, count, show, wrap, backwards), size)
    items = tree.read(start, count, show)
    if backwards:
        items.reverse()
    return wrap(items)


def _read_short(tree: Tree, start: int, count: int, show: Show, backwards: bool) -> list[Any] | None:
    """Return the items on a read view, or None once they turn out to be worth streaming."""
    space = tree.space
    store = space.store
    assert isinstance(store, StoreView)
    if count * ITEM_BYTES > space.streamed_bytes:
        return None
    items: list[Any] = []
    most = store.loaded_bytes + space.streamed_bytes
    for keys, values in tree.slices(start, count, backwards):
        if store.loaded_bytes > most:
            return None
        space.meter.add(max(len(keys), len(values)) // 2)
        items += show(keys, values)
    return items


def _chunks(tree: Tree, start: int, count: int, show: Show, wrap: Wrap, backwards: bool) -> Iterator[Reply]:
    for keys, values in tree.slices(start, count, backwards):
        yield wrap(show(keys, values))
