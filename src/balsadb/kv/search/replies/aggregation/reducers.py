"""What GROUPBY computes. A reducer sees the rows of one group, one at a time."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from functools import partial
from typing import Any, Final
from zlib import crc32

from balsadb.kv.documents.scratch import truncate
from balsadb.kv.search.arguments import Arguments, search_error
from balsadb.kv.search.replies.aggregation.values import (
    ITEMS_MAX,
    Items,
    Value,
    Values,
    as_number,
    items_of,
    order_of,
    size_of,
)
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.long_lists import sort

_NUMBER_BYTES: Final = 32


class Reducer:
    """Counts the rows."""

    count = 0

    def add(self, row: Values) -> int:
        """Take a row, and return how many more bytes are held."""
        self.count += 1
        return 0

    def result(self, meter: WorkMeter) -> Value:
        """Return the value for the group. It is called once."""
        return float(self.count)


class _Statistic(Reducer):
    """SUM, MIN, MAX, AVG or STDDEV of the values that are numbers."""

    _total = _mean = _squares = 0.0
    _least, _most = math.inf, -math.inf

    def __init__(self, name: bytes, kind: bytes) -> None:
        self._name, self._kind = name, kind

    def add(self, row: Values) -> int:
        if (number := as_number(row.get(self._name))) is not None:
            self.count += 1
            self._total += number
            self._least, self._most = min(self._least, number), max(self._most, number)
            step = number - self._mean  # Welford's method
            self._mean += step / self.count
            self._squares += step * (number - self._mean)
        return 0

    def result(self, meter: WorkMeter) -> float:
        if self._kind == b"STDDEV":
            return math.sqrt(abs(self._squares) / (self.count - 1)) if self.count > 1 else 0.0
        if self._kind == b"AVG":
            return self._total / self.count if self.count else math.nan
        return {b"SUM": self._total, b"MIN": self._least, b"MAX": self._most}[self._kind]


class _Distinct(Reducer):
    """The distinct values, or their number."""

    def __init__(self, name: bytes, is_list: bool) -> None:
        self._name, self._is_list = name, is_list
        self._values: dict[Any, Value] = {}

    def add(self, row: Values) -> int:
        value, added = row.get(self._name), []
        for one in value if self._is_list and isinstance(value, tuple) else [value]:
            if one is not None and (key := order_of(one)) not in self._values:
                self._values[key] = one
                added.append(one)
        return size_of(added) if added else 0

    def result(self, meter: WorkMeter) -> Value:
        found = _items(self._values.values(), meter) if self._is_list else float(len(self._values))
        truncate(meter, self._values)
        return found


class _Quantile(Reducer):
    def __init__(self, name: bytes, share: float) -> None:
        self._name, self._share = name, share
        self._numbers: list[float] = []

    def add(self, row: Values) -> int:
        if (number := as_number(row.get(self._name))) is None or math.isnan(number):
            return 0
        self._numbers.append(float(number))
        return _NUMBER_BYTES

    def result(self, meter: WorkMeter) -> float:
        numbers: list[float] = sort(meter, self._numbers)
        found = numbers[max(0, math.ceil(self._share * len(numbers)) - 1)] if numbers else math.nan
        truncate(meter, numbers)
        return found


class _First(Reducer):
    """The value of the first row, or of the first by another property."""

    _value: Value = None
    _rank: Value = None

    def __init__(self, name: bytes, by: bytes | None, descends: bool) -> None:
        self._name, self._by, self._descends = name, by, descends

    def add(self, row: Values) -> int:
        rank = None if self._by is None else row.get(self._by)
        self.count += 1
        if self.count > 1:
            ours, theirs = order_of(self._rank), order_of(rank)
            if rank is None or not (
                self._rank is None or (theirs > ours if self._descends else theirs < ours)
            ):
                return 0
        before = size_of([self._value, self._rank])
        self._value, self._rank = row.get(self._name), rank
        return size_of([self._value, self._rank]) - before

    def result(self, meter: WorkMeter) -> Value:
        return self._value


class _Sample(Reducer):
    """A reservoir sample. The same rows give the same sample."""

    def __init__(self, name: bytes, size: int) -> None:
        self._name, self._size = name, size
        self._values: list[Value] = []

    def add(self, row: Values) -> int:
        if (value := row.get(self._name)) is None:
            return 0
        self.count += 1
        if self.count <= self._size:
            self._values.append(value)
            return size_of([value])
        if (at := crc32(b"%d" % self.count) % self.count) >= self._size:
            return 0
        old, self._values[at] = self._values[at], value
        return size_of([value]) - size_of([old])

    def result(self, meter: WorkMeter) -> Value:
        return _items(self._values, meter)


def _items(values: Collection[Value], meter: WorkMeter) -> Items:
    if len(values) > ITEMS_MAX:
        raise search_error(b"ERR a reducer may make a list of %d values" % ITEMS_MAX)
    return items_of(list(values), meter)


type Maker = Callable[[], Reducer]


def parse_reducer(kind: bytes, arguments: Arguments, use: Callable[[bytes], bytes]) -> Maker:
    """Return what makes a reducer for each group. `use` returns the property that an argument names."""
    if kind == b"COUNT":
        maker: Maker = Reducer
    elif kind in (b"SUM", b"MIN", b"MAX", b"AVG", b"STDDEV"):
        maker = partial(_Statistic, use(arguments.word()), kind)
    elif kind in (b"COUNT_DISTINCT", b"COUNT_DISTINCTISH", b"TOLIST"):
        maker = partial(_Distinct, use(arguments.word()), kind == b"TOLIST")
    elif kind == b"QUANTILE":
        name, share = use(arguments.word()), arguments.weight()
        if share > 1:
            raise search_error(b"ERR Percentage must be between 0.0 and 1.0")
        maker = partial(_Quantile, name, share)
    elif kind == b"RANDOM_SAMPLE":
        maker = partial(_Sample, use(arguments.word()), arguments.count())
    elif kind == b"FIRST_VALUE":
        name, by = use(arguments.word()), use(arguments.word()) if arguments.take(b"BY") else None
        maker = partial(_First, name, by, by is not None and arguments.take(b"ASC", b"DESC") == b"DESC")
    else:
        raise search_error(b"ERR the reducer '%b' is unknown or not supported here", kind)
    if arguments:
        raise search_error(b"ERR too many arguments for the reducer '%b'", kind)
    return maker
