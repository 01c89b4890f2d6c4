"""The sets and sorted sets that one command combines, without all of them in memory at once (rule S5)."""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.errors import WRONG_TYPE, CommandFailed
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import Collection
from balsadb.kv.types.btree import Tree

HELD_BYTES_MAX: Final = 256 * 1024
"""Of the roots that a command keeps. It looks the others up each time; no reply depends on it."""


class Operand:
    """One collection."""

    __slots__ = ("_held", "_name", "_space", "count", "kind")

    def __init__(self, space: Keyspace, key: bytes, collection: Collection, holds: bool) -> None:
        self.kind = collection.kind
        self.count = collection.roots[0].count
        self._space = space
        self._name = space.name(key)
        self._held = Tree(space, collection) if holds else None

    def tree(self) -> Tree:
        """Return its members, to be used and let go."""
        if self._held is not None:
            return self._held
        collection = self._space.records.value(self._name)
        assert isinstance(collection, Collection)
        return Tree(self._space, collection)


def find_operands(space: Keyspace, keys: list[bytes], kinds: tuple[int, ...]) -> list[Operand | None]:
    """Return what keys hold, or None for each that is not there. Raises CommandFailed for another kind."""
    operands: list[Operand | None] = []
    size = 0
    for key in keys:
        record = space.get(key)
        if record is None:
            operands.append(None)
            continue
        collection = record[0]
        if not isinstance(collection, Collection) or collection.kind not in kinds:
            raise CommandFailed(WRONG_TYPE)
        size += collection.size
        operands.append(Operand(space, key, collection, size <= HELD_BYTES_MAX))
    return operands
