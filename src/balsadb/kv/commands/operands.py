"""The input sets of a union, intersection or difference, read with bounded memory (rule S5)."""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.errors import WRONG_TYPE, CommandFailed
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.records import VALUE
from balsadb.kv.types.btree import Tree

HELD_BYTES_MAX: Final = 256 * 1024
"""Limit on the total size of the input sets' root records that a command keeps referenced. Further inputs are
looked up again at each use. No reply depends on this limit."""


class Operand:
    """One input set or sorted set."""

    __slots__ = ("_held", "_name", "_space", "count", "kind")

    def __init__(self, space: Keyspace, key: bytes, collection: Collection, holds: bool) -> None:
        self.kind = collection.kind
        self.count = collection.roots[0].count
        self._space = space
        self._name = space.name(key)
        self._held = Tree(space, collection) if holds else None

    def tree(self) -> Tree:
        """Return the B+-tree of members. The caller must not keep it, or memory could exceed
        `HELD_BYTES_MAX`."""
        if self._held is not None:
            return self._held
        collection = self._space.records.value(self._name)
        assert isinstance(collection, Collection)
        return Tree(self._space, collection)


def find_operands(space: Keyspace, keys: list[bytes], kinds: tuple[int, ...]) -> list[Operand | None]:
    """Return an operand for each key, None for a missing one. Raises CommandFailed for a wrong type."""
    operands: list[Operand | None] = []
    size = 0
    for key in keys:
        record = space.get(key)
        if record is None:
            operands.append(None)
            continue
        collection = record[VALUE]
        if not isinstance(collection, Collection) or collection.kind not in kinds:
            raise CommandFailed(WRONG_TYPE)
        size += collection.size
        operands.append(Operand(space, key, collection, size <= HELD_BYTES_MAX))
    return operands
