"""Patches: on-disk deltas that hold a page's changes since it was last written in full.

Without patches, changing one element would rewrite its whole page of some forty elements, and RocksDB would
compact all of those again and again. Instead the page stays on disk unchanged, and a small record directly
after it holds all later changes. When the patch grows too large, the page is rewritten (`pages.PATCH_SHARE`).
The obsolete patch stays on disk until the next patch replaces it, so a patch is applied only if its log index
is greater than the page's.

Nodes checkpoint at different log indexes, so patches are not part of the replicated state. Readers of a
backend always get pages with their patches applied.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, pairwise

from balsadb.kv.store.key_encoding import is_page, is_patch, patch_name
from balsadb.kv.store.pages import apply_patch
from balsadb.kv.store.records import INDEX, POSITION, VALUE, Record, decode_record, encode_record


def read_records(
    names: Sequence[bytes], find: Callable[[Sequence[bytes]], list[bytes | None]]
) -> list[Record | None]:
    """Return the records of storage keys, with patches applied.

    `find` reads encoded records from the backend. It must read all the keys of one call atomically, so that a
    page and its patch match.
    """
    pages = [place for place, name in enumerate(names) if is_page(name)]
    found = find([*names, *[patch_name(names[place]) for place in pages]] if pages else names)
    records = [None if data is None else decode_record(data) for data in found[: len(names)]]
    for place, patch in zip(pages, found[len(names) :], strict=True):
        record = records[place]
        if record is not None and patch is not None:
            records[place] = _patched(record, patch)
    return records


def whole_records(stored: Iterable[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    """Given a backend's sorted content, yield storage keys and encoded records with patches applied."""
    name = data = b""  # the last page seen, whose patch may follow
    for next_name, next_data in stored:
        if name:
            if next_name == patch_name(name):
                data = encode_record(_patched(decode_record(data), next_data))
            yield name, data
            name = b""
        if is_page(next_name):
            name, data = next_name, next_data
        elif not is_patch(next_name):
            yield next_name, next_data
    if name:
        yield name, data


def count_orphaned_patches(names: Iterable[bytes]) -> int:
    """Given a backend's sorted storage keys, return how many are patches without a page."""
    pairs = pairwise(chain([b""], names))
    return sum(1 for before, name in pairs if is_patch(name) and name != patch_name(before))


def _patched(record: Record, data: bytes) -> Record:
    patch = decode_record(data)
    if patch[INDEX] <= record[INDEX]:
        return record
    return apply_patch(record[VALUE], patch[VALUE]), patch[INDEX], patch[POSITION]
