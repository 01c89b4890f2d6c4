"""Large values, which the disk keeps apart from their keys' records from feature level 6 on.

The record then holds a stub (`kv.store.stubs`), and the value is stored under the same storage key in a range
of its own. So scans, lookups of headers and changes of an expiry time touch only short records.

Like patches, this layout is not part of the replicated state. Digests and backups see whole records, and a
record that an older release wrote stays whole until it changes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from balsadb.errors import LocalFault
from balsadb.kv.store.pages import decode_page
from balsadb.kv.store.records import (
    VALUE,
    Record,
    decode_record,
    encode_record,
    holds_stub,
    value_offset,
    with_value,
)
from balsadb.kv.store.stubs import CollectionStub, StringStub, is_stub, stub_of

type FindBoth = Callable[[Sequence[bytes]], list[bytes | None]]
"""Reads atomically the encoded records of some storage keys, followed by their separate values."""


def encode_stub(record: Record) -> bytes:
    """Return the on-disk form of a record whose value is stored separately."""
    return encode_record(with_value(record, stub_of(record[VALUE])))


def inline_value(data: bytes | None) -> bytes | None:
    """Return the encoded value of a key's encoded record; None if it holds a stub."""
    if data is None:
        raise LocalFault("the record of a large value is missing")
    return None if holds_stub(data) else data[value_offset(data) :]


def with_values(names: Sequence[bytes], records: list[Record | None], find: FindBoth) -> list[Record | None]:
    """Replace the stubs in the records of `names` by their values, and return the same list."""
    places = [
        at
        for at, record in enumerate(records)
        if record is not None and isinstance(record[VALUE], (StringStub, CollectionStub))
    ]
    if places:
        # Read the records again, because another thread may have written a checkpoint since.
        found = find([names[place] for place in places])
        for at, place in enumerate(places):
            records[place] = _joined(found[at], found[len(places) + at])
    return records


def joined_records(stored: Iterable[tuple[bytes, bytes]], find: FindBoth) -> Iterator[tuple[bytes, bytes]]:
    """Given storage keys and encoded records, yield them with their values in place of stubs."""
    for name, data in stored:
        if not holds_stub(data):
            yield name, data
            continue
        found = find([name])
        record = _joined(found[0], found[1])
        if record is not None:
            yield name, encode_record(record)


def _joined(data: bytes | None, stored: bytes | None) -> Record | None:
    record = None if data is None else decode_record(data)
    if record is None or not is_stub(record[VALUE]):
        return record
    if stored is None:
        raise LocalFault("a large value is missing from the state")
    return with_value(record, stored if isinstance(record[VALUE], StringStub) else decode_page(stored))
