"""Reads whole keys from a local keyspace, without going through DUMP, which has size limits."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import zip_longest
from typing import Any, Final

from balsadb.kv.commands.keys.data_types import stream_content
from balsadb.kv.documents.document import text_of
from balsadb.kv.rdb.content import Content, Elements, Fields, JsonText, Scores
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.own_keys import slice_keys
from balsadb.kv.store.pages import HASH, JSON, LIST, SET, SORTED_SET, Collection, Value
from balsadb.kv.store.records import VALUE, deadline_of
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.hashes import field_deadline, field_value
from balsadb.kv.types.streams import Stream

_SLICE_KEYS: Final = 256


def stored_keys(space: Keyspace, to_date: Callable[[int], int]) -> Iterator[tuple[bytes, Content, int]]:
    """Yield each key of the selected database with its value and its expiry time, which is 0 for none.

    `to_date` converts a stored expiry time to Unix milliseconds.
    """
    start: bytes | None = b""
    while start is not None:
        keys, start, _ = slice_keys(space, start, _SLICE_KEYS)
        for key in keys:
            record = space.get(key)
            assert record is not None
            deadline = deadline_of(record)
            yield key, _content(space, record[VALUE], to_date), to_date(deadline) if deadline else 0


def _content(space: Keyspace, value: Value, to_date: Callable[[int], int]) -> Content:
    if isinstance(value, bytes):
        return value
    assert isinstance(value, Collection)
    if value.kind == JSON:
        return JsonText(text_of(value))
    tree = Tree(space, value)
    if value.kind in (LIST, SET):
        return Elements(value.kind, [item[value.kind == LIST] for item in all_items(tree)])
    if value.kind == SORTED_SET:
        return Scores(all_items(tree))
    if value.kind == HASH:
        values = dict(all_items(tree))
        expiring = {field: found for field, found in values.items() if isinstance(found, list)}
        values.update({field: field_value(found) for field, found in expiring.items()})
        return Fields(
            list(values.items()), {field: to_date(field_deadline(found)) for field, found in expiring.items()}
        )
    return stream_content(space, Stream(space, value), all_items)


def all_items(tree: Tree) -> list[tuple[Any, Any]]:
    """Return a tree's (key, value) pairs. In a tree with only keys or only values, the other is None."""
    return [item for keys, values in tree.chunks(0, len(tree)) for item in zip_longest(keys, values)]
