"""Replies that list a range of a collection: built in memory, or streamed from a read view (rule R6)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, TypeAlias

from balsadb.kv.protocol.reply import MapReply, Pairs, Reply, SetReply, Streamed
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.types.btree import Show, Tree

Wrap: TypeAlias = Callable[[list[Any]], list[Reply] | SetReply | MapReply | Pairs]
"""A function that wraps a list of elements or pairs in a reply type: array, set, map or pairs."""


def array(items: list[Reply]) -> list[Reply]:
    """Return the items unchanged, as an array reply."""
    return items


def check_range(space: RecordSpace, count: int, command: bytes, instead: bytes) -> None:
    """Raise CommandFailed if a reply of `count` items is too long to be built in memory."""
    if count > space.limits.items and not space.on_view:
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
    if tree.space.on_view:
        return Streamed(wrap([]), count - hidden, _chunks(tree, start, count, show, wrap, backwards))
    items = tree.read(start, count, show)
    if backwards:
        items.reverse()
    return wrap(items)


def _chunks(tree: Tree, start: int, count: int, show: Show, wrap: Wrap, backwards: bool) -> Iterator[Reply]:
    for keys, values in tree.slices(start, count, backwards):
        yield wrap(show(keys, values))
