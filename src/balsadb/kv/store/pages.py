"""Values that are not strings: collections and the pages of their trees, as Python objects.

A small collection is one object in the record of its key. Of a larger one that object holds the root of each
tree, and the nodes below are *pages*: records of their own (`names.page_name`). In memory all of them stay
objects, which are changed in place; a checkpoint encodes those that changed since the one before, or only
their changes (`kv.store.patches`).

    Collection   kind, where its pages are, one root for each tree
    Leaf         items in their order: keys, and values beside them
    Branch       for each child its number, its least key, and how many items are below it
"""

from __future__ import annotations

from typing import Any, Final, TypeAlias

import msgspec

from balsadb.errors import LocalFault
from balsadb.util.compiled import mypyc_attr

ITEM_BYTES: Final = 64
"""What an item takes in memory besides its bytes: two Python objects and their places in the lists."""
PAGE_BYTES: Final = 256
"""The same for a page without items."""
UNKNOWN: Final = -1
"""Stands for `Collection.item_bytes` where they are not counted."""

PATCH_SHARE: Final = 8
"""A leaf is written whole when its patch would have more than this part of its size. Each checkpoint writes
all of the patch again, so with about this part the sum of both is smallest."""
EDIT_BYTES: Final = 16
"""What an edit counts for in that besides its bytes: to read a leaf is to make all its edits again."""
_PATCH_BYTES_MAX: Final = 4_096
"""For a leaf of one large item."""

HASH: Final = 1
LIST: Final = 2
SET: Final = 3
SORTED_SET: Final = 4
STREAM: Final = 5
TYPE_NAMES: Final = ("string", "hash", "list", "set", "zset", "stream")
"""What TYPE answers for each of these kinds, and at 0 for a value that is no collection."""

_LEAF, _BRANCH, _COLLECTION = range(3)
_NOTHING: Final[list[Any]] = []
"""Stands for empty lists of pages, which are replaced and never filled. There are two in each small list or
set, and the collector of garbage would look at them."""
_INSERT: Final = 0
_REPLACE: Final = 1
_DELETE: Final = 2
_ARRAY: Final = b"\xdc"
"""Begins an array of MessagePack; two bytes say how many items follow."""
_ENCODER: Final = msgspec.msgpack.Encoder()
_DECODER: Final = msgspec.msgpack.Decoder()
_COUNTS: Final = msgspec.msgpack.Decoder(list[int])
_UNREADABLE: Final = msgspec.MsgspecError, ValueError, TypeError, LookupError, OverflowError, RecursionError


@mypyc_attr(acyclic=True)
class Page:
    """A value of a record that is not a string. Only code that got it from `own` may change it."""

    __slots__ = ("patchable", "size")

    def __init__(self) -> None:
        self.size = PAGE_BYTES
        """About how many bytes it takes in memory; all replicas agree on it."""
        self.patchable = False
        """True when the disk has it whole under its name, and `patch` tells all changes since. No part of the
        state."""

    def __len__(self) -> int:
        """Return `size`, so that records of strings and of pages are measured alike."""
        return self.size

    def copy(self) -> Page:
        """Return a page that can be changed while this one stays."""
        raise NotImplementedError

    def plain(self) -> list[Any]:
        """Return what `encode` writes."""
        raise NotImplementedError

    def encode(self) -> bytes:
        """Return the page as it stands on disk."""
        return _ENCODER.encode(self.plain())

    def begin_patch(self) -> None:
        """Note that the disk has it as it is."""

    def patch(self) -> bytes:
        """Return the changes of a page that is `patchable`."""
        raise NotImplementedError

    def seal(self) -> Sealed:
        """Return what a checkpoint must write for it; the page may change again then."""
        if self.patchable:
            return Sealed(self.patch(), True, self.size)
        self.begin_patch()
        return Sealed(self.encode(), False, self.size)


@mypyc_attr(acyclic=True)
class Sealed(Page):
    """A page or its patch, encoded for a checkpoint."""

    __slots__ = ("data", "is_patch")

    def __init__(self, data: bytes, is_patch: bool, size: int) -> None:
        self.data = data
        self.is_patch = is_patch
        self.size = size
        self.patchable = False

    def encode(self) -> bytes:
        """Return what was encoded."""
        return self.data

    def seal(self) -> Sealed:
        """Return itself."""
        return self


Value: TypeAlias = bytes | Page
"""What a record holds: a string, or anything else."""


def _copied(items: list[Any]) -> list[Any]:
    return [_copied(item) if type(item) is list else item for item in items]


def weight(value: Any) -> int:
    """Return the bytes of one item's value, besides `ITEM_BYTES`."""
    if isinstance(value, bytes):
        return len(value)
    if isinstance(value, (list, tuple)):
        return ITEM_BYTES + sum(weight(part) for part in value)
    return 0


