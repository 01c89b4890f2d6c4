"""The `table` library."""

from __future__ import annotations

import math
from typing import Final

from balsadb.lua.runtime.arrays import border, indexes, ordered_keys
from balsadb.lua.runtime.failure import LuaError, error
from balsadb.lua.runtime.holders import building, holding
from balsadb.lua.runtime.numbers import to_string
from balsadb.lua.runtime.operations import call, charge_string, first, is_true, less, put
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.sorting import merge_sort
from balsadb.lua.runtime.values import ABSENT, TYPE_NAMES, FrozenTable, Function, Table, Value, get
from balsadb.lua.stdlib import arguments

_NUMBER_STEPS: Final = 8
"""Steps charged for converting a number to a string in `table.concat`."""
_CALL_STEPS: Final = 4
_GROUP_PARTS: Final = 256
"""`table.concat` joins its parts in groups of this many, since the cost of a join grows with their number."""
_COMPARED_BYTES_MAX: Final = 1_024
"""If a string is longer than this, `table.sort` charges steps per comparison instead of once in advance."""


def _set(run: Run, table: Table, place: int, value: Value) -> None:
    if isinstance(table, FrozenTable):
        raise LuaError(b"Attempt to modify a readonly table")
    put(run, table, float(place), value)


@building
def concat(
    run: Run,
    value: Value = ABSENT,
    separator: Value = ABSENT,
    first: Value = ABSENT,
    last: Value = ABSENT,
    *_: Value,
) -> Value:
    between = arguments.string(2, separator, b"")
    table = arguments.table(1, value)
    start = arguments.integer(3, first, 1)
    end = border(table) if last is ABSENT or last is None else arguments.integer(4, last)
    if end < start:
        return b""
    run.surcharge(_CALL_STEPS)
    start_bytes = run.allocated  # noqa: F841
    groups: list[bytes] = []
    parts: list[bytes] = []
    size = total = 0
    for place in range(start, end + 1):
        part = get(table, float(place))
        if type(part) is not bytes:
            text = to_string(part)
            if text is None:
                kind = TYPE_NAMES[type(part)]
                raise error(b"invalid value (%b) at index %d in table for 'concat'" % (kind, place))
            part = text
            run.spend(_NUMBER_STEPS)
        parts.append(part)
        size += len(part) + len(between)
        if len(parts) == _GROUP_PARTS:
            total += size
            groups.append(_joined(run, between, parts, size, total))
            parts, size = [], 0
    text = _joined(run, between, parts, size, total + size)
    return between.join([*groups, text] if parts else groups) if groups else text


def _joined(run: Run, between: bytes, parts: list[bytes], size: int, total: int) -> bytes:
    """Join one group of the strings that `table.concat` concatenates, and charge Lua steps for the work.

    `size` is the bytes of this group, with separators. `total` is the bytes of this and all earlier groups,
    which must not exceed the limit on a string's length.
    """
    run.check_string(total)
    run.spend(len(parts))
    run.spend_bytes(size)
    return between.join(parts)


@holding(shared=("keys",))
def foreach(run: Run, value: Value = ABSENT, function: Value = ABSENT, *_: Value) -> Value:
    table = arguments.table(1, value)
    called = arguments.function(2, function)
    run.spend(len(table))
    keys = ordered_keys(run, table)
    for key in keys:
        run.tick()
        item = get(table, key)
        if item is not None:
            found = first(call(run, called, key, item))
            if found is not None:
                return found
    return ()


@holding()
def foreachi(run: Run, value: Value = ABSENT, function: Value = ABSENT, *_: Value) -> Value:
    table = arguments.table(1, value)
    called = arguments.function(2, function)
    for place in range(1, border(table) + 1):
        run.surcharge(_CALL_STEPS)
        found = first(call(run, called, float(place), get(table, float(place))))
        if found is not None:
            return found
    return ()


