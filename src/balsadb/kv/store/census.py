"""Counts keys, elements and bytes by database and type, on demand, with a full scan.

Element and byte counts are not maintained incrementally. That would force every SET to read the old value.
SET skips that read in database 0, as long as the database holds only strings.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from balsadb.kv.store.databases import Databases
from balsadb.kv.store.key_encoding import NAMED, collection_id_of, generation_of, key_prefix, unquoted
from balsadb.kv.store.pages import TYPE_NAMES, Collection
from balsadb.kv.store.records import Record


class Share(msgspec.Struct):
    """The key, element and byte counts of one type in one database."""

    database: int
    type: str
    keys: int = 0
    elements: int = 0
    bytes: int = 0
    """Size of the keys and values as encoded on disk."""


def count_types(records: Iterable[tuple[bytes, Record]], databases: Databases) -> list[Share]:
    """Count keys, elements and bytes by database and type. `records` must be in storage key order."""
    found: dict[tuple[int, str], Share] = {}
    # Maps a collection id to the counts to which that collection's pages are added. A page sorts after its
    # collection's key, so the id is in here by the time the scan reaches the page.
    owners: dict[int, Share] = {}
    for name, (value, *_) in records:
        generation = generation_of(name)
        database = databases.find(generation)
        if database is None:
            continue  # the record's database was flushed, but the record is still on disk
        size = len(value if isinstance(value, bytes) else value.encode())
        if name >= NAMED and not name.startswith(key_prefix(generation)):
            if (owner := owners.get(collection_id_of(name))) is not None:  # a search index has no key
                owner.bytes += size
            continue
        key = name.removeprefix(key_prefix(generation)) if generation else unquoted(name)
        type = TYPE_NAMES[value.kind if isinstance(value, Collection) else 0]
        share = found.setdefault((database, type), Share(database, type))
        share.keys += 1
        share.bytes += len(key) + size
        share.elements += value.count if isinstance(value, Collection) else 1
        if isinstance(value, Collection) and value.pages:
            owners[value.collection_id] = share
    return sorted(found.values(), key=lambda share: (share.database, TYPE_NAMES.index(share.type)))
