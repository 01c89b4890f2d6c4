"""Collections from below feature level 7 that may have the id of another, and so share its pages.

There a collection keeps its id when its last page is freed, and COPY passes the id on. When both keys grow
again, they write the same pages. From level 7 on, a collection gets a new id whenever it gets a first page.
Only those that had pages when the level rose need what is here.
"""

from __future__ import annotations

from typing import Final

from balsadb.errors import InvariantError
from balsadb.kv.store.pages import SEARCH_INDEX, Branch, Collection, Leaf, Value

EXCLUSIVE: Final = 1 << 48
"""Added to the collection ids that are allocated from feature level 7 on."""


class DamagedTree(InvariantError):
    """A collection's page is missing, or is not the one that its parent describes."""

    def __init__(self, generation: int, collection_id: int) -> None:
        super().__init__(f"a page of collection {collection_id} is missing or overwritten")
        self.generation = generation
        self.collection_id = collection_id


def may_share(collection: Collection) -> bool:
    """Tell whether another key may have pages with this collection's id. Both have then freed some."""
    return (
        collection.collection_id < EXCLUSIVE
        and 0 < collection.pages < collection.next_number - 1
        and collection.kind != SEARCH_INDEX
    )


def fits(page: Value | None, parent: Branch, place: int) -> bool:
    """Tell whether a page has the number of items and the range of keys that its parent expects."""
    if not isinstance(page, (Leaf, Branch)) or page.count != parent.counts[place]:
        return False
    firsts = parent.firsts
    keys = page.keys if isinstance(page, Leaf) else page.firsts
    if not firsts or not keys:
        return not firsts and not keys
    least = 0 if isinstance(page, Leaf) else 1  # a branch has no key for its first child
    if least == len(keys):
        return True
    return firsts[place] <= keys[least] and (place + 1 == len(firsts) or keys[-1] < firsts[place + 1])
