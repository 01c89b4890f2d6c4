"""How many bytes a collection takes with all its items, for MEMORY USAGE.

Almost all collections track their size (`Collection.item_bytes`). The size is unknown if the collection has
had pages since before feature level 4, or if a long range of items was deleted without being
read. It is then estimated from a sample of B+-tree leaves that is the same on all replicas.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import page_name
from balsadb.kv.store.pages import PAGE_BYTES, UNKNOWN, Branch, Collection, Leaf, Node
from balsadb.kv.store.shared_ids import DamagedTree

LEAVES_MIN: Final = 16
LEAVES_MAX: Final = 1_024
"""MEMORY USAGE samples between `LEAVES_MIN` and `LEAVES_MAX` B+-tree leaves."""
READ_BYTES_MAX: Final = 32 * 1024 * 1024
"""Soft limit on the bytes of pages that one size estimate reads. Past the limit, the estimate finishes with
one more leaf for each branch in progress, and one for each B+-tree that is not sampled yet."""
_LOOKS_A_LEAF: Final = 16


def size_of(space: RecordSpace, collection: Collection, leaves: int) -> int:
    """Return the size of a collection in bytes. An estimate reads at most about `leaves` leaves."""
    if (known := collection.total_bytes()) != UNKNOWN:
        return known
    besides = collection.size - sum(root.size - PAGE_BYTES for root in collection.roots)
    sampler = _Sampler(space, collection)
    leaves = min(max(leaves, LEAVES_MIN), LEAVES_MAX)
    share = max(1, leaves // max(1, sum(isinstance(root, Branch) for root in collection.roots)))
    return besides + sum(sampler.estimate(root, share) for root in collection.roots)


class _Sampler:
    """Estimates a collection's size from a sample of its pages."""

    def __init__(self, space: RecordSpace, collection: Collection) -> None:
        self._space = space
        self._collection_id = collection.collection_id
        self._room = READ_BYTES_MAX

    def estimate(self, node: Node, leaves: int) -> int:
        """Estimate the size of the items below a node.

        A large item fills a leaf by itself, so the children with the fewest items may hold most of the bytes.
        Half of the reads go to those children, whose sizes are added without extrapolation. The other half
        samples the remaining children evenly, and is extrapolated.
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
        name = page_name(self._space.generation, self._collection_id, branch.numbers[place])
        page = self._space.page(name)
        if not isinstance(page, (Leaf, Branch)):
            raise DamagedTree(self._space.generation, self._collection_id)
        self._room -= page.size
        self._space.look_in_tree(_LOOKS_A_LEAF)
        return page
