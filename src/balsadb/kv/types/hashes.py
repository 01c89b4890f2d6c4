"""The hash type: fields with values, sorted by field.

The first tree maps fields to values. A field with a TTL is stored as `[value, expiry time]`. The second tree
exists once any field has had a TTL, and has one key per such field: the expiry time (8 bytes, big endian)
followed by the field. A field that has expired by log time is treated as absent, even if it is not deleted
yet (rule S6). The expiry index has an entry for the hash at each field's expiry time, and active expiry then
deletes the expired fields with `take_due`.
"""

from __future__ import annotations

import struct
from typing import Any, Final

from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.pages import HASH, Collection, Value, empty_leaf
from balsadb.kv.store.stubs import CollectionStub
from balsadb.kv.types.btree import ABSENT, Tree, show_items

FIELDS: Final = 0
DEADLINES: Final = 1
"""`FIELDS` and `DEADLINES` are the indexes in `Collection.roots` of the field tree and expiry time tree."""
_DEADLINE: Final = struct.Struct(">Q")

type StoredValue = bytes | list[Any]
"""A field's value in the tree and on disk: plain bytes, or `[value, expiry time]` if the field has a TTL."""
_VALUE: Final = 0
_EXPIRES_MS: Final = 1


def field_value(stored: StoredValue) -> bytes:
    """Extract a field's value from its stored form, even if the field has expired."""
    if isinstance(stored, bytes):
        return stored
    value: bytes = stored[_VALUE]
    return value


def field_deadline(stored: StoredValue) -> int:
    """Extract a field's expiry time from its stored form; 0 if the field has no TTL."""
    if isinstance(stored, bytes):
        return 0
    deadline_ms: int = stored[_EXPIRES_MS]
    return deadline_ms


class Hash:
    """A view of one hash that hides the fields that have expired by log time."""

    __slots__ = ("_collection", "_space", "tree")

    def __init__(self, space: RecordSpace, collection: Collection) -> None:
        self._space = space
        self._collection = collection
        self.tree = Tree(space, collection, FIELDS)

    @property
    def expires(self) -> bool:
        """Tell whether any field of the hash has ever had a TTL."""
        return len(self._collection.roots) > DEADLINES

    def __len__(self) -> int:
        """Return the number of fields that have not expired."""
        due = 0
        if self.expires:
            due = Tree(self._space, self._collection, DEADLINES).rank(
                _DEADLINE.pack(self._space.log_time_ms + 1)
            )
        return len(self.tree) - due

    def get(self, field: bytes) -> bytes | None:
        """Return the value of a field, or None."""
        return self._value(self.tree.get(field))

    def deadline(self, field: bytes) -> int | None:
        """Return a field's expiry time; 0 if it has no TTL, None if there is no such field."""
        found = self.tree.get(field)
        if self._value(found) is None:
            return None
        return field_deadline(found)

    def _value(self, found: Any) -> bytes | None:
        if found is ABSENT:
            return None
        if type(found) is bytes:
            return found
        return None if self._space.is_due(found[_EXPIRES_MS]) else found[_VALUE]

    def items(self) -> list[tuple[bytes, bytes]]:
        """Return all fields with their values."""
        return self.tree.read(0, None, self.show_items)

    def show_items(self, fields: list[bytes], stored: list[Any]) -> list[tuple[bytes, bytes]]:
        """Convert stored items to (field, value) pairs, omitting expired fields."""
        items = show_items(fields, stored)
        if not self.expires:
            return items
        return [(field, value) for field, found in items if (value := self._value(found)) is not None]

    def show_fields(self, fields: list[bytes], stored: list[Any]) -> list[bytes]:
        """Convert stored items to field names, omitting expired fields."""
        return [field for field, _ in self.show_items(fields, stored)] if self.expires else fields

    def show_values(self, fields: list[bytes], stored: list[Any]) -> list[bytes]:
        """Convert stored items to values, omitting those of expired fields."""
        return [value for _, value in self.show_items(fields, stored)] if self.expires else stored

    def put(self, field: bytes, value: bytes, deadline_ms: int = 0) -> bool:
        """Set a field, with expiry time `deadline_ms` (0 for no expiry); tell whether the field is new."""
        former = self.tree.put(field, [value, deadline_ms] if deadline_ms else value)
        new = self._value(former) is None
        if type(former) is list:
            Tree(self._space, self._collection, DEADLINES).pop(_DEADLINE.pack(former[_EXPIRES_MS]) + field)
        if deadline_ms:
            if not self.expires:
                self._collection.roots.append(empty_leaf())
                self._collection.measure()
            Tree(self._space, self._collection, DEADLINES).add(_DEADLINE.pack(deadline_ms) + field)
        return new

    def pop(self, field: bytes) -> bytes | None:
        """Delete a field; return its value, or None if it did not exist."""
        former = self.tree.pop(field)
        if type(former) is list:
            Tree(self._space, self._collection, DEADLINES).pop(_DEADLINE.pack(former[_EXPIRES_MS]) + field)
        return self._value(former)

    def take_due(self, now_ms: int, limit: int) -> int:
        """Delete up to `limit` expired fields; return the next expiry time, or 0 if there is none."""
        due = Tree(self._space, self._collection, DEADLINES)
        for key, _ in due.item_range(0, min(limit, due.rank(_DEADLINE.pack(now_ms + 1))), partly=True):
            self.tree.pop(key[_DEADLINE.size :])
            due.pop(key)
        return self.next_deadline

    @property
    def next_deadline(self) -> int:
        """The earliest expiry time of any field; 0 if no field has a TTL."""
        if not self.expires:
            return 0
        due = Tree(self._space, self._collection, DEADLINES)
        return int(_DEADLINE.unpack_from(due.at(0)[0])[0]) if len(due) else 0

    @property
    def last_deadline(self) -> int:
        """The time at which all fields have expired; 0 if a field has no TTL."""
        if not self.expires:
            return 0
        due = Tree(self._space, self._collection, DEADLINES)
        if not len(due) or len(due) < len(self.tree):
            return 0
        return int(_DEADLINE.unpack_from(due.at(len(due) - 1)[0])[0])


def has_deadlines(value: Value) -> bool:
    """Tell whether a value is a hash in which any field has ever had a TTL."""
    return isinstance(value, Collection) and value.kind == HASH and len(value.roots) > DEADLINES


def is_stub_with_deadlines(value: Value) -> bool:
    """Tell whether a value is the stub of a hash in which any field has ever had a TTL."""
    return isinstance(value, CollectionStub) and value.kind == HASH and value.trees > DEADLINES
