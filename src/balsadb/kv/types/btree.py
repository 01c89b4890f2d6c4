"""A counted B+-tree whose nodes are pages. It holds a collection's items, found by key or by position.

Every branch stores the number of items below each child. So lookup by key, lookup by position and rank each
take one descent. A write also takes one descent, and modifies one leaf and, if the item count changes, the
branches above it.

A node that exceeds `LEAF_ITEMS`, `BRANCH_ITEMS` or `NODE_BYTES` is split in the middle, or at the end if the
insert was there, which keeps the nodes of a queue full. A node is freed when it is empty. It is never merged
with a sibling, because the sibling would have to be read from disk (Johnson and Shasha, "B-trees with inserts
and deletes: why free-at-empty is better than merge-at-half").
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from typing import Any, Final

from balsadb.kv.store.database_view import CHECKSUM_ITEMS_MAX, RecordSpace
from balsadb.kv.store.key_encoding import page_name
from balsadb.kv.store.pages import (
    ITEM_BYTES,
    PAGE_BYTES,
    SEARCH_INDEX,
    SORTED_SET,
    STREAM,
    UNKNOWN,
    Branch,
    Collection,
    Leaf,
    Node,
    Page,
    empty_leaf,
    make_branch,
    make_leaf,
    weight,
)
from balsadb.kv.store.shared_ids import EXCLUSIVE, DamagedTree, fits, may_share
from balsadb.kv.store.work_meter import UNIT_BYTES
from balsadb.kv.types.long_lists import SLICE_ITEMS, release
from balsadb.util.compiled import mypyc_attr

LEAF_ITEMS: Final = 64
"""Maximum number of items in a leaf."""
BRANCH_ITEMS: Final = 128
"""Maximum number of children of a branch."""
NODE_BYTES: Final = 8 * 1024
"""Maximum size of a node with more than one item."""
_REMOVED_A_LOOK: Final = 16
"""Removing this many adjacent items counts as one item read towards a script's step limit."""
_LEAF_UNITS: Final = 8
"""Units of work (`WorkMeter`) for reading or removing the items of one leaf."""
SLICE_BYTES: Final = 128 * 1024
"""A long range is processed in slices. Leaves are added to a slice until it has `SLICE_ITEMS` items or this
many bytes."""
_PAIR_BYTES: Final = 80
_ENTRY_BYTES: Final = 160
_FIELD_BYTES: Final = 56
"""The memory that a result takes beyond `Leaf.size`: for an item, a stream entry, and each of its strings."""
_LARGE_BYTES: Final = 16 * 1024
_LARGE_LOOKS: Final = 8
"""In a script, a large item counts as this many extra item reads for every `_LARGE_BYTES` of its size."""
_FOLDED_BYTES: Final = 4_096
"""After a change to an item above this size, the changes queued for the running checksum are hashed at once,
so that the queue never keeps many large items in memory."""
_MEASURED_BYTES: Final = 1024 * 1024
"""When a range of up to about this many bytes is removed, its leaves are read, to keep
`Collection.item_bytes` exact. A larger range is freed without reading it, and `item_bytes` becomes
`UNKNOWN`."""
ROOT: Final = b""
"""Stands for the storage key of a tree's root, which has none: it is inside the collection's record."""

_CHECKSUM_ITEMS_MAX: Final = (
    CHECKSUM_ITEMS_MAX  # module-level alias: mypyc looks up an imported name on every use
)
_EXCLUSIVE: Final = EXCLUSIVE
_PUT: Final = -1
_INSERT: Final = -2
_REMOVE: Final = -3
"""`_PUT`, `_INSERT` and `_REMOVE` tag the item changes that enter the running checksum
(`kv.state.checksum`)."""


class _Absent:
    """The type of `ABSENT`."""


ABSENT: Final = _Absent()
"""Returned for a missing item. None can't be used, because it is the value of a set's member."""


