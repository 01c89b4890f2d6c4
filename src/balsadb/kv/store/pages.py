"""Non-string values: collections and the pages of their B+-trees, as Python objects.

A small collection is a single object in its key's record. In a larger collection, that object holds only the
root of each B+-tree, and the nodes below are *pages*: separate records (`key_encoding.page_name`). In memory,
roots and pages stay decoded and are modified in place. A checkpoint encodes those that changed since the
previous checkpoint, or only their edits (`kv.store.patches`).

    Collection   kind, the id that prefixes its pages, one root for each tree
    Leaf         sorted items, as parallel lists of keys and values
    Branch       for each child its page number, its separator key, and how many items are below it
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from balsadb.errors import LocalFault
from balsadb.util.compiled import mypyc_attr

ITEM_BYTES: Final = 64
"""Memory overhead of an item: two Python objects and their list slots."""
PAGE_BYTES: Final = 256
"""Memory overhead of an empty page."""
UNKNOWN: Final = -1
"""Value of `Collection.item_bytes` when the size is not tracked."""

PATCH_SHARE: Final = 8
"""A leaf is rewritten in full when its patch would exceed 1/PATCH_SHARE of its size. A checkpoint that
changes the leaf rewrites its whole patch, so a long patch is costly too. This ratio roughly minimizes the
total bytes written."""
EDIT_BYTES: Final = 16
"""Extra bytes that each edit counts towards a patch's size limit, since reading a leaf replays all edits."""
_PATCH_BYTES_MAX: Final = 4_096
"""Absolute limit on a patch's size. It matters for a leaf that holds one large item, where the relative limit
(`PATCH_SHARE`) would allow a large patch."""

HASH: Final = 1
LIST: Final = 2
SET: Final = 3
SORTED_SET: Final = 4
STREAM: Final = 5
JSON: Final = 6
TYPE_NAMES: Final = ("string", "hash", "list", "set", "zset", "stream", "ReJSON-RL")
"""The reply of TYPE for each `Collection.kind` of a key; index 0 is for strings."""
SEARCH_INDEX: Final = 7
"""The kind of a collection that belongs to no key (`kv.search`)."""
UNFINISHED_INDEX: Final = 8
"""Counted beside `SEARCH_INDEX` in `Databases.kinds` until an index has seen all keys."""
SETTLED_INDEX: Final = 9
"""Likewise, while an index has the layout of feature level 6 and no segment to merge or compact."""

_EXTRA_DEPTH: Final = 4
"""Copies of a collection share the lists that are nested deeper than this in `Collection.extra`, so those
must be replaced instead of modified. They are the consumers of a stream, which may be very many."""
_LEAF, _BRANCH, _COLLECTION = range(3)
_NOTHING: Final[list[Any]] = []
"""A shared empty list for pages that have no keys or no values. It must never be modified. Without it, each
small Redis list or set would have two empty Python lists for the garbage collector to traverse."""
_INSERT: Final = 0
_REPLACE: Final = 1
_DELETE: Final = 2
_ARRAY: Final = b"\xdc"
"""MessagePack's `array 16` marker, which is followed by a two-byte item count."""
_ENCODER: Final = msgspec.msgpack.Encoder()
_DECODER: Final = msgspec.msgpack.Decoder()
_COUNTS: Final = msgspec.msgpack.Decoder(list[int])
_UNREADABLE: Final = msgspec.MsgspecError, ValueError, TypeError, LookupError, OverflowError, RecursionError


@mypyc_attr(acyclic=True)
class Page:
    """A record value that is not `bytes`. Code may modify it only after getting it from `Records.own`."""

    __slots__ = ("patchable", "size")

    def __init__(self) -> None:
        self.size = PAGE_BYTES
        """Estimated size in memory. All replicas compute the same number."""
        self.patchable = False
        """True if the disk has a full version of the page, and `patch` returns all changes since that
        version. Local to this node, not replicated."""

    def __len__(self) -> int:
        """Return `size`, so that records of strings and of pages are measured alike."""
        return self.size

    def copy(self) -> Page:
        """Return an independent copy."""
        raise NotImplementedError

    def plain(self) -> list[Any]:
        """Return the page as nested lists, for `encode`."""
        raise NotImplementedError

    def encode(self) -> bytes:
        """Return the page's on-disk form."""
        return _ENCODER.encode(self.plain())

    def begin_patch(self) -> None:
        """Record that the disk has the current version, so that later changes can be written as a patch."""

    def patch(self) -> bytes:
        """Return the encoded changes since the page was last written in full. It must be `patchable`."""
        raise NotImplementedError

    def seal(self) -> Sealed:
        """Encode the page or its patch for a checkpoint, after which the page may be modified again."""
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
        """Return the encoded page or patch."""
        return self.data

    def seal(self) -> Sealed:
        """Return this object, which is already encoded."""
        return self


