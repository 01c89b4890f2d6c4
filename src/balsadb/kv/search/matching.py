"""Finds the documents that meet a condition, in memory that grows only with the page of results.

The most selective condition gives the candidates, and their rows decide. Keys that an unfinished index has
not seen are read from the database, so an answer is always whole (rule X2).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from balsadb.kv.search.catalog import Definition
from balsadb.kv.search.conditions import EVERYTHING, Condition, Terms
from balsadb.kv.search.index import NUMBER_BYTES, Index, Row
from balsadb.kv.search.terms import expired_by, values_of
from balsadb.kv.search.upkeep import keys_from, row_of, stored_document
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.key_encoding import end_of
from balsadb.kv.store.pages import HASH
from balsadb.kv.types.long_lists import sort

_LAST: Final = b"\xff" * NUMBER_BYTES
"""Stands for the number of a document that is not indexed yet."""
_INVERTED: Final = bytes(range(255, -1, -1))
_FEW_TERMS: Final = 64
_SPARE_RESULTS: Final = 1_024

_Match: TypeAlias = tuple[bytes, Row]
"""A document's number and row."""


class Page(NamedTuple):
    """Which results a search returns."""

    offset: int
    length: int
    sort_field: int | None = None
    descends: bool = False


class Matcher:
    """One search in one index."""

    def __init__(
        self, space: Keyspace, definition: Definition, admits: Callable[[bytes], bool] | None
    ) -> None:
        """`admits` restricts the keys, beyond the caller's permissions."""
        self._space = space
        self._schema = definition.schema
        self._index = Index(space, definition.id)
        self._admits = admits
        ranges = [expired_by(space.log_time_ms)] if definition.schema.kind == HASH else []
        self._outdated = Terms(ranges if self._index.count(ranges) else [])
        """The hashes with a field that has expired, and is hidden, but was not removed yet."""
        caller = space.caller
        self._caller = None if caller is None or caller.reads_all_keys else caller

    def find(self, condition: Condition, page: Page) -> tuple[int, list[bytes]]:
        """Return the number of matches, and the keys of a page of them."""
        index, space = self._index, self._space
        is_plain = not (self._caller or self._admits or self._outdated.ranges) and index.unindexed is None
        if condition is not EVERYTHING or not is_plain or (page.sort_field is not None and page.length):
            return self._rank(condition, page)
        # `has_overdue` is true on some nodes only, so both ways must count the same steps (rule S4).
        looked = space.looked
        if space.has_overdue:
            total, keys = self._rank(condition, page)
        else:
            total, keys = (
                index.counts[0],
                [row.key for _, row in islice(index.rows(page.offset), page.length)],
            )
        space.looked = looked + len(keys)
        return total, keys

    def _rank(self, condition: Condition, page: Page) -> tuple[int, list[bytes]]:
        end, meter = page.offset + page.length, self._space.meter
        prefix = b"" if page.sort_field is None else values_of(page.sort_field)
        of_field = Terms([(prefix, end_of(prefix))] if prefix else [])
        best: list[tuple[bytes, bytes, bytes]] = []
        total = 0
        for number, row in self._matches(condition):
            total += 1
            term = of_field.first_in(row.terms, meter)
            # No term begins another, so inverting the bytes reverses the order. A missing value comes last.
            rank = b"\1" if term is None else b"\0" + (term.translate(_INVERTED) if page.descends else term)
            best.append((rank, number, row.key))
            if len(best) > 2 * end + _SPARE_RESULTS:
                best = sort(meter, best)[:end]
        return total, [key for _, _, key in sort(meter, best)[page.offset : end]]

    def _matches(self, condition: Condition) -> Iterator[_Match]:
        space, cost = self._space, condition.size // 4
        for number, row in self._candidates(condition):
            space.look(cost + len(row.terms) * condition.size // 64)
            if condition.holds(row.terms, space.meter) and self._is_visible(row.key):
                yield number, row

    def _candidates(self, condition: Condition) -> Iterator[_Match]:
        index = self._index
        narrowest = condition.narrowest(index.count, self._space.meter)
        for number, row in index.rows() if narrowest is None else self._having(narrowest):
            if not self._outdated.holds(row.terms, self._space.meter):
                yield number, row
        for number, row in self._having(self._outdated):
            if (fresh := self._fresh(row.key)) is not None:
                yield number, fresh
        for key in () if index.unindexed is None else keys_from(self._space, self._schema, index.unindexed):
            if (fresh := self._fresh(key)) is not None:
                yield _LAST, fresh

    def _having(self, narrowest: Terms) -> Iterator[_Match]:
        """Yield each document once, at the first of its entries."""
        large: set[bytes] = set()  # so that a long row is not decoded for each of its entries
        for term, number in self._index.entries(narrowest.ranges):
            if number not in large and (narrowest.check is None or narrowest.check(term)):
                row = self._index.row(number)
                self._space.look(len(row.terms) // 16)
                if len(row.terms) > _FEW_TERMS:
                    large.add(number)
                if narrowest.first_in(row.terms, self._space.meter) == term:
                    yield number, row

    def _fresh(self, key: bytes) -> Row | None:
        value = stored_document(self._space, key, self._schema)
        return None if value is None else row_of(self._space, key, self._schema, value)

    def _is_visible(self, key: bytes) -> bool:
        if self._caller is not None and not self._caller.may_use(key, False):
            return False
        if self._admits is not None and not self._admits(key):
            return False
        return not self._space.has_overdue or self._space.header(key) is not None