_Path = list[tuple[bytes, int]]
"""A path from the root: each branch's storage key, and the index of the child that was taken."""


type Show = Callable[[list[bytes], list[Any]], list[Any]]
"""A function that converts the keys and values of adjacent items to the elements of a result. It may return
one of its two input lists without copying it."""


def show_keys(keys: list[bytes], _: list[Any]) -> list[bytes]:
    """Return only the keys of items (a `Show` function)."""
    return keys


def show_values(_: list[bytes], values: list[Any]) -> list[Any]:
    """Return only the values of items (a `Show` function)."""
    return values


def show_items(keys: list[bytes], values: list[Any]) -> list[tuple[bytes, Any]]:
    """Return items as (key, value) pairs (a `Show` function)."""
    return list(zip(keys, values or [None] * len(keys), strict=True))


def keys_of(pairs: list[tuple[bytes, Any]]) -> list[bytes]:
    """Return the keys of (key, value) pairs."""
    return [key for key, _ in pairs]


def looks_at(size: int) -> int:
    """Return the cost of reading a key or value of `size` bytes, in item reads, for a script's step limit."""
    return 1 if size < _LARGE_BYTES else 1 + size // _LARGE_BYTES * _LARGE_LOOKS


def _extra_looks(leaf: Leaf, start: int, end: int) -> int:
    """Return what the large items in a range of a leaf cost beyond one item read each."""
    parts = leaf.keys[start:end] + leaf.values[start:end]
    return sum(looks_at(weight(part)) - 1 for part in parts)


def _result_bytes(kind: int, leaf: Leaf) -> int:
    """Estimate the memory that a leaf's items take in a result, beyond the size of the leaf."""
    if kind == STREAM:
        fields = sum([len(value) for value in leaf.values if isinstance(value, (list, tuple))])
        return _ENTRY_BYTES * leaf.count + _FIELD_BYTES * fields
    # A sorted set's members are copied out of keys that begin with the score.
    return _PAIR_BYTES * leaf.count + (leaf.content_bytes if kind == SORTED_SET else 0)