type Value = bytes | Page
"""A record's value: a string or a page."""


def _copied(items: list[Any], depth: int) -> list[Any]:
    """Return a copy of nested lists that shares those below `depth` levels."""
    if depth == 1:
        return items.copy()
    return [_copied(item, depth - 1) if type(item) is list else item for item in items]


def weight(value: Any) -> int:
    """Return the size of an item's value in bytes, excluding the per-item overhead `ITEM_BYTES`."""
    if isinstance(value, bytes):
        return len(value)
    if isinstance(value, (list, tuple)):
        return ITEM_BYTES + sum(weight(part) for part in value)
    return 0


@mypyc_attr(acyclic=True)
class Leaf(Page):
    """A B+-tree leaf. The leaves of a list have no keys, and those of a set have no values."""

    __slots__ = ("_edits", "_patch", "keys", "values")

    def __init__(self, keys: list[bytes], values: list[Any], size: int) -> None:
        self.keys = keys
        self.values = values
        self.size = size
        self.patchable = False
        self._patch = b""
        """The edits since the last full write, encoded and concatenated."""
        self._edits = 0
        """Number of edits in `_patch`."""

    def copy(self) -> Leaf:
        """Return an independent copy."""
        keys, values = self.keys, self.values
        copy = Leaf(keys.copy() if keys else _NOTHING, values.copy() if values else _NOTHING, self.size)
        copy.patchable, copy._patch, copy._edits = self.patchable, self._patch, self._edits
        return copy

    def plain(self) -> list[Any]:
        """Return the page as nested lists, for `encode`."""
        return [_LEAF, self.keys, self.values]

    @property
    def count(self) -> int:
        """Number of items."""
        return len(self.keys) or len(self.values)

    @property
    def content_bytes(self) -> int:
        """Total size of the items' keys and values."""
        return self.size - PAGE_BYTES - ITEM_BYTES * self.count

    def insert(self, at: int, key: bytes | None, value: Any) -> None:
        """Insert an item. `key` is None for a list, and `value` is None for a set."""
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
        """Set the value of an item; return the old value."""
        former, self.values[at] = self.values[at], value
        size = weight(value)
        self.size += size - weight(former)
        if self.patchable:
            self._note([_REPLACE, at, value], size)
        return former

    def delete(self, at: int, count: int) -> None:
        """Delete `count` items, starting at index `at`."""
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
        """Record that the disk has the current version, so that later changes can be written as a patch."""
        self.patchable, self._patch, self._edits = True, b"", 0

    def patch(self) -> bytes:
        """Return the edits since the last full write, encoded."""
        return _ARRAY + self._edits.to_bytes(2, "big") + self._patch

    def take_patch(self, patch: bytes) -> None:
        """Replay the edits of an encoded patch."""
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
    """Return a leaf with these items and its size computed."""
    return Leaf(keys or _NOTHING, values or _NOTHING, PAGE_BYTES + _weight_of_items(keys, values))


def empty_leaf() -> Leaf:
    """Return a leaf without items."""
    return Leaf(_NOTHING, _NOTHING, PAGE_BYTES)


@mypyc_attr(acyclic=True)
class Branch(Page):
    """An inner B+-tree node. The first child's separator key is empty, so that every key has a child."""

    __slots__ = ("collection_id", "counts", "firsts", "generation", "names", "numbers")

    def __init__(self, numbers: list[int], firsts: list[bytes], counts: list[int], size: int) -> None:
        self.numbers = numbers
        self.firsts = firsts
        """Separator keys: no item of a child sorts before its separator. Empty in the tree of a list."""
        self.counts = counts
        self.size = size
        self.patchable = False
        self.names: list[bytes] = []
        """Lazily filled cache of the children's storage keys. Not replicated; branch copies share it."""
        self.generation = self.collection_id = 0
        """The generation and collection id for which the cached storage keys in `names` are valid."""

    def copy(self) -> Branch:
        """Return an independent copy."""
        copy = Branch(self.numbers.copy(), self.firsts.copy(), self.counts.copy(), self.size)
        copy.names, copy.generation, copy.collection_id = self.names, self.generation, self.collection_id
        copy.patchable = self.patchable
        return copy

    def plain(self) -> list[Any]:
        """Return the page as nested lists, for `encode`."""
        return [_BRANCH, self.numbers, self.firsts, self.counts]

    @property
    def count(self) -> int:
        """Number of items in the subtree."""
        return sum(count for count in self.counts)

    def begin_patch(self) -> None:
        """Record that the disk has the current version, so that new item counts can be written as a patch."""
        self.patchable = True

    def patch(self) -> bytes:
        """Return the children's item counts, encoded. Nothing else changes while a branch is patchable."""
        return _ENCODER.encode(self.counts)

    def take_patch(self, patch: bytes) -> None:
        """Load the item counts from an encoded patch."""
        self.counts = _COUNTS.decode(patch)
        if len(self.counts) != len(self.numbers):
            raise ValueError(f"{len(self.counts)} counts for {len(self.numbers)} children")


