"""Stubs: what a key's record holds on disk in place of a large value (`kv.store.large_values`)."""

from __future__ import annotations

import struct
from typing import Final

from balsadb.errors import LocalFault
from balsadb.kv.store.pages import JSON, Collection, Page, Value
from balsadb.util.compiled import mypyc_attr

MARK: Final = b"\xc1"
"""The first byte of a stub. MessagePack never uses it, so no page begins with it."""
_STRING: Final = struct.Struct("<cQ")
_COLLECTION: Final = struct.Struct("<cQBBQQQqq")


@mypyc_attr(acyclic=True)
class StringLength(Page):
    """Placeholder for a string; keeps only its length."""

    __slots__ = ()

    def __init__(self, size: int) -> None:
        self.size = size
        self.patchable = False


@mypyc_attr(acyclic=True)
class StringStub(StringLength):
    """Placeholder for a string that is stored separately. Immutable."""

    __slots__ = ()

    def encode(self) -> bytes:
        """Return the on-disk form."""
        return _STRING.pack(MARK, self.size)


@mypyc_attr(acyclic=True)
class CollectionStub(Collection):
    """Placeholder for a collection whose roots are stored separately. Immutable."""

    __slots__ = ("_count", "_total_bytes", "trees")

    def __init__(self, kind: int, size: int, trees: int, count: int, total_bytes: int) -> None:
        super().__init__(kind, [], size)
        self.trees = trees
        self._count = count
        self._total_bytes = total_bytes

    @property
    def count(self) -> int:
        """Number of items in the first tree."""
        return self._count

    def total_bytes(self) -> int:
        """Return the size with all items; `UNKNOWN` if only the pages can tell."""
        return self._total_bytes

    def encode(self) -> bytes:
        """Return the on-disk form."""
        pages = self.collection_id, self.pages, self.item_bytes
        return _COLLECTION.pack(
            MARK, self.size, self.kind, self.trees, self._count, *pages, self._total_bytes
        )


def is_stub(value: Value) -> bool:
    """Tell whether a value stands for one that is stored separately."""
    return isinstance(value, (StringStub, CollectionStub))


def stub_of(value: Value) -> Value:
    """Return the stub of a key's value."""
    if is_stub(value):
        return value
    if not isinstance(value, Collection):
        return StringStub(len(value))
    stub = CollectionStub(value.kind, value.size, len(value.roots), value.count, value.total_bytes())
    stub.collection_id = value.collection_id
    stub.pages = value.pages
    stub.item_bytes = value.item_bytes
    return stub


def decode_stub(data: bytes) -> Page:
    """Decode a stub. Raises LocalFault if it is corrupt."""
    if len(data) == _STRING.size:
        return StringStub(_STRING.unpack(data)[1])
    if len(data) != _COLLECTION.size:
        raise LocalFault(f"the stub of a large value has {len(data)} bytes")
    _, size, kind, trees, count, collection_id, pages, item_bytes, total_bytes = _COLLECTION.unpack(data)
    if not 0 < kind <= JSON:
        raise LocalFault(f"the stub of a large value has the type {kind}")
    stub = CollectionStub(kind, size, trees, count, total_bytes)
    stub.collection_id = collection_id
    stub.pages = pages
    stub.item_bytes = item_bytes
    return stub
