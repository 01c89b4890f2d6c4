"""What an index counts towards a memory limit.

The words of a deleted document stay stored until background work removes them. If they counted, evicting a
key would free too little, and too many keys would be evicted. So from feature level 6 on the trees of words
don't count, and each live text counts by its weight instead.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from balsadb.kv.search.indexes import layout
from balsadb.kv.store.pages import ITEM_BYTES, PAGE_BYTES, Collection
from balsadb.kv.store.usage import RECORD_BYTES, key_bytes

_WORD_BYTES: Final = 16
"""About what a word of a text takes, with its share of the terms and the vocabulary."""


def counted_bytes(root: Collection) -> int:
    """Return what the index with a root counts."""
    if not layout.has_segments(root):
        return key_bytes(b"", root)
    return RECORD_BYTES + PAGE_BYTES + _item_bytes(root) - int(root.extra[layout.UNCOUNTED])


def _item_bytes(root: Collection) -> int:
    return root.item_bytes if root.pages else sum([one.size - PAGE_BYTES for one in root.roots])


@contextmanager
def uncounted(root: Collection) -> Iterator[None]:
    """Keep some changes of the trees from changing `counted_bytes`."""
    before = _item_bytes(root)
    yield
    root.extra[layout.UNCOUNTED] += _item_bytes(root) - before


def count_text(root: Collection, weight: int) -> None:
    """Count a new text, or with a negative weight stop counting one."""
    root.extra[layout.UNCOUNTED] -= _WORD_BYTES * weight


def discount_entries(root: Collection, terms: list[bytes]) -> None:
    """Stop counting a document's entries for some terms. Their later deletion must be `uncounted`."""
    root.extra[layout.UNCOUNTED] += sum(map(len, terms)) + len(terms) * (ITEM_BYTES + layout.NUMBER_BYTES)
