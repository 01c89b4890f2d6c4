"""Tables used as arrays, with the keys 1 to n."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from balsadb.lua.runtime.limits import ELEMENT_BYTES
from balsadb.lua.runtime.numbers import COUNTED, number_at
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import NeedsSlowPath, Table, Value

_BORDER_MAX: Final = 2**31
"""The search for a table's length stops at this index. Otherwise a crafted table could make the search double
its upper bound a thousand times."""
_SEARCH_STEPS: Final = 20
"""Steps charged for `#table` when it needs a search, because the table has other keys or removed elements."""


def border(table: dict[Value, Value]) -> int:
    """Return `#table`, which Lua calls a border: an n where t[n] is set (or n is 0) and t[n + 1] is nil."""
    low, high = 0, len(table)
    if not high:
        return 0
    if table.get(float(high)) is not None:
        low, high = high, high + 1
        while table.get(float(high)) is not None:  # search for a nil; repeats only if the table has holes
            if high > _BORDER_MAX:
                return high
            low, high = high, 2 * high
    while high - low > 1:
        middle = (low + high) // 2
        if table.get(float(middle)) is None:
            high = middle
        else:
            low = middle
    return low


def ordered_keys(run: Run, table: dict[Value, Value]) -> list[Value]:
    """Return the keys in `pairs` order: 1 to the length, then the others in insertion order."""
    size = len(table)
    if table.get(1.0) is None:
        return list(run.paced(table, size))
    length = border(table)
    # The caller has charged steps for the table's entries only. With holes, `#table` can far exceed their
    # number, so charge for the difference.
    holes = max(0, length - size)
    run.surcharge(holes)
    run.allocate(ELEMENT_BYTES * holes)
    numbers = list(indexes(run, length))
    if length == size and all(map(table.__contains__, run.paced(numbers, size))):
        return numbers
    keys = run.paced(table, size)
    numbers += [
        key for key in keys if type(key) is not float or not 1 <= key <= length or not key.is_integer()
    ]
    return numbers


def present_keys(run: Run, table: dict[Value, Value]) -> list[Value]:
    """Return the keys of the elements that are not nil, in `pairs` order."""
    keys = ordered_keys(run, table)
    return [key for key in run.paced(keys, len(keys)) if table.get(key) is not None]


def indexes(run: Run, count: int) -> Iterable[Value]:
    """Return the keys 1 to `count`. The host may suspend the script during a long iteration over them."""
    return COUNTED[:count] if count <= len(COUNTED) else run.paced(map(float, range(1, count + 1)), count)


def array(run: Run, values: list[Value] | tuple[Value, ...]) -> Table:
    """Return a table with these values at the keys 1 to n."""
    if len(values) <= 8:
        table = Table()
        for number, value in zip(COUNTED, values, strict=False):
            table[number] = value
        return table
    return Table(zip(indexes(run, len(values)), values, strict=True))


def length(run: Run, value: Value) -> float:
    """Return `#value` for a string or a table, neither of which uses `__len`; else raise NeedsSlowPath."""
    if isinstance(value, bytes):
        return float(len(value))
    if not isinstance(value, dict):
        raise NeedsSlowPath
    size = len(value)
    # Look up `size + 1` as an `int`: it matches the equal float key, and is faster when the key is absent.
    if not size or (value.get(number_at(size)) is not None and value.get(size + 1) is None):
        return float(size)
    run.steps -= _SEARCH_STEPS
    return float(border(value))
