"""A database's indexes and aliases. They are one page of its generation, so FLUSHDB and a split take them."""

from __future__ import annotations

from functools import lru_cache
from typing import Final

import msgspec

from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.indexes.schema import Schema
from balsadb.kv.state.keyspace import Keyspace, noted
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import page_name
from balsadb.kv.store.pages import SEARCH_INDEX, Leaf, make_leaf
from balsadb.kv.types.long_lists import sort

CATALOG_BYTES_MAX: Final = 1024 * 1024
"""The limit on the encoded definitions and aliases of one database."""
INDEXES_MAX: Final = 1_024
OVERLAPPING_MAX: Final = 32
"""The most indexes of one database, and of one key. All of a key's are updated in its command."""


class Definition(msgspec.Struct, frozen=True, array_like=True):
    """One index."""

    name: bytes
    id: int
    """The id of its collection (`kv.search.indexes.index`)."""
    schema: Schema
    aliases: tuple[bytes, ...] = ()


_decode: Final = lru_cache(64)(msgspec.msgpack.Decoder(tuple[Definition, ...]).decode)


def _page(space: RecordSpace) -> bytes:
    return page_name(space.generation, 0, 0)  # no collection has the id 0


def definitions(space: RecordSpace) -> tuple[Definition, ...]:
    """Return the indexes of the selected database, in the order of their creation."""
    page = space.page(_page(space)) if space.databases.count_of(space.database, SEARCH_INDEX) else None
    return _decode(page.values[0]) if isinstance(page, Leaf) else ()


def find(space: RecordSpace, name: bytes) -> Definition | None:
    """Return the index with a name or alias."""
    return next((one for one in definitions(space) if name == one.name or name in one.aliases), None)


def named(space: RecordSpace, name: bytes) -> Definition:
    """Like `find`, but raise CommandFailed. Clients recognize each of the two wordings."""
    if (definition := find(space, name)) is None:
        raise search_error(b"ERR Unknown index name '%b': no such index", name)
    return definition


def check_overlap(space: Keyspace, schema: Schema) -> None:
    """Raise CommandFailed unless the database can have one more index, with these prefixes."""
    schemas = [schema, *[other.schema for other in definitions(space)]]
    prefixes = [
        (prefix, at) for at, one in enumerate(schemas) if one.kind == schema.kind for prefix in one.prefixes
    ]
    enclosing: list[tuple[bytes, int]] = []  # the prefixes of the current one, of different indexes
    most = 0
    for prefix, at in sort(space.meter, prefixes):
        space.meter.add(1)
        enclosing = [one for one in enclosing if prefix.startswith(one[0])]
        if most <= OVERLAPPING_MAX and all(at != other for _, other in enclosing):
            enclosing.append((prefix, at))
            most = max(most, len(enclosing))
    if len(schemas) > INDEXES_MAX or most > OVERLAPPING_MAX:
        raise search_error(
            b"ERR a database may have %d indexes, and a key %d" % (INDEXES_MAX, OVERLAPPING_MAX)
        )


def check_room(space: Keyspace, indexes: list[Definition]) -> None:
    """Raise CommandFailed unless a catalog can be stored."""
    size = len(msgspec.msgpack.encode(indexes))
    if size > CATALOG_BYTES_MAX:
        raise search_error(
            b"ERR the definitions of a database's indexes may have %d bytes" % CATALOG_BYTES_MAX
        )
    space.spend(size)


def store(space: Keyspace, indexes: list[Definition]) -> None:
    """Replace the catalog."""
    data, name = msgspec.msgpack.encode(indexes), _page(space)
    if space.page(name) is None:
        space.count_pages(1)
    space.write_page(name, make_leaf([], [data]))
    if not indexes:
        space.remove_page(name)
    space.checksum_input.append((space.database, noted(data)))
