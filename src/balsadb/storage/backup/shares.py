"""One shard's records of one database, as they go into the merged state of a backup."""

from __future__ import annotations

from collections.abc import Iterator

from balsadb.kv.store.key_encoding import (
    collection_id_of,
    in_generation,
    key_of,
    keys_of,
    names_of,
    page_name,
    page_number_of,
    pages_of,
)
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.records import VALUE, decode_record, encode_record, holds_page
from balsadb.protocol.hash_slots import key_slot
from balsadb.storage.backup.log_times import TimeShift
from balsadb.storage.backup.parts import Part


class Share:
    """Leaves out the keys of other shards' slots, which a state has until its sweep ends.

    The shards of a spread database allocate the same collection ids, so each share adds its `id_offset`.
    """

    def __init__(self, part: Part, database: int, id_offset: int) -> None:
        self._part = part
        self._id_offset = id_offset
        self._slots = part.slots(database)
        self._is_swept = all(one.database != database for one in part.map.sweeps)
        self._hidden_ids: set[int] = set()
        self.generation = part.databases.generations[database]
        self.keys = part.databases.size(database, part.metadata.keys)
        self.pages = part.databases.pages[database]
        self.kinds = list(part.databases.kinds[database])
        self._shift = TimeShift(part.store, -part.metadata.ahead_ms)
        if not self._is_swept:
            self._leave_out_hidden()

    def _leave_out_hidden(self) -> None:
        for name, data in self._part.store.records_within(keys_of(self.generation)):
            if key_slot(key_of(name)) not in self._slots:
                self.keys -= 1
                if holds_page(data) and isinstance(value := decode_record(data)[VALUE], Collection):
                    if value.pages:  # else the id may be that of the key from which this one was copied
                        self._hidden_ids.add(value.collection_id)
                    self.pages -= value.pages
                    if value.kind < len(self.kinds):
                        self.kinds[value.kind] = max(0, self.kinds[value.kind] - 1)

    def key_records(self, generation: int) -> Iterator[tuple[bytes, bytes]]:
        """Yield the records of the keys in order, with their storage keys in another generation."""
        self._shift = TimeShift(self._part.store, -self._part.metadata.ahead_ms)
        for name, stored in self._part.store.records_within(keys_of(self.generation)):
            if self._is_swept or key_slot(key_of(name)) in self._slots:
                data = self._shifted(name, stored)
                new_name = name if generation == self.generation else in_generation(name, generation)
                yield new_name, self._renumbered(data) if self._id_offset and holds_page(data) else data

    def page_records(self, generation: int) -> Iterator[tuple[bytes, bytes]]:
        """Yield the records of the pages likewise, once `key_records` is exhausted."""
        names = pages_of(self.generation, 0)[0], names_of(self.generation)[-1][1]
        for name, data in self._part.store.records_within(names):
            if (collection_id := collection_id_of(name)) not in self._hidden_ids:
                new_name = page_name(generation, collection_id + self._id_offset, page_number_of(name))
                yield new_name, self._shifted(name, data)

    def _shifted(self, name: bytes, data: bytes) -> bytes:
        return self._shift.shifted(name, data) if self._part.metadata.ahead_ms else data

    def _renumbered(self, data: bytes) -> bytes:
        record = decode_record(data)
        collection = record[VALUE]
        if not (isinstance(collection, Collection) and collection.collection_id):
            return data
        collection.collection_id += self._id_offset
        return encode_record(record)