def getn(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    return float(border(arguments.table(1, value)))


def setn(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    arguments.table(1, value)
    raise error(b"'setn' is obsolete")


def maxn(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    table = arguments.table(1, value)
    run.spend(len(table))
    items = run.paced(table.items(), len(table))
    return max((key for key, item in items if type(key) is float and item is not None), default=0.0)


def insert(run: Run, value: Value = ABSENT, *given: Value) -> Value:
    table = arguments.table(1, value)
    end = border(table) + 1
    if len(given) == 1:
        _set(run, table, end, given[0])
        return ()
    if len(given) != 2:
        raise error(b"wrong number of arguments to 'insert'")
    place = arguments.integer(2, given[0])
    # If `place` is below 1, the loop below also runs over the indexes from `place` to 0. It moves only nils
    # there, which costs time but no Lua steps, so charge one step per index here.
    run.spend(max(0, 1 - place))
    for upper in range(max(end, place), place, -1):
        run.surcharge(1)
        _set(run, table, upper, get(table, float(upper - 1)))
    _set(run, table, place, given[1])
    return ()


def remove(run: Run, value: Value = ABSENT, position: Value = ABSENT, *_: Value) -> Value:
    table = arguments.table(1, value)
    end = border(table)
    place = arguments.integer(2, position, end)
    if not 1 <= place <= end:
        return ()
    found = get(table, float(place))
    for lower in range(place, end):
        run.surcharge(1)
        _set(run, table, lower, get(table, float(lower + 1)))
    _set(run, table, end, None)
    return found


# --------------------------------------------------------------------------------- sorting


@holding(shared=("items",))
def sort(run: Run, value: Value = ABSENT, order: Value = ABSENT, *_: Value) -> Value:
    """Sort with the same comparisons as Lua, so that an inconsistent order function gives the same result."""
    table = arguments.table(1, value)
    size = border(table)
    if order is not ABSENT and order is not None:
        arguments.function(2, order)
    if isinstance(table, FrozenTable):
        raise LuaError(b"Attempt to modify a readonly table")
    run.spend(size)
    run.surcharge(_CALL_STEPS)
    items = list(map(table.get, indexes(run, size)))
    order = None if order is ABSENT else order
    if order is None and _is_plain(run, items):
        run.spend(size * size.bit_length())
        items = merge_sort(run, items)
    elif size > 1:
        _Sorter(run, items, order).sort(0, size - 1)
    dict.update(table, zip(indexes(run, size), items, strict=True))
    return ()


def _is_plain(run: Run, items: list[Value]) -> bool:
    """Tell whether the items are all numbers other than NaN, or all strings short enough to compare fast."""
    count = len(items)
    kinds = set(map(type, run.paced(items, count)))
    if kinds == {bytes}:
        return run.is_legacy or max(map(len, run.paced(items, count))) <= _COMPARED_BYTES_MAX
    return kinds == {float} and not any(map(math.isnan, run.paced(items, count)))


class _Sorter:
    """Lua's quicksort."""

    def __init__(self, run: Run, items: list[Value], order: Function | None) -> None:
        self.run = run
        self.items = items
        self.order = order

    def before(self, left: Value, right: Value) -> bool:
        """Return whether `left` sorts before `right`."""
        self.run.spend(4)
        if self.order is None:
            if not self.run.is_legacy:
                charge_string(self.run, left)
            return less(self.run, left, right)
        return is_true(first(call(self.run, self.order, left, right)))

    def sort(self, low: int, high: int) -> None:
        """Sort `items[low..high]`, recursing into the smaller partition and looping over the larger one."""
        items = self.items
        while low < high:
            if self.before(items[high], items[low]):
                items[low], items[high] = items[high], items[low]
            if high - low == 1:
                return
            middle = (low + high + 2) // 2 - 1
            if self.before(items[middle], items[low]):
                items[middle], items[low] = items[low], items[middle]
            elif self.before(items[high], items[middle]):
                items[middle], items[high] = items[high], items[middle]
            if high - low == 2:
                return
            place = self.split(low, high, middle)
            if place - low < high - place:
                self.sort(low, place - 1)
                low = place + 1
            else:
                self.sort(place + 1, high)
                high = place - 1

    def split(self, low: int, high: int, middle: int) -> int:
        """Partition `items[low..high]` around the item at `middle`, and return the pivot's final index."""
        items = self.items
        pivot = items[middle]
        items[middle], items[high - 1] = items[high - 1], pivot
        left, right = low, high - 1
        while True:
            left += 1
            while self.before(self.item(left), pivot):
                self.check(left <= high)
                left += 1
            right -= 1
            while self.before(pivot, self.item(right)):
                self.check(right >= low)
                right -= 1
            if right < left:
                break
            items[left], items[right] = items[right], items[left]
        items[high - 1], items[left] = items[left], items[high - 1]
        return left

    def item(self, place: int) -> Value:
        """Return an item, or nil if the index is out of range."""
        return self.items[place] if 0 <= place < len(self.items) else None

    def check(self, is_inside: bool) -> None:
        """Raise an error if a scan has left the partition, which only an inconsistent order
        function causes.
        """
        if not is_inside:
            raise error(b"invalid order function for sorting")


FUNCTIONS: Final = {
    b"concat": concat,
    b"foreach": foreach,
    b"foreachi": foreachi,
    b"getn": getn,
    b"insert": insert,
    b"maxn": maxn,
    b"remove": remove,
    b"setn": setn,
    b"sort": sort,
}
SINGLE: Final = (concat, getn, maxn)