# Nearly every collection command creates a `Tree`, so `free_list_len` has mypyc reuse a freed instance.
@mypyc_attr(acyclic=True, free_list_len=1)
class Tree:
    """One B+-tree of a collection. To modify the tree, the collection must come from `Keyspace.own`."""

    __slots__ = ("_which", "collection", "leaf_items", "space")

    def __init__(self, space: RecordSpace, collection: Collection, which: int = 0) -> None:
        self.space = space
        self.collection = collection
        self._which = which
        self.leaf_items = LEAF_ITEMS
        """An insertion splits a leaf with more items than this."""

    def __len__(self) -> int:
        """Return the number of items."""
        return self.collection.roots[self._which].count

    # ----------------------------------------------------------------- looking

    def get(self, key: bytes) -> Any:
        """Return the value of a key; `ABSENT` if the key is missing. A set's members have the value None."""
        self.space.look_in_tree(looks_at(len(key)))
        node = self.collection.roots[self._which]
        while isinstance(node, Branch):
            place = bisect_right(node.firsts, key) - 1
            node = self._page(self._child(node, place), node, place)
        at = bisect_left(node.keys, key)
        if at == len(node.keys) or node.keys[at] != key:
            return ABSENT
        return node.values[at] if node.values else None

    def rank(self, key: bytes) -> int:
        """Return how many items sort before a key, whether or not the tree has that key."""
        self.space.look_in_tree(looks_at(len(key)))
        node = self.collection.roots[self._which]
        before = 0
        while isinstance(node, Branch):
            place = bisect_right(node.firsts, key) - 1
            for earlier in range(place):
                before += node.counts[earlier]
            node = self._page(self._child(node, place), node, place)
        return before + bisect_left(node.keys, key)

    def at(self, position: int) -> tuple[bytes, Any]:
        """Return key and value of the item at a valid position. A list's items have an empty key."""
        self.space.look_in_tree(1)
        leaf, at = self._find(position)
        return leaf.keys[at] if leaf.keys else b"", leaf.values[at] if leaf.values else None

    def chunks(self, start: int, count: int) -> Iterator[tuple[list[bytes], list[Any]]]:
        """Yield (keys, values) for up to `count` items from position `start` on, one leaf at a time.

        The caller must pass the number of items that it used to `count_looked`, for a script's step limit.
        """
        count = min(count, len(self) - start)
        while count > 0:
            leaf, at = self._find(start)
            keys, values = leaf.keys[at : at + count], leaf.values[at : at + count]
            yield keys, values
            taken = len(keys) or len(values)
            self.space.count_items(0, taken)
            self.space.meter.add(_LEAF_UNITS + leaf.size // _LARGE_BYTES)
            start += taken
            count -= taken

    def chunks_backwards(self) -> Iterator[tuple[list[bytes], list[Any]]]:
        """Like `chunks`, for all items from the last leaf to the first. The lists must not be modified."""
        end = len(self)
        while end > 0:
            leaf, _ = self._find(end - 1)
            yield leaf.keys, leaf.values
            self.space.meter.add(_LEAF_UNITS + leaf.size // _LARGE_BYTES)
            end -= leaf.count

    def slices(self, start: int, count: int, backwards: bool) -> Iterator[tuple[list[bytes], list[Any]]]:
        """Yield (keys, values) for `count` existing items from position `start` on, one slice at a time.

        This counts no work, since it runs while a reply is being sent, after its command has returned.
        """
        end = start + count
        while start < end:
            keys: list[bytes] = []
            values: list[Any] = []
            size = 0
            while start < end and size < SLICE_BYTES and max(len(keys), len(values)) < LEAF_ITEMS:
                leaf, at = self._find(end - 1 if backwards else start)
                size += leaf.content_bytes
                if backwards:
                    first = max(0, at + 1 - (end - start))
                    keys += leaf.keys[first : at + 1][::-1]
                    values += leaf.values[first : at + 1][::-1]
                    end -= at + 1 - first
                else:
                    keys += leaf.keys[at : at + end - start]
                    values += leaf.values[at : at + end - start]
                    start += leaf.count - at
            yield keys, values

    def count_looked(self, count: int) -> None:
        """Count item reads towards a script's step limit. `count` must not depend on the page layout."""
        self.space.look_in_tree(count)

    def all_keys(self, start: int, count: int, show: Show = show_keys) -> list[bytes]:
        """Return the keys of up to `count` items from position `start` on, ignoring the reply limit."""
        self._announce(max(0, min(count, len(self) - start)))
        found: list[bytes] = []
        for keys, values in self.chunks(start, count):
            found += show(keys, values)
        return found

    def key_range(self, start: int = 0, count: int | None = None) -> list[bytes]:
        """Return the keys of items from `start` on. Raises CommandFailed if the items exceed the reply
        limit."""
        return self.read(start, count, show_keys)

    def value_range(self, start: int = 0, count: int | None = None) -> list[Any]:
        """Return the values of items from `start` on. Raises CommandFailed if the items exceed the reply
        limit."""
        return self.read(start, count, show_values)

    def item_range(
        self, start: int = 0, count: int | None = None, *, partly: bool = False
    ) -> list[tuple[bytes, Any]]:
        """Return (key, value) pairs from position `start` on.

        If they exceed the reply limit, raise CommandFailed. With `partly`, return as many as fit instead, and
        at least one.
        """
        return self.read(start, count, show_items, partly)

    def read(self, start: int, count: int | None, show: Show, partly: bool = False) -> list[Any]:
        """Like `item_range`, but convert the items with `show`, one slice at a time."""
        space = self.space
        found: list[Any] = []
        keys: list[bytes] = []
        values: list[Any] = []
        left = len(self) - start
        left = left if count is None else min(left, count)
        self._announce(max(0, left))
        taken = shown = size = 0
        while taken < left:
            leaf, at = self._find(start + taken)
            content = leaf.content_bytes
            size += content
            if size > space.limits.reply_bytes and taken:
                if partly:
                    break
                release(space.meter, found)
                space.check_reply(size)  # fail before the whole range is loaded into memory
            if taken - shown >= SLICE_ITEMS or (taken and leaf.size > _LARGE_BYTES):
                found += show(keys, values)
                keys, values, shown = [], [], taken
            some = min(left - taken, leaf.count - at)
            if leaf.size > _LARGE_BYTES:
                space.count_items(_extra_looks(leaf, at, at + some))
            space.meter.reserve(_result_bytes(self.collection.kind, leaf) if some == leaf.count else 0)
            keys += leaf.keys[at : at + some]
            values += leaf.values[at : at + some]
            taken += some
            space.meter.add(1 + some // 8 + content // UNIT_BYTES)
        space.count_items(0, taken)
        if not shown:
            return show(keys, values)
        found += show(keys, values)
        return found

    def _announce(self, count: int) -> None:
        """Count a read of `count` items towards a script's step limit, and count most of its work in advance.

        A read command that counts too much work is restarted on a read view (rule R6). Counting in advance
        makes that happen before any time is wasted. The remaining work is counted as each leaf is read, for a
        total of half a unit of work per item.
        """
        self.space.count_items(count)
        units = count * 3 // 8
        if count > LEAF_ITEMS:
            units += self._estimate(count) // UNIT_BYTES
        self.space.meter.add(units)

    def _find(self, position: int) -> tuple[Leaf, int]:
        node = self.collection.roots[self._which]
        while isinstance(node, Branch):
            place = 0
            for count in node.counts:
                if position < count:
                    break
                position -= count
                place += 1
            node = self._page(self._child(node, place), node, place)
        if position >= node.count:  # a loop over the leaves would never end
            raise DamagedTree(self.space.generation, self.collection.collection_id)
        return node, position

    def look_ahead(self, key: bytes) -> Leaf | bytes:
        """Return a key's leaf, or the storage key of the first uncached page on its path, to prefetch."""
        node = self.collection.roots[self._which]
        while isinstance(node, Branch):
            name = self._child(node, bisect_right(node.firsts, key) - 1)
            page = self.space.store.known(name)
            if not isinstance(page, (Leaf, Branch)):
                return name
            node = page
        return node

    def look_ahead_at(self, position: int) -> tuple[Leaf | bytes, int]:
        """Like `look_ahead`, for the item at a valid position. Also return the item's index in the leaf."""
        node = self.collection.roots[self._which]
        while isinstance(node, Branch):
            place = 0
            while position >= node.counts[place]:
                position -= node.counts[place]
                place += 1
            name = self._child(node, place)
            page = self.space.store.known(name)
            if not isinstance(page, (Leaf, Branch)):
                return name, 0
            node = page
        return node, position

    # ---------------------------------------------------------------- changing

    def put(self, key: bytes, value: Any) -> Any:
        """Set the value of a key; return the old value, or `ABSENT` for a new key.

        Setting a sorted set member to its current score writes nothing.
        """
        self._note((_PUT, key, value), len(key) + weight(value))
        path, name, leaf = self._path_to(key)
        at = bisect_left(leaf.keys, key)
        if at == len(leaf.keys) or leaf.keys[at] != key:
            self._insert(path, name, at, key, value)
            return ABSENT
        if isinstance(value, float) and leaf.values[at] == value:
            return leaf.values[at]
        return self._replace(path, name, at, value)

    def add(self, key: bytes) -> bool:
        """Add a member to a tree without values; tell whether it is new."""
        path, name, leaf = self._path_to(key)
        at = bisect_left(leaf.keys, key)
        if at < len(leaf.keys) and leaf.keys[at] == key:
            return False
        self._note((_PUT, key, None), len(key))
        self._insert(path, name, at, key, None)
        return True

    def pop(self, key: bytes) -> Any:
        """Remove a key; return its value, or `ABSENT` if the key was missing."""
        path, name, leaf = self._path_to(key)
        at = bisect_left(leaf.keys, key)
        if at == len(leaf.keys) or leaf.keys[at] != key:
            return ABSENT
        value = leaf.values[at] if leaf.values else None
        self._note((_REMOVE, key, 1), len(key))
        self._cut_out(path, name, at, 1)
        return value

    def insert(self, position: int, value: Any) -> None:
        """Insert a list item before `position`, which may be the length of the list."""
        self.space.look_in_tree(1)
        path, name, _, at = self._path_at(position)
        self._note((_INSERT, position, value), len(value))
        self._insert(path, name, at, None, value)

    def replace(self, position: int, value: Any) -> Any:
        """Set the value of the item at a position; return the old value."""
        self.space.look_in_tree(1)
        path, name, _, at = self._path_at(position)
        self._note((_PUT, position, value), weight(value))
        return self._replace(path, name, at, value)

    def take(self, position: int) -> Any:
        """Remove the item at a position; return its value."""
        path, name, leaf, at = self._path_at(position)
        value = leaf.values[at]
        self.space.look_in_tree(1)
        # Below feature level 4, a script's step limit is charged for two descents of the tree: one to read
        # the item, and one to remove it.
        self.space.count_items(0, 1 + len(path))
        self._note((_REMOVE, position, 1), 0)
        self._cut_out(path, name, at, 1)
        return value

    def remove(self, position: int, count: int = 1) -> None:
        """Remove `count` items, starting at a position."""
        self.count_looked(max(0, count) // _REMOVED_A_LOOK)
        self._note((_REMOVE, position, count), 0)
        is_limited = self.space.databases.limited >> self.space.database & 1  # then its size must stay exact
        by_pages = count > LEAF_ITEMS and self.space.features.bulk_changes
        if by_pages and self._estimate(count) > _MEASURED_BYTES and not is_limited:
            self.collection.item_bytes = UNKNOWN
        while count > 0:
            path, name, leaf, at = self._path_at(position)
            some = min(count, leaf.count - at)
            count -= some
            if by_pages and path:
                count -= self._drop_following(path, count)
            self._cut_out(path, name, at, some)
            self.space.meter.add(_LEAF_UNITS)
        root = self.collection.roots[self._which]
        if by_pages and isinstance(root, Branch):
            self._lower(root)

    def extend(self, keys: list[bytes], values: list[Any]) -> None:
        """Append items, whose keys must be sorted and greater than all keys in the tree.

        `keys` is empty for a list, and `values` is empty for a set.

        The pages and the step count are the same as if the items were inserted one by one, but this takes
        only one descent for each leaf.
        """
        space = self.space
        count, done, length = len(keys) or len(values), 0, len(self)
        while done < count:
            path, name, _, at = self._path_at(length + done)
            leaf = self._own_leaf(name)
            size = leaf.size
            patchable = leaf.patchable
            first = done
            overfull = False
            while done < count and not overfull:
                key, value, before = keys[done] if keys else None, values[done] if values else None, leaf.size
                leaf.insert(at, key, value)
                space.count_items(1 if key is None else looks_at(len(key)))
                effect: object = (_INSERT, length + done, value) if key is None else (_PUT, key, value)
                self._note(effect, leaf.size - before - ITEM_BYTES)
                at += 1
                done += 1
                overfull = at > LEAF_ITEMS or leaf.size > NODE_BYTES
            added = done - first
            self._edited(name, leaf, size, patchable)
            if name and added > LEAF_ITEMS // 4:
                space.count_whole(leaf)
            space.count_items(0, (added - 1) * len(path))
            for parent, place in path:
                self._own_branch(parent).counts[place] += added
            if overfull:
                self._split(path, name, at - 1)
            space.meter.add(1 + added // 4)

    def fill(self, pairs: list[tuple[bytes, Any]]) -> None:
        """Like `extend`, for (key, value) pairs."""
        for start in range(0, len(pairs), SLICE_ITEMS):
            some = pairs[start : start + SLICE_ITEMS]
            self.extend(keys_of(some), [value for _, value in some])

    # ------------------------------------------------------------------- inside

    def _note(self, effect: object, size: int) -> None:
        """Add a change of an item of `size` bytes to the running checksum."""
        space = self.space
        space.checksum_input.append(effect)
        space.elements += 1
        if size > _FOLDED_BYTES or len(space.checksum_input) >= _CHECKSUM_ITEMS_MAX:
            space.fold_checksum_input()
            space.meter.add(size // UNIT_BYTES)

    def _estimate(self, count: int) -> int:
        """Estimate the bytes of `count` items from the collection's total size; 0 if the total is unknown."""
        size = self.collection.item_bytes
        return 0 if size == UNKNOWN else size * count // len(self)

    def _drop_following(self, path: _Path, most: int) -> int:
        """Free the siblings after a leaf, up to `most` items in total; return the number of items freed.

        The siblings are not read, unless the collection tracks its size.
        """
        name, place = path[-1]
        branch = self._own_branch(name)
        start = end = place + 1
        count = 0
        while end < len(branch.counts) and count + branch.counts[end] <= most:
            count += branch.counts[end]
            child = self._child(branch, end)
            if self.collection.item_bytes != UNKNOWN:
                self.collection.item_bytes -= self._page(child, branch, end).size - PAGE_BYTES
            self._drop(child)
            self.space.meter.add(2)
            end += 1
        if count:
            branch.patchable = False
            separators = sum(len(first) for first in branch.firsts[start:end])
            self._grow(name, branch, -ITEM_BYTES * (end - start) - separators)
            del branch.numbers[start:end], branch.counts[start:end], branch.firsts[start:end]
            branch.names = branch.names[:start] + branch.names[end:]
            for parent, at in path[:-1]:
                self._own_branch(parent).counts[at] -= count
        return count

    def _path_to(self, key: bytes) -> tuple[_Path, bytes, Leaf]:
        self.space.look_in_tree(looks_at(len(key)))
        path: _Path = []
        name, node = ROOT, self.collection.roots[self._which]
        while isinstance(node, Branch):
            place = bisect_right(node.firsts, key) - 1
            path.append((name, place))
            name = self._child(node, place)
            node = self._page(name, node, place)
        return path, name, node

    def _path_at(self, position: int) -> tuple[_Path, bytes, Leaf, int]:
        path: _Path = []
        name, node = ROOT, self.collection.roots[self._which]
        while isinstance(node, Branch):
            place, last = 0, len(node.counts) - 1
            while place < last and position >= node.counts[place]:
                position -= node.counts[place]
                place += 1
            path.append((name, place))
            name = self._child(node, place)
            node = self._page(name, node, place)
        return path, name, node, position

    def _insert(self, path: _Path, name: bytes, at: int, key: bytes | None, value: Any) -> None:
        """Insert an item into a leaf. `key` is None for a list, and `value` is None for a set."""
        leaf = self._own_leaf(name)
        size, patchable = leaf.size, leaf.patchable
        leaf.insert(at, key, value)
        self._edited(name, leaf, size, patchable)
        for parent, place in path:
            self._own_branch(parent).counts[place] += 1
        if leaf.count > self.leaf_items or leaf.size > NODE_BYTES:
            self._split(path, name, at)

    def _replace(self, path: _Path, name: bytes, at: int, value: Any) -> Any:
        leaf = self._own_leaf(name)
        size, patchable = leaf.size, leaf.patchable
        former = leaf.replace(at, value)
        self._edited(name, leaf, size, patchable)
        if leaf.size > NODE_BYTES:
            self._split(path, name, leaf.count // 2)
        return former

    def _cut_out(self, path: _Path, name: bytes, at: int, count: int) -> None:
        """Remove items from a leaf, and free the nodes that become empty."""
        leaf = self._own_leaf(name)
        size, patchable = leaf.size, leaf.patchable
        leaf.delete(at, count)
        self._edited(name, leaf, size, patchable)
        for parent, place in path:
            self._own_branch(parent).counts[place] -= count
        if not leaf.count and path:
            self._prune(path, name)

    def _prune(self, path: _Path, name: bytes) -> None:
        """Free an empty node, and every ancestor that has no other child."""
        while True:
            self._drop(name)
            name, place = path.pop()
            branch = self._own_branch(name)
            branch.patchable = False
            first = branch.firsts[place] if branch.firsts else b""
            del branch.numbers[place], branch.counts[place], branch.firsts[place : place + 1]
            branch.names = branch.names[:place] + branch.names[place + 1 :]
            self._grow(name, branch, -ITEM_BYTES - len(first))
            if place == 0 and branch.firsts:
                self._grow(name, branch, -len(branch.firsts[0]))
                branch.firsts[0] = b""
            if branch.numbers or not path:
                break
        if not name:
            self._lower(branch)

    def _lower(self, root: Branch) -> None:
        """Replace the root by its only child, unless the child is so full that it would soon be split."""
        if not root.numbers:
            self._set_root(empty_leaf())
        elif len(root.numbers) == 1:
            name = self._name(root.numbers[0])
            child = self._page(name, root, 0)
            items = len(child.numbers) if isinstance(child, Branch) else child.count
            if items <= (BRANCH_ITEMS if isinstance(child, Branch) else LEAF_ITEMS) // 2:
                self._drop(name)
                self._set_root(child.copy())

    def _split(self, path: _Path, name: bytes, at: int) -> None:
        """Split an overfull node. `at` is where the last item or child was inserted."""
        while True:
            node = self._own(name)
            count = len(node.numbers) if isinstance(node, Branch) else node.count
            if count < 2:
                return
            middle = count - 1 if at >= count - 1 else 1 if at == 0 else count // 2
            left, right, first = _halves(node, middle)
            if not name:
                numbers = [self._add(left), self._add(right)]
                firsts = [b"", first] if first is not None else []
                self._set_root(make_branch(numbers, firsts, [left.count, right.count]))
                return
            self.space.write_page(name, left)
            name, place = path.pop()
            branch = self._own_branch(name)
            branch.patchable = False
            at = place + 1
            branch.numbers.insert(at, self._add(right))
            branch.names = [*branch.names[:at], b"", *branch.names[at:]] if branch.names else []
            branch.counts[place:at] = [left.count, right.count]
            if first is not None:
                branch.firsts.insert(at, first)
            self._grow(name, branch, ITEM_BYTES + len(first or b""))
            if len(branch.numbers) <= BRANCH_ITEMS and branch.size <= NODE_BYTES:
                return

    # -------------------------------------------------------------------- pages

    def _name(self, number: int) -> bytes:
        return page_name(self.space.generation, self.collection.collection_id, number)

    def _child(self, branch: Branch, place: int) -> bytes:
        """Return a child's storage key. The branch caches it, to avoid building and hashing it each time."""
        generation, collection_id = self.space.generation, self.collection.collection_id
        if not branch.names or branch.generation != generation or branch.collection_id != collection_id:
            branch.names, branch.generation, branch.collection_id = (
                [b""] * len(branch.numbers),
                generation,
                collection_id,
            )
        name = branch.names[place]
        if not name:
            name = branch.names[place] = self._name(branch.numbers[place])
        return name

    def _page(self, name: bytes, parent: Branch, place: int) -> Node:
        space = self.space
        collection = self.collection
        space.count_items(0, 1)
        page = space.page(name)
        is_suspect = collection.collection_id < _EXCLUSIVE and may_share(collection) and space.checks_pages
        # A tuple of types, because mypyc would rebuild `Leaf | Branch` on each call.
        if not isinstance(page, (Leaf, Branch)) or (is_suspect and not fits(page, parent, place)):
            raise DamagedTree(space.generation, collection.collection_id)
        return page

    def _own(self, name: bytes) -> Node:
        """Return the node stored under `name`, or the root if `name` is empty, for in-place modification."""
        if not name:
            return self.collection.roots[self._which]
        node = self.space.own_page(name)
        assert isinstance(node, (Leaf, Branch))
        return node

    def _own_leaf(self, name: bytes) -> Leaf:
        node = self._own(name)
        assert isinstance(node, Leaf)
        return node

    def _own_branch(self, name: bytes) -> Branch:
        node = self._own(name)
        assert isinstance(node, Branch)
        return node

    def _edited(self, name: bytes, leaf: Leaf, size: int, patchable: bool) -> None:
        """Update the collection's byte counts after an edit of one of its leaves.

        `size` and `patchable` are `leaf.size` and `leaf.patchable` from before the edit. If the leaf can no
        longer be written as a patch, its whole size is added to the delta's changed bytes.
        """
        if self.collection.item_bytes != UNKNOWN:
            self.collection.item_bytes += leaf.size - size
        if not name:
            self.collection.size += leaf.size - size
        elif patchable and not leaf.patchable:
            self.space.count_whole(leaf)

    def _grow(self, name: bytes, node: Page, size: int) -> None:
        node.size += size
        if not name:
            self.collection.size += size

    def _set_root(self, node: Node) -> None:
        self.collection.size += node.size - self.collection.roots[self._which].size
        self.collection.roots[self._which] = node
        node.patchable = False

    def _add(self, node: Node) -> int:
        """Store a node as a new page; return its page number."""
        collection = self.collection
        own_pages = self.space.features.own_pages
        # A copy has the id that its source had then. A search index is stored under its id.
        is_unused = own_pages and not collection.pages and collection.kind != SEARCH_INDEX
        if is_unused or not collection.collection_id:
            collection.collection_id = self.space.allocate_id()
        if not collection.pages and self.space.features.item_bytes:
            collection.item_bytes = sum(root.size - PAGE_BYTES for root in collection.roots)
        number = collection.next_number
        while own_pages and may_share(collection) and self.space.page(self._name(number)) is not None:
            number += 1
        collection.next_number = number + 1
        collection.pages += 1
        self.space.write_page(self._name(number), node)
        self.space.count_pages(1)
        return number

    def _drop(self, name: bytes) -> None:
        self.space.remove_page(name)
        self.collection.pages -= 1
        if not self.collection.pages:
            self.collection.item_bytes = UNKNOWN


def _halves(node: Node, middle: int) -> tuple[Node, Node, bytes | None]:
    """Return both halves of a node and the separator key between them, which is None in a list's tree."""
    if isinstance(node, Leaf):
        keys, values = node.keys, node.values
        left = make_leaf(keys[:middle], values[:middle])
        first = _shortest_between(keys[middle - 1], keys[middle]) if keys else None
        return left, make_leaf(keys[middle:], values[middle:]), first
    numbers, firsts, counts = node.numbers, node.firsts, node.counts
    lower = make_branch(numbers[:middle], firsts[:middle], counts[:middle])
    first = firsts[middle] if firsts else None
    upper = make_branch(numbers[middle:], [b"", *firsts[middle + 1 :]] if firsts else [], counts[middle:])
    return lower, upper, first


def _shortest_between(lower: bytes, upper: bytes) -> bytes:
    """Return the shortest prefix of `upper` that sorts after `lower`, so that separator keys stay short."""
    low, high = 0, min(len(lower), len(upper))
    while low < high:  # binary search for the length of the common prefix
        middle = (low + high + 1) // 2
        if lower[:middle] == upper[:middle]:
            low = middle
        else:
            high = middle - 1
    return upper[: low + 1]
