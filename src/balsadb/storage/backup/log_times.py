"""Shifts the log times in a shard's records, so that the shards of one backup share a clock.

Each shard's log time may have its own offset from the wall clock (rule S6). Records hold log times as the
expiry times of keys and hash fields, and as the times of a stream's consumers and pending entries.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.kv.store.key_encoding import collection_id_of, generation_of, is_page, page_name
from balsadb.kv.store.pages import STREAM, Branch, Collection, Leaf, Node
from balsadb.kv.store.records import INDEX, POSITION, VALUE, deadline_of, decode_record, encode_record
from balsadb.kv.types.hashes import DEADLINES, has_deadlines
from balsadb.kv.types.streams import all_consumers
from balsadb.storage.state.reading import StateReader

_TIME_MAX: Final = 2**63 - 1
_TIME_BYTES: Final = 8
_TIME: Final = 1
"""Where the time is in the list that stores a hash field with a TTL, or a pending entry."""


class TimeShift:
    """Shifts the records of one database. They must come in order, so that pages follow their collection."""

    def __init__(self, store: StateReader, shift_ms: int) -> None:
        self._store = store
        self._shift_ms = shift_ms
        self._timed: set[int] = set()
        """The ids of the collections whose pages may hold times."""
        self._by_time: set[bytes] = set()
        """The storage keys of the pages whose keys begin with a time."""

    def shifted(self, name: bytes, data: bytes) -> bytes:
        """Return an encoded record with its times shifted. `name` is its storage key."""
        if is_page(name) and collection_id_of(name) not in self._timed:
            return data
        record = decode_record(data)
        value = record[VALUE]
        if isinstance(value, Leaf | Branch):
            self._shift_node(value, name in self._by_time)
        elif isinstance(value, Collection) and (has_deadlines(value) or value.kind == STREAM):
            self._shift_collection(value, generation_of(name))
        if deadline_ms := deadline_of(record):
            return encode_record((value, record[INDEX], record[POSITION], self._time(deadline_ms)))
        return encode_record(record)

    def _shift_collection(self, collection: Collection, generation: int) -> None:
        if collection.pages:
            self._timed.add(collection.collection_id)
        is_stream = collection.kind == STREAM
        for number, root in enumerate(collection.roots):
            is_by_time = not is_stream and number == DEADLINES
            if is_by_time:
                self._by_time.update(self._pages_below(root, generation, collection.collection_id))
            self._shift_node(root, is_by_time)
        for consumer in all_consumers(collection) if is_stream else ():
            consumer.seen_ms = self._time(consumer.seen_ms)
            if consumer.active_ms >= 0:
                consumer.active_ms = self._time(consumer.active_ms)

    def _pages_below(self, page: object, generation: int, collection_id: int) -> Iterator[bytes]:
        for number in page.numbers if isinstance(page, Branch) else ():
            name = page_name(generation, collection_id, number)
            yield name
            if (record := self._store.get(name)) is not None:
                yield from self._pages_below(record[VALUE], generation, collection_id)

    def _shift_node(self, node: Node, is_by_time: bool) -> None:
        if isinstance(node, Branch):
            if is_by_time:
                node.firsts = [first and self._key(first) for first in node.firsts]
        elif is_by_time:
            node.keys = [self._key(key) for key in node.keys]
        else:
            for item in node.values:
                if isinstance(item, list) and isinstance(item[_TIME], int):
                    item[_TIME] = self._time(item[_TIME])

    def _key(self, key: bytes) -> bytes:
        time_ms = int.from_bytes(key[:_TIME_BYTES].ljust(_TIME_BYTES, b"\0"), "big")
        return self._time(time_ms).to_bytes(_TIME_BYTES, "big") + key[_TIME_BYTES:]

    def _time(self, time_ms: int) -> int:
        return min(max(1, time_ms + self._shift_ms), _TIME_MAX)
