"""Fast paths, compiled by mypyc, for common calls of the most used library functions.

The library itself is not compiled, because error messages get their source position from its Python frames.
Each function here has the same result and step cost as the one it replaces, and delegates to the original in
every case that can fail.
"""

from __future__ import annotations

from typing import Final

from balsadb.lua.runtime.arrays import border
from balsadb.lua.runtime.numbers import number_at, parse_number
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import Function, Value
from balsadb.lua.stdlib import base, maths

_UNPACKED_MAX: Final = 1_000


def _tonumber(run: Run, value: Value) -> Value:
    return parse_number(value) if isinstance(value, bytes) else base.tonumber(run, value)


def _min(run: Run, one: Value, other: Value) -> Value:
    if isinstance(one, float) and isinstance(other, float):
        return other if other < one else one
    return maths.min_(run, one, other)


def _max(run: Run, one: Value, other: Value) -> Value:
    if isinstance(one, float) and isinstance(other, float):
        return other if other > one else one
    return maths.max_(run, one, other)


def _unpack(run: Run, table: Value) -> Value:
    if isinstance(table, dict) and (size := border(table)) <= _UNPACKED_MAX:
        return _elements(run, table, 1, size)
    return base.unpack(run, table)


def _unpack_some(run: Run, table: Value, first: Value, last: Value) -> Value:
    if isinstance(table, dict) and isinstance(first, float) and isinstance(last, float):  # noqa: SIM102
        if 1.0 <= first <= last <= _UNPACKED_MAX:
            return _elements(run, table, int(first), int(last))
    return base.unpack(run, table, first, last)


def _elements(run: Run, table: dict[Value, Value], first: int, last: int) -> Value:
    if last:
        run.spend(base.UNPACK_STEPS * (last - first + 1))
    if first == last:
        return (table.get(number_at(first)),)
    return tuple([table.get(number_at(number)) for number in range(first, last + 1)])


SHORTCUTS: Final[dict[tuple[Function, int], Function]] = {
    (base.tonumber, 1): _tonumber,
    (base.unpack, 1): _unpack,
    (base.unpack, 3): _unpack_some,
    (maths.max_, 2): _max,
    (maths.min_, 2): _min,
}
"""The fast paths, keyed by library function and argument count."""