def make_branch(numbers: list[int], firsts: list[bytes], counts: list[int]) -> Branch:
    """Return a branch with these children and its size computed."""
    return Branch(numbers, firsts, counts, PAGE_BYTES + ITEM_BYTES * len(numbers) + sum(map(len, firsts)))


type Node = Leaf | Branch


@mypyc_attr(acyclic=True)
class Collection(Page):
    """The value of a key that is not a string, or a search index."""

    __slots__ = ("collection_id", "extra", "item_bytes", "kind", "next_number", "pages", "roots")

    def __init__(self, kind: int, roots: list[Node], size: int = 0) -> None:
        """Create a collection, and compute its size unless `size` is given."""
        self.kind = kind
        self.roots = roots
        """The root of each B+-tree. The type's module in `kv.types` says what the trees hold."""
        self.collection_id = 0
        """The id in the storage keys of the collection's pages. It means nothing while there are none."""
        self.next_number = 1
        """Number of the next page to be allocated. Numbers are never reused."""
        self.pages = 0
        """Number of pages, not counting the roots."""
        self.item_bytes = UNKNOWN
        """Total size of the items in all trees, for MEMORY USAGE. `UNKNOWN` if the collection has no pages,
        has had pages since before feature level 4, or has dropped pages without reading
        them."""
        self.extra = _NOTHING
        """Type-specific metadata. Only streams and search indexes have any."""
        self.size = size
        self.patchable = False
        if not size:
            self.measure()

    def measure(self) -> None:
        """Recompute `size` after a root or `extra` has changed."""
        self.size = PAGE_BYTES + sum(root.size for root in self.roots)
        self.size += weight(self.extra) if self.extra else ITEM_BYTES

    def total_bytes(self) -> int:
        """Return the size with all items; `UNKNOWN` if only the pages can tell."""
        if self.item_bytes == UNKNOWN:
            return UNKNOWN if self.pages else self.size
        return self.size - sum(root.size - PAGE_BYTES for root in self.roots) + self.item_bytes

    def copy(self) -> Collection:
        """Return a copy with independent roots. Pages are not copied."""
        copy = Collection(self.kind, [root.copy() for root in self.roots], self.size)
        copy.collection_id, copy.next_number, copy.pages = self.collection_id, self.next_number, self.pages
        copy.item_bytes = self.item_bytes
        if self.extra:
            copy.extra = _copied(self.extra, _EXTRA_DEPTH)
        return copy

    def plain(self) -> list[Any]:
        """Return the page as nested lists, for `encode`."""
        roots = [root.plain() for root in self.roots]
        plain = [_COLLECTION, self.kind, roots, self.collection_id, self.next_number, self.pages, self.extra]
        return plain if self.item_bytes == UNKNOWN else [*plain, self.item_bytes]

    @property
    def count(self) -> int:
        """Number of elements, members, fields or stream entries: the items of the first tree."""
        return self.roots[0].count


def decode_page(data: bytes) -> Page:
    """Decode a page. Raises LocalFault if it is corrupt."""
    try:
        page = _page(_DECODER.decode(data))
    except _UNREADABLE as error:
        raise LocalFault(f"a page of a collection can't be read: {error}") from error
    page.begin_patch()
    return page


def apply_patch(page: Value, patch: Value) -> Page:
    """Apply a patch to a freshly decoded page and return the page. Raises LocalFault for a bad patch."""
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
    _, kind, roots, collection_id, next_number, pages, extra = plain[:7]
    found = Collection(kind, [_node(root) for root in roots])
    found.collection_id, found.next_number, found.pages = collection_id, next_number, pages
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
