"""Checks a state's structure: each page has one owner, each owner has its pages, and the counts agree."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from itertools import groupby
from typing import NamedTuple

import msgspec

from balsadb.kv.store.databases import DATABASES, Databases
from balsadb.kv.store.key_encoding import collection_id_of, generation_of, is_page, key_of, page_number_of
from balsadb.kv.store.pages import STREAM, Branch, Collection, Leaf, Value
from balsadb.kv.store.records import INDEX, VALUE, Record
from balsadb.kv.store.shared_ids import fits


class Flaw(msgspec.Struct, frozen=True):
    """Something that is wrong in a state."""

    database: int | None
    """None if it concerns the whole state."""
    key: bytes | None
    """The damaged key; None if it concerns no key."""
    problem: str


class _Owner(NamedTuple):
    key: bytes | None
    """None for a search index."""
    collection: Collection
    changed: int
    """The log index of its last change."""


def check_structure(records: Iterable[tuple[bytes, Record]], databases: Databases, count: int) -> list[Flaw]:
    """Return the flaws of a state. `records` must be in storage key order, and should number `count`."""
    checks = [_DatabaseCheck(number) for number in range(DATABASES)]
    flaws: list[Flaw] = []
    found = 0
    for generation, some in groupby(records, lambda item: generation_of(item[0])):
        number = databases.find(generation)
        if number is None:
            flaws.append(Flaw(None, None, f"{sum(1 for _ in some)} records belong to no database"))
        else:
            found += checks[number].take(some)
    for check in checks:
        flaws += check.finish(databases)
    if found != count:
        flaws.append(Flaw(None, None, f"{found} records are stored, and {count} are counted"))
    return flaws


def check_expiry_index(entries: Iterable[bytes], databases: Databases) -> list[Flaw]:
    """Return a flaw if the expiry index has entries that are not counted, and so would never be pruned."""
    unpruned, counted = databases.unpruned, databases.expiry_entries
    found = sum(1 for entry in entries if unpruned is None or entry < unpruned)
    if found <= counted:
        return []
    return [Flaw(None, None, f"{found} expiry index entries are stored, and {counted} are counted")]


class _DatabaseCheck:
    """Holds the roots of all collections with pages, and the outlines of one collection's pages."""

    def __init__(self, database: int) -> None:
        self._database = database
        self._owners: dict[int, list[_Owner]] = {}
        """By collection id, until its pages come. All keys sort before them."""
        self._keys = 0
        self._pages = 0
        self._flaws: list[Flaw] = []

    def take(self, records: Iterable[tuple[bytes, Record]]) -> int:
        """Check the database's records, and return their number."""
        for collection_id, some in groupby(records, _id_if_page):
            if collection_id is None:
                self._take_keys(some)
            else:
                self._take_pages(collection_id, some)
        return self._keys + self._pages

    def finish(self, databases: Databases) -> list[Flaw]:
        """Return the flaws."""
        for collection_id in list(self._owners):
            self._take_pages(collection_id, ())
        if self._pages != (counted := databases.pages[self._database]):
            self._note(None, f"{self._pages} pages are stored, and {counted} are counted")
        if databases.generations[self._database] and self._keys != (
            counted := databases.keys[self._database]
        ):
            self._note(None, f"{self._keys} keys are stored, and {counted} are counted")
        return self._flaws

    def _take_keys(self, records: Iterable[tuple[bytes, Record]]) -> None:
        for name, record in records:
            self._keys += 1
            value = record[VALUE]
            if isinstance(value, Collection) and (value.pages or _branches(value)):
                owner = _Owner(key_of(name), value, record[INDEX])
                self._owners.setdefault(value.collection_id, []).append(owner)

    def _take_pages(self, collection_id: int, records: Iterable[tuple[bytes, Record]]) -> None:
        owners = self._owners.pop(collection_id, [])
        pages: dict[int, tuple[Value, int]] = {}
        for name, record in records:
            self._pages += 1
            value = record[VALUE]
            if page_number_of(name):
                pages[page_number_of(name)] = _outline(value), record[INDEX]
            elif isinstance(value, Collection):  # page 0 is the root of a search index, or their catalog
                owners.append(_Owner(None, value, record[INDEX]))
        walks = [_walk(owner, pages) for owner in owners]
        uses = Counter(number for reached, _ in walks for number in reached)
        for owner, (reached, problem) in zip(owners, walks, strict=True):
            if not problem and any(uses[number] > 1 for number in reached):
                problem = "it shares pages with another key"
            if problem:
                self._note(owner.key, problem if owner.key is not None else f"a search index: {problem}")
        if unused := len(pages.keys() - uses.keys()):
            self._note(None, f"{unused} pages of collection {collection_id} have no owner")

    def _note(self, key: bytes | None, problem: str) -> None:
        self._flaws.append(Flaw(self._database, key, problem))


def _id_if_page(item: tuple[bytes, Record]) -> int | None:
    return collection_id_of(item[0]) if is_page(item[0]) else None


def _branches(collection: Collection) -> list[Branch]:
    return [root for root in collection.roots if isinstance(root, Branch)]


def _outline(page: Value) -> Value:
    """Return as much of a page as `fits` looks at, so that a collection need not fit into memory."""
    if not isinstance(page, Leaf):
        return page
    if not page.keys:
        return Leaf([], [None] * page.count, page.size)
    return Leaf([page.keys[0]] * (page.count - 1) + [page.keys[-1]], [], page.size)


def _walk(owner: _Owner, pages: dict[int, tuple[Value, int]]) -> tuple[set[int], str]:
    """Return the numbers of the pages that a collection refers to, and its first problem if it has one."""
    collection = owner.collection
    reached: set[int] = set()
    problems: list[str] = []
    left = _branches(collection)
    while left:
        parent = left.pop()
        for place, number in enumerate(parent.numbers):
            page, index = pages.get(number, (None, 0))
            is_newer = index > owner.changed and collection.kind != STREAM
            if page is None:
                problems.append("a page is missing")
            elif number in reached or is_newer or not fits(page, parent, place):
                problems.append("a page is overwritten")
            if isinstance(page, Branch) and number not in reached:
                left.append(page)
            reached.add(number)
    if len(reached) != collection.pages:
        problems.append(f"it has {len(reached)} pages, and counts {collection.pages}")
    return reached, problems[0] if problems else ""
