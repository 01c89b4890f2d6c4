"""The steps of an aggregation. Rows pass one at a time, and only GROUPBY and SORTBY hold any."""

from __future__ import annotations

from collections.abc import Iterator
from functools import total_ordering
from itertools import islice, product
from typing import Any, Final

from balsadb.kv.documents.scratch import Scratch
from balsadb.kv.search.arguments import search_error
from balsadb.kv.search.queries.ranking import sort_by_rank
from balsadb.kv.search.replies.aggregation.expressions import Expression
from balsadb.kv.search.replies.aggregation.functions import is_true
from balsadb.kv.search.replies.aggregation.reducers import Maker, Reducer
from balsadb.kv.search.replies.aggregation.values import Memory, Value, Values, order_of, size_of
from balsadb.kv.store.work_meter import WorkMeter

type Rows = Iterator[Values]
COMBINATIONS_MAX: Final = 100_000
_COMBINATIONS_OF_A_ROW: Final = 1_000
"""GROUPBY takes this many combinations of list elements for each row, and `COMBINATIONS_MAX` more."""
_REDUCER_BYTES: Final = 512
_SPARE_ROWS: Final = 256


@total_ordering
class _Reversed:
    __slots__ = ("key",)

    def __init__(self, key: Any) -> None:
        self.key = key

    def __eq__(self, other: Any) -> Any:
        return self.key == other.key

    def __lt__(self, other: _Reversed) -> Any:
        return other.key < self.key


def _rank(value: Value, descends: bool) -> tuple[bool, int, Any]:
    """Return what sorts a value. A missing one comes last."""
    kind, key = order_of(value)
    if descends:
        kind, key = -kind, -key if isinstance(key, (int, float)) else _Reversed(key)
    return value is None, kind, key


class Steps:
    """Runs the steps of one aggregation. `omitted` is how many rows were not read, as the step drops them."""

    def __init__(self, meter: WorkMeter) -> None:
        self._meter = meter
        self.memory = Memory(meter)
        self.scratch = Scratch(meter)
        self.total: int | None = None
        """How many rows the last step has got that knows it before LIMIT cuts them."""

    def apply(self, name: bytes, expression: Expression, rows: Rows) -> Rows:
        """Add a property to each row."""
        for row in rows:
            row[name] = expression(row)
            self.memory.check(size := size_of(row.values()))
            self._meter.add(1 + size // 1_024)
            yield row

    def filter(self, expression: Expression, rows: Rows) -> Rows:
        """Drop the rows for which an expression is false."""
        for row in rows:
            self._meter.add(1)
            self.total = None
            if is_true(expression(row)):
                yield row

    def limit(self, offset: int, count: int, rows: Rows, omitted: int = 0) -> Rows:
        """Keep a page of the rows. An empty page counts them."""
        if not count:
            self.total = sum(1 for _ in rows) + omitted
        offset = max(0, offset - omitted)
        yield from islice(rows, min(offset, 2**62), min(offset + count, 2**62))

    def count(self, names: list[bytes], rows: Rows, omitted: int = 0) -> Rows:
        """Replace the rows, if there are any, by one that has their number under some names."""
        count = sum(1 for _ in rows) + omitted
        self.total = min(count, 1)
        if count:
            yield dict.fromkeys(names, float(count))

    def group(self, names: list[bytes], makers: dict[bytes, Maker], rows: Rows) -> Rows:
        """Replace the rows by one for each combination of values. A row counts for each element of a list."""
        groups: dict[Any, tuple[tuple[Value, ...], list[Reducer]]] = {}
        left: list[tuple[tuple[Value, ...], list[Reducer]]] = []
        self.scratch.track(groups)
        self.scratch.track(left)
        held = spare = 0
        for row in rows:
            lists = [value for value in row.values() if isinstance(value, tuple)]
            cost, spare = 1 + sum(one.size for one in lists) // 256, spare + _COMBINATIONS_OF_A_ROW
            for values in _combinations([row.get(name) for name in names]):
                self._meter.add(1 + len(names))
                if (spare := spare - 1) < -COMBINATIONS_MAX:
                    raise search_error(b"ERR GROUPBY has too many combinations of the elements of lists")
                key = tuple(map(order_of, values))
                if (group := groups.get(key)) is None:
                    group = groups[key] = values, [make() for make in makers.values()]
                    self.memory.add(size := 2 * size_of(values) + _REDUCER_BYTES * len(makers))
                    held += size
                for reducer in group[1]:
                    self._meter.add(cost)
                    self.memory.add(size := reducer.add(row))
                    held += size
        while groups:
            self._meter.add(1)
            left.append(groups.popitem()[1])
        self.total = len(left)
        while left:
            values, reducers = left.pop()
            self._meter.add(1 + len(reducers))
            results = []
            for reducer in reducers:
                results.append(reducer.result(self._meter))
                self._meter.add(size_of(results[-1:]) // 512)
            self.memory.add(-(share := held // (len(left) + 1)))
            held -= share
            yield dict(zip([*names, *makers], [*values, *results], strict=True))

    def sort(self, order: list[tuple[bytes, bool]], most: int | None, rows: Rows, omitted: int = 0) -> Rows:
        """Sort by properties, each perhaps descending, and keep at most `most` rows."""
        meter = self._meter
        total = omitted
        kept: list[tuple[Any, Values, int]] = []
        self.scratch.track(kept)
        for row in rows:
            total += 1
            meter.add(2 * len(order))
            self.memory.add(size := size_of(row.values()) + 128 * len(order))
            rank = [part for name, descends in order for part in _rank(row.get(name), descends)]
            kept.append((tuple(rank), row, size))
            if most is not None and len(kept) > 2 * most + _SPARE_ROWS:
                self._keep_first(kept, most)
        self._keep_first(kept, most)
        kept.reverse()
        self.total = total
        while kept:
            yield self._pop(kept)

    def _keep_first(self, kept: list[tuple[Any, Values, int]], most: int | None) -> None:
        sort_by_rank(self._meter, kept)
        while most is not None and len(kept) > most:
            self._pop(kept)

    def _pop(self, kept: list[tuple[Any, Values, int]]) -> Values:
        self._meter.add(1)
        _, row, size = kept.pop()
        self.memory.add(-size)
        return row


def _combinations(values: list[Value]) -> Iterator[tuple[Value, ...]]:
    return product(*[(value or (None,)) if isinstance(value, tuple) else (value,) for value in values])
