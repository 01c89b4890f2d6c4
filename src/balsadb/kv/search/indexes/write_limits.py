"""Counts what indexes add to a write towards the limits on that write, from feature level 8 on.

That is known only once the documents are indexed. So a write that may add much is indexed before it commits,
and can still be discarded. Removing a single document is never refused, as its expiry can't be either.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.kv.search.indexes.catalog import definitions
from balsadb.kv.search.indexes.schema import Schema
from balsadb.kv.search.indexes.upkeep import stored_document, update_indexes
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.scattered_changes import FEW_ELEMENTS, change_or_discard
from balsadb.kv.store.key_encoding import generation_of
from balsadb.kv.store.pages import SEARCH_INDEX, UNKNOWN
from balsadb.protocol.reply import Reply

_SMALL_BYTES: Final = 2 * FEW_ELEMENTS
"""Documents of this total size have few terms, each of which takes a byte and a separator."""
_TO_OTHER_DATABASES: Final = b"COPY", b"MOVE"
KEY_COMMANDS: Final = (*_TO_OTHER_DATABASES, *b"DEL UNLINK MSET MSETEX RENAME RENAMENX RESTORE".split())
"""Besides those on hashes and JSON, the commands that can add a document or remove several."""

_Handler = Callable[[Keyspace, list[bytes]], Reply]


def limited(handler: _Handler, name: bytes, group: bytes) -> _Handler:
    """Wrap the handler of a command that changes documents."""
    leaves_database = name in _TO_OTHER_DATABASES

    def run(space: Keyspace, argv: list[bytes]) -> Reply:
        if leaves_database:
            may_add_much = space.databases.has_index
        elif space.databases.count_of(space.database, SEARCH_INDEX):
            may_add_much = _may_add_much(space, argv, group)
        else:
            return handler(space, argv)
        if may_add_much and space.features.bounded_memory and not space.in_transaction:
            return change_or_discard(space, lambda inner: run_and_index(handler, space, inner, argv))
        return handler(space, argv)

    return run


def run_and_index(handler: _Handler, space: Keyspace, inner: Keyspace, argv: list[bytes]) -> Reply:
    """Run a command on `inner`, followed by `index_before_commit`."""
    reply = handler(inner, argv)
    index_before_commit(space, inner)
    return reply


def index_before_commit(space: Keyspace, inner: Keyspace) -> None:
    """Index the changes of the outermost transaction, unless they are small. Raises CommandFailed."""
    stale = inner.databases.stale
    if stale is None or inner is space or space.in_transaction or not space.features.bounded_memory:
        return
    name = stale[0]
    while stale is not None and stale[0] == name:
        stale = stale[1]
    is_alone = stale is None and generation_of(name) == inner.generation
    if not (is_alone and _is_small(inner, inner.key(name), 0)):
        update_indexes(inner)


def _may_add_much(space: Keyspace, argv: list[bytes], group: bytes) -> bool:
    if group == b"hash":
        return len(argv) > FEW_ELEMENTS or not _is_small(space, argv[1], sum(map(len, argv)))
    return (len(argv) > 2 or group == b"json") and any(_covering(space, word) for word in argv[1:])


def _covering(space: Keyspace, key: bytes) -> list[Schema]:
    indexes = definitions(space)
    space.meter.add(len(indexes) // 8)
    return [one.schema for one in indexes if key.startswith(one.schema.prefixes)]


def _is_small(space: Keyspace, key: bytes, added: int) -> bool:
    """Tell whether a document with `added` more bytes is small, counted once for each of its indexes."""
    size = 0
    for schema in _covering(space, key):
        value = stored_document(space, key, schema)
        stored = 0 if value is None else value.total_bytes()
        if stored == UNKNOWN:
            return False
        size += stored + added
    return size <= _SMALL_BYTES
