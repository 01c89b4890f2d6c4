"""Stores the vectors of an index under serial numbers that are never used again (rule X3)."""

from __future__ import annotations

from hashlib import blake2b

from balsadb.kv.search.indexes import layout
from balsadb.kv.search.indexes.layout import DIGESTS, NUMBER_BYTES, numbered
from balsadb.kv.search.indexes.schema import Schema
from balsadb.kv.search.indexes.terms import field_of
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.pages import Collection
from balsadb.kv.types.btree import ABSENT, Tree


class VectorWriter:
    """The vectors of an index whose root may be modified."""

    def __init__(self, space: RecordSpace, root: Collection, schema: Schema) -> None:
        self._space = space
        self._root = root
        self._schema = schema
        self._vectors = Tree(space, root, layout.VECTORS)
        self._blocks = Tree(space, root, layout.BLOCKS)

    def replace(self, number: bytes, old: dict[bytes, int | bytes], new: dict[bytes, int | bytes]) -> None:
        """Store the vectors of `new` that are bytes, and put their serial numbers in their place."""
        for name, serial in old.items():
            if name not in new and isinstance(serial, int):
                self._vectors.pop(numbered(field_of(name), serial))
                self._flip(field_of(name), serial)
        for name, data in new.items():
            if isinstance(data, bytes):
                field = field_of(name)
                serials = self._root.extra[layout.SERIALS]
                serial = new[name] = serials[field]
                serials[field] += 1
                self._vectors.put(numbered(field, serial), number + data)
                self._flip(field, serial, serial.to_bytes(NUMBER_BYTES) + number + name)

    def _flip(self, field: int, serial: int, added: bytes = b"") -> None:
        """Change a vector's bit. A block's digest covers all that was `added` since the block was empty."""
        format = self._schema.fields[field].vector
        assert format is not None
        block, slot = divmod(serial, format.block_slots)
        before = self._blocks.get(name := numbered(field, block))
        bits = (0 if before is ABSENT else int.from_bytes(before, "little")) ^ 1 << slot
        if bits:
            self._blocks.put(name, bits.to_bytes((bits.bit_length() + 7) // 8, "little"))
        else:
            self._blocks.pop(name)
        if self._space.features.vector_digests:
            name = numbered(DIGESTS + field, block)
            if not bits:
                self._blocks.pop(name)
            elif added and (digest := b"" if before is ABSENT else self._blocks.get(name)) is not ABSENT:
                self._blocks.put(name, blake2b(digest + added, digest_size=16).digest())
