"""Reads and compares whole trees for the structural check, without holding them in memory."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator
from typing import Any

from balsadb.kv.types.btree import Tree


def all_items(tree: Tree) -> Iterator[tuple[bytes, Any]]:
    """Yield the keys and values of a tree that has keys."""
    for keys, values in tree.chunks(0, len(tree)):
        yield from zip(keys, values or [None] * len(keys), strict=True)
        while tree.space.store.cache.trim():
            pass


def all_keys(tree: Tree) -> Iterator[bytes]:
    """Yield the keys of a tree."""
    return (key for key, _ in all_items(tree))


def differ(some: Iterable[Hashable], others: Iterable[Hashable]) -> bool:
    """Tell whether two series have different items, in any order. This compares the sums of their hashes."""
    return sum(hash(item) for item in some) != sum(hash(item) for item in others)
