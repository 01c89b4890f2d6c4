"""What the commands that work on any key need to know about each type of collection.

A new type needs its kind and name in `kv.store.pages`, a row in `DATA_TYPES`, and its payload in `kv.rdb`.
COPY, MOVE, RENAME, expiry, sizes and checksums work on pages, whatever the type.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from balsadb.kv.commands.json.keys import write_text
from balsadb.kv.documents.document import text_of
from balsadb.kv.rdb.content import (
    UNTOLD,
    Consumer,
    Content,
    Elements,
    Entries,
    Fields,
    JsonText,
    ReadingGroup,
    Scores,
)
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import HASH, JSON, LIST, SET, SORTED_SET, STREAM, Collection
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.btree import Tree
from balsadb.kv.types.hashes import Hash
from balsadb.kv.types.long_lists import derive, release, sort, total_length
from balsadb.kv.types.sorted_sets import BY_MEMBER, TREES, SortedSet
from balsadb.kv.types.streams import (
    FIRST,
    LAST,
    Stream,
    begin,
)


class DataType:
    """One type of collection."""

    def __init__(self, kind: int, group: bytes, encodings: tuple[bytes, bytes], pops: bool = False) -> None:
        self.kind = kind
        self.group = group
        """The group of its commands, as in COMMAND DOCS. Their long reads run on a read view."""
        self.encodings = encodings
        """What OBJECT ENCODING says of a small and of a large one."""
        self.pops = pops
        """True if a blocked command takes an element away, so that each element wakes only one."""

    def content(self, space: Keyspace, collection: Collection) -> Content:
        """Return all of a collection, for DUMP."""
        raise NotImplementedError

    def size(self, meter: WorkMeter, content: Content) -> int:
        """Return the bytes that storing a collection charges to the write budget."""
        raise NotImplementedError

    def store(self, space: Keyspace, key: bytes, content: Content) -> None:
        """Store a collection under a key that does not exist. Its elements may be reordered or removed."""
        raise NotImplementedError

    def release(self, meter: WorkMeter, content: Content) -> None:
        """Free the elements a few at a time, so that a large value does not stall the node (rule B4)."""
        raise NotImplementedError


class _ListOrSet(DataType):
    def content(self, space: Keyspace, collection: Collection) -> Content:
        tree = Tree(space, collection)
        return Elements(self.kind, tree.value_range() if self.kind == LIST else tree.key_range())

    def size(self, meter: WorkMeter, content: Content) -> int:
        assert isinstance(content, Elements)
        return total_length(meter, content.elements)

    def store(self, space: Keyspace, key: bytes, content: Content) -> None:
        assert isinstance(content, Elements)
        tree = Tree(space, space.own(key, self.kind))
        if self.kind == LIST:
            tree.extend([], content.elements)
        elif space.features.bulk_changes:
            content.elements = sort(space.meter, content.elements)
            tree.extend(content.elements, [])
        else:
            # Insert the members unsorted, as older versions do, so that all replicas build the same pages.
            for element in content.elements:
                tree.add(element)

    def release(self, meter: WorkMeter, content: Content) -> None:
        assert isinstance(content, Elements)
        release(meter, content.elements)


class _SortedSet(DataType):
    def content(self, space: Keyspace, collection: Collection) -> Content:
        return Scores(Tree(space, collection).item_range())

    def size(self, meter: WorkMeter, content: Content) -> int:
        assert isinstance(content, Scores)
        return 2 * total_length(meter, content.pairs, 0)

    def store(self, space: Keyspace, key: bytes, content: Content) -> None:
        assert isinstance(content, Scores)
        SortedSet(space, space.own(key, SORTED_SET, TREES)).fill(content.pairs)

    def release(self, meter: WorkMeter, content: Content) -> None:
        assert isinstance(content, Scores)
        release(meter, content.pairs)


class _Hash(DataType):
    def content(self, space: Keyspace, collection: Collection) -> Content:
        found, ahead_ms = Hash(space, collection), space.state.ahead_ms
        pairs = found.items()
        if not found.expires:
            return Fields(pairs, {})
        return Fields(pairs, {field: at - ahead_ms for field, _ in pairs if (at := found.deadline(field))})

    def size(self, meter: WorkMeter, content: Content) -> int:
        assert isinstance(content, Fields)
        return total_length(meter, content.pairs, 0) + total_length(meter, content.pairs, 1)

    def store(self, space: Keyspace, key: bytes, content: Content) -> None:
        assert isinstance(content, Fields)
        found = Hash(space, space.own(key, HASH))
        if space.features.bulk_changes and not content.deadlines:
            content.pairs = sort(space.meter, content.pairs, BY_MEMBER)
            found.tree.fill(content.pairs)
            return
        for field, value in content.pairs:
            date_ms = content.deadlines.get(field)
            found.put(field, value, 0 if date_ms is None else max(1, date_ms + space.state.ahead_ms))
        space.schedule_field_expiry(key, found.next_deadline, len(content.deadlines))

    def release(self, meter: WorkMeter, content: Content) -> None:
        assert isinstance(content, Fields)
        release(meter, content.pairs)
        _empty(meter, content.deadlines)


class _Stream(DataType):
    def content(self, space: Keyspace, collection: Collection) -> Content:
        return stream_content(space, Stream(space, collection), _few_items)

    def size(self, meter: WorkMeter, content: Content) -> int:
        assert isinstance(content, Entries)
        size = 0
        for _, words in content.entries:
            size += total_length(meter, words)
            meter.add(1)
        return size

    def store(self, space: Keyspace, key: bytes, content: Content) -> None:
        assert isinstance(content, Entries)
        collection = space.own(key, STREAM)
        begin(collection)
        stream, ahead_ms = Stream(space, collection), space.state.ahead_ms
        stream.entries.fill(content.entries)
        stream.last, stream.deleted, stream.added = content.last, content.deleted, content.added
        for found in content.groups:
            read = stream.count_up_to(found.delivered) if found.read == UNTOLD else found.read
            stream.make_group(found.name, found.delivered, read)
            group = stream.find_group(found.name)
            assert group is not None
            for consumer in found.consumers:
                active_ms = -1 if consumer.active_ms < 0 else consumer.active_ms + ahead_ms
                times = derive(space.meter, consumer.pending, partial(_deliveries, found, ahead_ms))
                group.restore_consumer(consumer.name, consumer.seen_ms + ahead_ms, active_ms, times)
                release(space.meter, times)
                space.meter.add(1)
        collection.measure()

    def release(self, meter: WorkMeter, content: Content) -> None:
        assert isinstance(content, Entries)
        release(meter, content.entries)
        for group in content.groups:
            _empty(meter, group.pending)
            for consumer in group.consumers:
                release(meter, consumer.pending)


class _Json(DataType):
    def content(self, space: Keyspace, collection: Collection) -> Content:
        return JsonText(text_of(collection))

    def size(self, meter: WorkMeter, content: Content) -> int:
        assert isinstance(content, JsonText)
        return len(content.text)

    def store(self, space: Keyspace, key: bytes, content: Content) -> None:
        assert isinstance(content, JsonText)
        write_text(space, key, content.text, 0)

    def release(self, meter: WorkMeter, content: Content) -> None:
        pass


DATA_TYPES: Final[dict[int, DataType]] = {
    one.kind: one
    for one in (
        _Hash(HASH, b"hash", (b"listpack", b"hashtable")),
        _ListOrSet(LIST, b"list", (b"listpack", b"quicklist"), pops=True),
        _ListOrSet(SET, b"set", (b"listpack", b"hashtable")),
        _SortedSet(SORTED_SET, b"sorted-set", (b"listpack", b"skiplist"), pops=True),
        _Stream(STREAM, b"stream", (b"stream", b"stream")),
        _Json(JSON, b"json", (b"raw", b"raw")),
    )
}
"""The types by `Collection.kind`."""


def type_of(content: Elements | Scores | Fields | Entries | JsonText) -> DataType:
    """Return the type of a deserialized collection."""
    if isinstance(content, Elements):
        return DATA_TYPES[content.kind]
    return DATA_TYPES[_KINDS[type(content)]]


_KINDS: Final[dict[type, int]] = {Scores: SORTED_SET, Fields: HASH, Entries: STREAM, JsonText: JSON}


def _empty(meter: WorkMeter, items: dict[bytes, Any]) -> None:
    while items:
        items.popitem()
        meter.add(1)


def _few_items(tree: Tree) -> list[tuple[bytes, Any]]:
    # The error suggests XACK because only a consumer group's pending list can exceed the item limit here: the
    # stream's length has already been checked.
    tree.space.check_items(len(tree), b"DUMP", b"XACK first")
    return tree.item_range()


def stream_content(
    space: Keyspace, stream: Stream, items: Callable[[Tree], list[tuple[bytes, Any]]]
) -> Entries:
    """Return a stream's entries and consumer groups; `items` is a function that reads a whole B+-tree."""
    content = Entries(items(stream.entries), stream.last, stream.deleted, stream.added)
    for name in stream.group_names:
        group = stream.find_group(name)
        assert group is not None
        found = ReadingGroup(group.name, group.delivered, group.entries_read)
        pending = items(group.pending)
        for id, (_, delivered_ms, times) in pending:
            found.pending[id] = delivered_ms - space.state.ahead_ms, times
            space.meter.add(1)
        release(space.meter, pending)
        for consumer in group.consumers:
            ids = group.of_consumer(consumer.name, FIRST, LAST, consumer.pending_count)
            seen_ms = consumer.seen_ms - space.state.ahead_ms
            found.consumers.append(Consumer(consumer.name, seen_ms, -1, ids))
        content.groups.append(found)
    return content


def _deliveries(group: ReadingGroup, ahead_ms: int, ids: list[bytes]) -> list[tuple[bytes, int, int]]:
    return [(id, group.pending[id][0] + ahead_ms, group.pending[id][1]) for id in ids]
