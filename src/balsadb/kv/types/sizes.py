"""How many bytes a collection takes with all its items, for MEMORY USAGE.

Nearly all collections know it (`Collection.item_bytes`). Of one that has had pages since before
`features.ROBUST`, it is estimated from some leaves, which all replicas choose alike.
"""

from __future__ import annotations

from typing import Final

from balsadb.errors import InvariantError
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import page_name
from balsadb.kv.store.pages import PAGE_BYTES, UNKNOWN, Branch, Collection, Leaf, Node

LEAVES_MIN: Final = 16
LEAVES_MAX: Final = 1_024
"""Leaves that an estimate may be asked to read."""
READ_BYTES_MAX: Final = 32 * 1024 * 1024
"""Past this it reads one more leaf below each branch that it has begun, and in each further tree."""
_LOOKS_A_LEAF: Final = 16


def size_of(space: RecordSpace, collection: Collection, leaves: int) -> int:
    """Return the bytes of a collection; an estimate reads up to about as many `leaves`."""
    besides = collection.size - sum(root.size - PAGE_BYTES for root in collection.roots)
    if collection.item_bytes != UNKNOWN:
        return besides + collection.item_bytes
    sampler = _Sampler(space, collection)
    leaves = min(max(leaves, LEAVES_MIN), LEAVES_MAX)
    share = max(1, leaves // max(1, sum(isinstance(root, Branch) for root in collection.roots)))
    return besides + sum(sampler.estimate(root, share) for root in collection.roots)


class _Sampler:
    """Reads some pages of one collection."""

    def __init__(self, space: RecordSpace, collection: Collection) -> None:
        self._space = space
        self._birth = collection.birth
        self._room = READ_BYTES_MAX

    def estimate(self, node: Node, leaves: int) -> int:
        """Return what the items below a node take.

        A large item fills a leaf, so children with few items may have most of the bytes. Half of the reads go
        to those, each of which stands for itself alone; the others are spread evenly over the rest.
        """
        if isinstance(node, Leaf):
            return node.size - PAGE_BYTES
        reads = min(leaves, len(node.counts))
        share = leaves // reads
        by_count = [place for _, place in sorted([(count, at) for at, count in enumerate(node.counts)])]
        total = taken = 0
        while taken < reads // 2 and self._room > 0:
            total += self.estimate(self._child(node, by_count[taken]), share)
            taken += 1
        rest, reads = sorted(by_count[taken:]), reads - taken
        size = items = 0
        for read in range(reads):
            place = rest[(2 * read + 1) * len(rest) // (2 * reads)]
            size += self.estimate(self._child(node, place), share)
            items += node.counts[place]
            if self._room <= 0:
                break
        return total + size * sum(node.counts[place] for place in rest) // items

    def _child(self, branch: Branch, place: int) -> Node:
        name = page_name(self._space.generation, self._birth, branch.numbers[place])
        page = self._space.page(name)
        if not isinstance(page, (Leaf, Branch)):
            raise InvariantError(f"page {name!r} of collection {self._birth} is missing")
        self._room -= page.size
        self._space.tree_looked += _LOOKS_A_LEAF
        return page
