"""Tables whose keys are the numbers from 1 on."""

from __future__ import annotations

from typing import Final

from balsadb.lua.runtime.numbers import COUNTED, number_at
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import Again, Table, Value

_BORDER_MAX: Final = 2**31
"""The search for a length ends here: a table can be made for it to go on a thousand times."""
_SEARCH_STEPS: Final = 20
"""What the length of a table costs that has other fields, or had more elements."""


def border(table: dict[Value, Value]) -> int:
    """Return a length: the number of an element behind which there is none."""
    low, high = 0, len(table)
    if not high:
        return 0
    if table.get(float(high)) is not None:
        low, high = high, high + 1
        while table.get(float(high)) is not None:  # only in a table with holes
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
    """Return the keys in the order of `pairs`: 1 to the length, then the others as they came in."""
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
    """Return a table of values, numbered from 1."""
    if len(values) <= 8:
        table = Table()
        for number, value in zip(COUNTED, values, strict=False):
            table[number] = value
        return table
    if len(values) <= len(COUNTED):
        return Table(zip(COUNTED, values, strict=False))
    return Table(zip(map(float, range(1, len(values) + 1)), values, strict=True))


def length(run: Run, value: Value) -> float:
    """Return `#value`, which has no metamethod for strings and tables."""
    if isinstance(value, bytes):
        return float(len(value))
    if not isinstance(value, dict):
        raise Again
    size = len(value)
    # An `int` finds the same element as its float, and sooner that there is none.
    if not size or (value.get(number_at(size)) is not None and value.get(size + 1) is None):
        return float(size)
    run.steps -= _SEARCH_STEPS
    return float(border(value))
