"""How many keys of which type there are, and what they take: counted on demand, by a look at every record.

Nothing keeps the numbers of elements and bytes. That would take a look at the former value for each SET,
which database 0 does without while it has only strings.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from balsadb.kv.store.databases import Databases
from balsadb.kv.store.key_encoding import NAMED, birth_of, generation_of, key_prefix, unquoted
from balsadb.kv.store.pages import TYPE_NAMES, Collection
from balsadb.kv.store.records import Record


class Share(msgspec.Struct):
    """The keys of one type in one database."""

    database: int
    type: str
    keys: int = 0
    elements: int = 0
    bytes: int = 0
    """Of keys and values, as they are written to the disk."""


def count_types(records: Iterable[tuple[bytes, Record]], databases: Databases) -> list[Share]:
    """Count all records, given in the order of their names."""
    found: dict[tuple[int, str], Share] = {}
    owners: dict[int, Share] = {}  # of collections with pages, which come behind all keys of their generation
    for name, (value, *_) in records:
        generation = generation_of(name)
        database = databases.find(generation)
        if database is None:
            continue  # dropped, and not deleted from the disk yet
        size = len(value if isinstance(value, bytes) else value.encode())
        if name >= NAMED and not name.startswith(key_prefix(generation)):
            owners[birth_of(name)].bytes += size
            continue
        key = name.removeprefix(key_prefix(generation)) if generation else unquoted(name)
        type = TYPE_NAMES[value.kind if isinstance(value, Collection) else 0]
        share = found.setdefault((database, type), Share(database, type))
        share.keys += 1
        share.bytes += len(key) + size
        share.elements += value.count if isinstance(value, Collection) else 1
        if isinstance(value, Collection) and value.pages:
            owners[value.birth] = share
    return sorted(found.values(), key=lambda share: (share.database, TYPE_NAMES.index(share.type)))
