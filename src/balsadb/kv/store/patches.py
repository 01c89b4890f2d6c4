"""Patches on disk: what has changed in a page since it was written whole.

A changed element would cost a checkpoint its whole page, some forty elements, and RocksDB would merge all of
them again and again. So a page stays on disk as it is, and a small record right behind it has all its changes
since. When that has grown, the page is written whole again (`pages.PATCH_SHARE`). The patch stays until the
next one replaces it; it counts only if it is of a later entry than the page.

Each node makes its checkpoints at other entries, so patches are no part of the replicated state: whatever
reads a base gets whole pages.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from balsadb.kv.store.key_encoding import is_page, is_patch, patch_name
from balsadb.kv.store.pages import apply_patch
from balsadb.kv.store.records import Record, decode_record, encode_record


def read_records(
    names: Sequence[bytes], find: Callable[[Sequence[bytes]], list[bytes | None]]
) -> list[Record | None]:
    """Return the records of names. `find` returns what a base has under some names, all at one moment."""
    pages = [place for place, name in enumerate(names) if is_page(name)]
    found = find([*names, *[patch_name(names[place]) for place in pages]] if pages else names)
    records = [None if data is None else decode_record(data) for data in found[: len(names)]]
    for place, patch in zip(pages, found[len(names) :], strict=True):
        record = records[place]
        if record is not None and patch is not None:
            records[place] = _patched(record, patch)
    return records


def whole_records(stored: Iterable[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    """Yield names with encoded records, given all that a base has, in its order."""
    name = data = b""  # of a page that may have a patch behind it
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


def _patched(record: Record, data: bytes) -> Record:
    patch = decode_record(data)
    if patch[1] <= record[1]:
        return record
    return apply_patch(record[0], patch[0]), patch[1], patch[2]
