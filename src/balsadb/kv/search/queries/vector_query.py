"""Parses the clauses on vectors: the nearest neighbours, and a range."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from balsadb.kv.protocol.scores import parse_score
from balsadb.kv.search.arguments import search_error, unsupported
from balsadb.kv.search.indexes.index import Index
from balsadb.kv.search.indexes.schema import VECTOR
from balsadb.kv.search.indexes.terms import Row
from balsadb.kv.search.queries.conditions import Source
from balsadb.kv.search.queries.numpy_import import require_numpy
from balsadb.kv.search.queries.options import check_unlogged
from balsadb.kv.search.queries.scanner import PARAMETER, Scanner
from balsadb.kv.search.queries.value_query import field_number
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.numbers import integer

if TYPE_CHECKING:
    from balsadb.kv.search.queries.vectors.search import Neighbourhood, VectorSearch

NEAREST_MAX: Final = 1_000_000
_VALUE: Final = re.compile(rb"[^\s;\]}]+")
_KNN: Final = re.compile(rb"\[\s*KNN\b", re.IGNORECASE)
_WITHOUT_EFFECT: Final = b"EPSILON", b"HYBRID_POLICY", b"BATCH_SIZE"
"""They tune Redis' graph. Here a range is exact, and a filter never shortens a result."""


class VectorClause:
    """A vector, and the field in which it is searched."""

    def __init__(self, search: VectorSearch, name: bytes) -> None:
        self.search = search
        self.name = name
        """What results call the distance; empty if they don't have it."""

    def tune(self, option: bytes, value: bytes) -> None:
        """Take an option or attribute, whose name is in upper case."""
        if option in (b"AS", b"YIELD_DISTANCE_AS"):
            self.name = value
        elif option == b"EF_RUNTIME":
            self.search.rescored_min = _count(value, option)
        elif option not in _WITHOUT_EFFECT:
            raise unsupported(option)

    def distance(self, row: Row) -> float | None:
        """Return the distance of a document that was found; None if this clause has not found it."""
        raise NotImplementedError


class Nearest(VectorClause):
    """The `count` nearest of the documents that meet a query's condition."""

    def __init__(self, search: VectorSearch, name: bytes, count: int) -> None:
        super().__init__(search, name)
        self.count = count
        self.latest = 0.0
        """The distance of the document that the `Matcher` has yielded last."""

    def distance(self, row: Row) -> float:
        """Return `latest`."""
        return self.latest


class Within(VectorClause, Source):
    """A document has a vector within a radius."""

    def __init__(self, search: VectorSearch, radius: float) -> None:
        super().__init__(search, b"")
        self._radius = radius
        self._found: Neighbourhood = search.within(radius)

    def distance(self, row: Row) -> float | None:
        """Return the distance of a document within the radius."""
        if not row.vectors:
            return None
        found = self._found.distance(row.number) if row.has_stored_vectors else self.search.distance(row)
        return found if found is not None and found <= self._radius else None

    def holds(self, row: Row, meter: WorkMeter) -> bool:
        """Tell whether a document is within the radius."""
        meter.add(1)
        return self.distance(row) is not None

    def count(self, index: Index) -> int:
        """Return the number of documents within the radius."""
        return len(self._found.numbers)

    def numbers(self, index: Index) -> bytes:
        """Return their numbers."""
        return self._found.numbers.astype(">u8").tobytes()

    def rows(self, index: Index, look: Callable[[int], None], meter: WorkMeter) -> Iterator[Row]:
        """Yield their rows."""
        return (index.row(int(number)) for number in self._found.numbers)


def parse_nearest(scanner: Scanner, space: Keyspace, index: Index) -> Nearest:
    """Parse what follows a query's `=>`."""
    if not scanner.match(_KNN):
        scanner.fail()
    count = _count(scanner.value(_VALUE), b"KNN")
    scanner.expect(b"@")
    field = scanner.name()
    nearest = Nearest(_parse_vector(scanner, space, index, field), b"__%b_score" % field, count)
    while not scanner.take(b"]"):
        scanner.meter.add(1)
        nearest.tune(scanner.match(_VALUE).upper(), scanner.value(_VALUE))
    for name, value in parse_attributes(scanner) if scanner.take(b"=>") else ():
        nearest.tune(name, value)
    return nearest


def parse_within(scanner: Scanner, space: Keyspace, index: Index, field: bytes) -> Within:
    """Parse what follows the word VECTOR_RANGE."""
    if (radius := parse_score(text := scanner.value(_VALUE))) is None or radius < 0:
        raise search_error(b"ERR VECTOR_RANGE needs a radius that is not negative, not '%b'", text)
    search = _parse_vector(scanner, space, index, field)
    scanner.expect(b"]")
    return Within(search, radius)


def parse_attributes(scanner: Scanner) -> Iterator[tuple[bytes, bytes]]:
    """Parse `{$name: value; ...}`, and yield each name in upper case with its value."""
    scanner.expect(b"{")
    while not scanner.take(b"}"):
        scanner.meter.add(1)
        name = scanner.match(PARAMETER) or scanner.fail()
        scanner.expect(b":")
        yield name[1:].upper(), scanner.value(_VALUE)
        scanner.take(b";")


def _count(text: bytes, option: bytes) -> int:
    if (count := integer(text)) is None or not 0 <= count <= NEAREST_MAX:
        raise search_error(
            b"ERR %b needs an integer from 0 to %b, not '%b'", option, b"%d" % NEAREST_MAX, text
        )
    return count


def _parse_vector(scanner: Scanner, space: Keyspace, index: Index, name: bytes) -> VectorSearch:
    field = field_number(index.schema, name, VECTOR)
    format, data = (
        index.schema.fields[field].vector,
        scanner.parameter(scanner.match(PARAMETER) or scanner.fail()),
    )
    assert format is not None
    if len(data) != format.size:
        text = b"ERR query vector blob size (%d) does not match index's expected size (%d)"
        raise search_error(text % (len(data), format.size))
    check_unlogged(space, b"a search by vectors")
    require_numpy(space, b"vectors")
    from balsadb.kv.search.queries.vectors.search import VectorSearch

    return VectorSearch(space, index, field, format, data)