@mypyc_attr(acyclic=True)
class Leaf(Page):
    """Items in their order. A list has no keys, a set has no values."""

    __slots__ = ("_edits", "_patch", "keys", "values")

    def __init__(self, keys: list[bytes], values: list[Any], size: int) -> None:
        self.keys = keys
        self.values = values
        self.size = size
        self.patchable = False
        self._patch = b""
        """Its edits, encoded one by one,"""
        self._edits = 0
        """and how many they are."""

    def copy(self) -> Leaf:
        """Return a leaf that can be changed while this one stays."""
        keys, values = self.keys, self.values
        copy = Leaf(keys.copy() if keys else _NOTHING, values.copy() if values else _NOTHING, self.size)
        copy.patchable, copy._patch, copy._edits = self.patchable, self._patch, self._edits
        return copy

    def plain(self) -> list[Any]:
        """Return what `encode` writes."""
        return [_LEAF, self.keys, self.values]

    @property
    def count(self) -> int:
        """How many items it has."""
        return len(self.keys) or len(self.values)

    @property
    def content_bytes(self) -> int:
        """The bytes of their keys and values."""
        return self.size - PAGE_BYTES - ITEM_BYTES * self.count

    def insert(self, at: int, key: bytes | None, value: Any) -> None:
        """Insert an item. None stands for no key, or no value."""
        size = ITEM_BYTES
        if key is not None:
            self.keys = _inserted(self.keys, at, key)
            size += len(key)
        if value is not None:
            self.values = _inserted(self.values, at, value)
            size += weight(value)
        self.size += size
        if self.patchable:
            self._note([_INSERT, at, key, value], size - ITEM_BYTES)

    def replace(self, at: int, value: Any) -> Any:
        """Set the value of an item; return the former one."""
        former, self.values[at] = self.values[at], value
        size = weight(value)
        self.size += size - weight(former)
        if self.patchable:
            self._note([_REPLACE, at, value], size)
        return former

    def delete(self, at: int, count: int) -> None:
        """Take items away."""
        if count == 1:
            self.size -= ITEM_BYTES + (len(self.keys.pop(at)) if self.keys else 0)
            self.size -= weight(self.values.pop(at)) if self.values else 0
        else:
            self.size -= _weight_of_items(self.keys[at : at + count], self.values[at : at + count])
            del self.keys[at : at + count], self.values[at : at + count]
        if self.patchable:
            self._note([_DELETE, at, count], 0)

    def _note(self, edit: list[Any], size: int) -> None:
        self._edits += 1
        room = min(self.size // PATCH_SHARE, _PATCH_BYTES_MAX)
        if len(self._patch) + size + EDIT_BYTES * self._edits > room:
            self.patchable, self._patch = False, b""
        else:
            self._patch += _ENCODER.encode(edit)

    def begin_patch(self) -> None:
        """Note that the disk has it as it is."""
        self.patchable, self._patch, self._edits = True, b"", 0

    def patch(self) -> bytes:
        """Return its edits."""
        return _ARRAY + self._edits.to_bytes(2, "big") + self._patch

    def take_patch(self, patch: bytes) -> None:
        """Make the edits that `patch` has returned."""
        edits = _DECODER.decode(patch)
        self.patchable = False
        for edit in edits:
            if edit[0] == _INSERT:
                self.insert(edit[1], edit[2], edit[3])
            elif edit[0] == _REPLACE:
                self.replace(edit[1], edit[2])
            elif edit[0] == _DELETE:
                self.delete(edit[1], edit[2])
            else:
                raise ValueError(f"{edit[0]!r} is no kind of edit")
        self.patchable, self._patch, self._edits = True, patch[len(_ARRAY) + 2 :], len(edits)


def _inserted(items: list[Any], at: int, item: Any) -> list[Any]:
    if not items:
        return [item]
    items.insert(at, item)
    return items


def _weight_of_items(keys: list[bytes], values: list[Any]) -> int:
    """Return the bytes that items of a leaf take in memory."""
    size = ITEM_BYTES * (len(keys) or len(values)) + sum(len(key) for key in keys)
    return size + sum(len(value) if type(value) is bytes else weight(value) for value in values)


def make_leaf(keys: list[bytes], values: list[Any]) -> Leaf:
    """Return a leaf of items, measured."""
    return Leaf(keys or _NOTHING, values or _NOTHING, PAGE_BYTES + _weight_of_items(keys, values))


def empty_leaf() -> Leaf:
    """Return a leaf without items."""
    return Leaf(_NOTHING, _NOTHING, PAGE_BYTES)


@mypyc_attr(acyclic=True)
class Branch(Page):
    """What is known of the children: the first one's least key is empty, since nothing sorts before it."""

    __slots__ = ("birth", "counts", "firsts", "generation", "names", "numbers")

    def __init__(self, numbers: list[int], firsts: list[bytes], counts: list[int], size: int) -> None:
        self.numbers = numbers
        self.firsts = firsts
        """No item of a child sorts before its first; empty in the tree of a list."""
        self.counts = counts
        self.size = size
        self.patchable = False
        self.names: list[bytes] = []
        """Of the children's pages, as far as they were needed. No part of the state; copies share it."""
        self.generation = self.birth = 0
        """Of the collection in which they have these names."""

    def copy(self) -> Branch:
        """Return a branch that can be changed while this one stays."""
        copy = Branch(self.numbers.copy(), self.firsts.copy(), self.counts.copy(), self.size)
        copy.names, copy.generation, copy.birth = self.names, self.generation, self.birth
        copy.patchable = self.patchable
        return copy

    def plain(self) -> list[Any]:
        """Return what `encode` writes."""
        return [_BRANCH, self.numbers, self.firsts, self.counts]

    @property
    def count(self) -> int:
        """How many items are below it."""
        return sum(count for count in self.counts)

    def begin_patch(self) -> None:
        """Note that the disk has it as it is. It stays `patchable` as long as it has the same children."""
        self.patchable = True

    def patch(self) -> bytes:
        """Return its counts."""
        return _ENCODER.encode(self.counts)

    def take_patch(self, patch: bytes) -> None:
        """Take the counts that `patch` has returned."""
        self.counts = _COUNTS.decode(patch)
        if len(self.counts) != len(self.numbers):
            raise ValueError(f"{len(self.counts)} counts for {len(self.numbers)} children")


def make_branch(numbers: list[int], firsts: list[bytes], counts: list[int]) -> Branch:
    """Return a branch of children, measured."""
    return Branch(numbers, firsts, counts, PAGE_BYTES + ITEM_BYTES * len(numbers) + sum(map(len, firsts)))


Node: TypeAlias = Leaf | Branch


@mypyc_attr(acyclic=True)
class Collection(Page):
    """The value of a key that is a hash, a list, a set, a sorted set or a stream."""

    __slots__ = ("birth", "extra", "item_bytes", "kind", "next_number", "pages", "roots")

    def __init__(self, kind: int, roots: list[Node], size: int = 0) -> None:
        """Make one, and measure it unless its size is known."""
        self.kind = kind
        self.roots = roots
        """Of each tree; what the trees of a kind are, its module in `collections/` says."""
        self.birth = 0
        """Names its pages; 0 until there is one. No two collections ever have the same."""
        self.next_number = 1
        """Number of the next page. None is used twice."""
        self.pages = 0
        """How many there are."""
        self.item_bytes = UNKNOWN
        """What the items of all its trees take. Counted while it has pages, if it got the first of them at
        `features.ROBUST` or later."""
        self.extra = _NOTHING
        """What the kind keeps besides its items."""
        self.size = size
        self.patchable = False
        if not size:
            self.measure()

    def measure(self) -> None:
        """Bring `size` up to date after a root or `extra` has changed."""
        self.size = PAGE_BYTES + sum(root.size for root in self.roots)
        self.size += weight(self.extra) if self.extra else ITEM_BYTES

    def copy(self) -> Collection:
        """Return a collection that can be changed while this one stays."""
        copy = Collection(self.kind, [root.copy() for root in self.roots], self.size)
        copy.birth, copy.next_number, copy.pages = self.birth, self.next_number, self.pages
        copy.item_bytes = self.item_bytes
        if self.extra:
            copy.extra = _copied(self.extra)
        return copy

    def plain(self) -> list[Any]:
        """Return what `encode` writes."""
        roots = [root.plain() for root in self.roots]
        plain = [_COLLECTION, self.kind, roots, self.birth, self.next_number, self.pages, self.extra]
        return plain if self.item_bytes == UNKNOWN else [*plain, self.item_bytes]

    @property
    def count(self) -> int:
        """How many items its first tree has."""
        return self.roots[0].count


def decode_page(data: bytes) -> Page:
    """Return the page of `Page.encode`. Raises LocalFault for anything else."""
    try:
        page = _page(_DECODER.decode(data))
    except _UNREADABLE as error:
        raise LocalFault(f"a page of a collection can't be read: {error}") from error
    page.begin_patch()
    return page


def apply_patch(page: Value, patch: Value) -> Page:
    """Change a page that was just decoded by its patch, and return it. Raises LocalFault when they don't
    fit."""
    if not isinstance(page, (Leaf, Branch)) or not isinstance(patch, bytes):
        raise LocalFault("a record that is no page of a collection has a patch")
    try:
        page.take_patch(patch)
    except _UNREADABLE as error:
        raise LocalFault(f"the patch of a page of a collection can't be read: {error}") from error
    return page


def _page(plain: list[Any]) -> Page:
    if plain[0] != _COLLECTION:
        return _node(plain)
    _, kind, roots, birth, next_number, pages, extra = plain[:7]
    found = Collection(kind, [_node(root) for root in roots])
    found.birth, found.next_number, found.pages = birth, next_number, pages
    if len(plain) > 7:
        [item_bytes] = plain[7:]
        found.item_bytes = item_bytes
    found.extra = extra or _NOTHING
    found.measure()
    return found


def _node(plain: list[Any]) -> Node:
    if plain[0] == _LEAF:
        _, keys, values = plain
        return make_leaf(keys, values)
    if plain[0] == _BRANCH:
        _, numbers, firsts, counts = plain
        return make_branch(numbers, firsts, counts)
    raise ValueError(f"{plain[0]!r} is no kind of page")
