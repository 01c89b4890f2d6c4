"""Checks and deletes a key's pages, which another key may share (`kv.store.shared_ids`)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.key_encoding import (
    Range,
    in_generation,
    is_page,
    keys_of,
    page_name,
    page_number_of,
    pages_of,
    quoted,
)
from balsadb.kv.store.pages import STREAM, Branch, Collection
from balsadb.kv.store.shared_ids import EXCLUSIVE, DamagedTree, fits, may_share
from balsadb.protocol.errors import CommandFailed, damaged_key

_SLICE_RECORDS: Final = 256


def check_key(space: RecordSpace, key: bytes, collection: Collection) -> None:
    """Raise CommandFailed if a collection that may share its id is damaged at one of its ends."""
    if space.checks_pages and not _has_own_ends(space, space.name(key), collection):
        raise CommandFailed(damaged_key(key))


def _has_own_ends(space: RecordSpace, name: bytes, collection: Collection) -> bool:
    """Check the first and the last page below the root of the first tree.

    A command that changes a page also changes its key, so a page that is newer than the key was written by
    another one. Only a stream can change without a new revision (`Keyspace.own_unseen`).
    """
    root = collection.roots[0]
    own = space.records.peek(name)
    if own is None or not isinstance(root, Branch):
        return True
    for place in (0, len(root.numbers) - 1):
        cell = space.records.cell(page_name(space.generation, collection.collection_id, root.numbers[place]))
        if cell is None or not fits(cell.value, root, place):
            return False
        if cell.index > own.index and collection.kind != STREAM:
            return False
    return True


def owner_among(space: RecordSpace, words: list[bytes], damage: DamagedTree) -> bytes | None:
    """Return the first of a command's arguments that is a key with the damaged pages."""
    for word in words:
        if _has_pages(space, in_generation(quoted(word), damage.generation), damage.collection_id):
            return word
    return None


def _has_pages(space: RecordSpace, name: bytes, collection_id: int) -> bool:
    cell = space.records.peek(name)
    header = None if cell is None else cell.value
    return isinstance(header, Collection) and header.pages > 0 and header.collection_id == collection_id


def drop_pages(space: RecordSpace, name: bytes, header: Collection) -> None:
    """Delete the pages of a key that is still stored. Unless it may share them, in constant time."""
    if not header.pages:
        return
    is_old = space.features.own_pages and header.collection_id < EXCLUSIVE
    whole = space.records.value(name) if is_old else None
    if isinstance(whole, Collection) and may_share(whole):
        _remove_own_pages(space, name, whole)
    else:
        space.writable.drop([pages_of(space.generation, header.collection_id)], header.pages)
    space.count_pages(-header.pages)


def _remove_own_pages(space: RecordSpace, name: bytes, collection: Collection) -> None:
    """Delete the pages with a collection's id, except those that another key uses.

    They are deleted one by one. A range deletion would need their number, and leaves them in the cache,
    where the other key would find them on some nodes only.
    """
    names = pages_of(space.generation, collection.collection_id)
    numbers = [page_number_of(page) for page in _names_within(space, names) if is_page(page)]
    kept: set[int] = set()
    if len(numbers) != collection.pages or not _has_own_ends(space, name, collection):
        if not space.in_transaction:  # the range deletion of another key may have been miscounted
            _recount(space.store)
        for other in _other_owners(space, name, collection.collection_id):
            kept |= _numbers_in(space, other)
    for number in numbers:
        space.meter.add(1)
        if number not in kept:
            space.writable.remove(page_name(space.generation, collection.collection_id, number))


def _recount(store: CachedStore) -> None:
    store.key_count.exact()
    count = 0
    for _ in store.sorted_items(store.meter):
        store.meter.add(1)
        count += 1
    store.key_count.estimate = count


def _names_within(space: RecordSpace, names: Range) -> Iterator[bytes]:
    start: bytes | None = names[0]
    while start is not None and start < names[1]:
        found, start = space.records.slice(start, _SLICE_RECORDS)
        space.meter.add(len(found))
        for name, _ in found:
            if name < names[1]:
                yield name


def _other_owners(space: RecordSpace, own: bytes, collection_id: int) -> Iterator[Collection]:
    """Yield the other collections of the database that have pages with an id. This visits every key."""
    for name in _names_within(space, keys_of(space.generation)):
        if name != own and _has_pages(space, name, collection_id):
            other = space.records.value(name)
            assert isinstance(other, Collection)
            yield other


def _numbers_in(space: RecordSpace, collection: Collection) -> set[int]:
    """Return the numbers of the pages that can be reached from a collection's roots."""
    found: set[int] = set()
    left = [root for root in collection.roots if isinstance(root, Branch)]
    while left:
        for number in left.pop().numbers:
            space.meter.add(1)
            page = space.page(page_name(space.generation, collection.collection_id, number))
            if isinstance(page, Branch) and number not in found:
                left.append(page)
            found.add(number)
    return found
