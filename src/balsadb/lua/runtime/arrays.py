"""Tables used as arrays, with the keys 1 to n."""

from __future__ import annotations

from typing import Final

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
        while table.get(float(high)) is not None:  # loops only if the table has holes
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


def ordered_keys(table: Table) -> list[Value]:
    """Return the keys in `pairs` order: 1 to the length, then the others in insertion order."""
    if table.get(1.0) is None:
        return list(table)
    length = border(table)
    numbers = list(COUNTED[:length]) if length <= len(COUNTED) else list(map(float, range(1, length + 1)))
    if length == len(table) and all(map(table.__contains__, numbers)):
        return numbers
    return numbers + [
        key for key in table if type(key) is not float or not 1 <= key <= length or not key.is_integer()
    ]


def array(values: list[Value] | tuple[Value, ...]) -> Table:
    """Return a table with these values at the keys 1 to n."""
    if len(values) <= 8:
        table = Table()
        for number, value in zip(COUNTED, values, strict=False):
            table[number] = value
        return table
    if len(values) <= len(COUNTED):
        return Table(zip(COUNTED, values, strict=False))
    return Table(zip(map(float, range(1, len(values) + 1)), values, strict=True))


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
