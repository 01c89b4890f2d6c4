"""The input sets of a union, intersection or difference, read with bounded memory (rule S5)."""

from __future__ import annotations

from typing import Any, Final

from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.records import VALUE
from balsadb.kv.types.btree import ABSENT, Tree
from balsadb.kv.types.long_lists import move, release, total_length
from balsadb.protocol.errors import WRONG_TYPE, CommandFailed

HELD_BYTES_MAX: Final = 256 * 1024
"""Limit on the total size of the input sets' root records that a command keeps referenced. Further inputs are
looked up again at each use. No reply depends on this limit."""


class Operand:
    """A set or sorted set that is an input of a union, intersection or difference."""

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


class Union:
    """Collects the items of all inputs of a union, within the reply limit."""

    __slots__ = ("_part", "_seen", "_size", "_space", "items")

    def __init__(self, space: Keyspace, part: int = -1) -> None:
        """Start an empty union. Its items are set members, or tuples with the member at index `part`."""
        self._space, self._part = space, part
        self.items: list[Any] = []
        """The items in the order of their inputs, with duplicates."""
        self._size = 0
        self._seen: set[bytes] = set()
        """The members added so far. Used only below feature level 4, where duplicate members don't count
        towards the reply limit."""

    def add(self, items: list[Any]) -> None:
        """Move one input's items from `items` into the union. Raises CommandFailed at the reply limit."""
        space, part = self._space, self._part
        if space.features.exact_charges:
            self._size += total_length(space.meter, items, part)
        else:
            new = {item if part < 0 else item[part] for item in items} - self._seen
            self._size += sum(len(member) for member in new)
            self._seen |= new
        move(space.meter, items, self.items)
        if self._size > space.limits.reply_bytes:
            release(space.meter, self.items)
            space.check_reply(self._size)


def without(items: list[Any], others: list[Operand | None], command: bytes, part: int = -1) -> list[Any]:
    """Return the items whose member is in none of `others`. `items` may be emptied.

    The items are members, or tuples with the member at index `part`.
    """
    lookups = 0
    for other in others:
        if other is not None:
            lookups += len(items)
            tree = other.tree()
            tree.space.check_lookups(lookups, command)
            kept = [item for item in items if tree.get(item if part < 0 else item[part]) is ABSENT]
            tree.space.meter.add(1)
            release(tree.space.meter, items)
            items = kept
    return items
