"""Helper functions that generated code calls, and the namespace in which it runs."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from itertools import chain, count
from types import FunctionType
from typing import Any, Final

from balsadb.lua.compiler.expressions import FAILED, Expression
from balsadb.lua.runtime.arrays import array, length, ordered_keys
from balsadb.lua.runtime.failure import wrong_type
from balsadb.lua.runtime.holders import holding
from balsadb.lua.runtime.limits import ELEMENT_BYTES
from balsadb.lua.runtime.loops import counted
from balsadb.lua.runtime.numbers import COUNTED, number_of, number_text
from balsadb.lua.runtime.operations import charge_string, is_true, modulo, put, raise_to
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import (
    ABSENT,
    FALSE,
    TABLES,
    TRUE,
    Function,
    NeedsSlowPath,
    Table,
    TableWithMetatable,
    Value,
    get,
)

_SLOW_PATH_STEPS: Final = 40
"""Steps charged for falling back to the slow path: the Python exception takes about a microsecond."""
_LOOP_STEPS: Final = 6
"""Steps charged for starting a loop with `pairs` or `ipairs`."""


def again(run: Run, slow: tuple[Expression, list[str]], *variables: Value) -> Value:
    """Evaluate an expression whose generated fast path has raised, with Lua's full semantics."""
    expression, names = slow
    run.spend(_SLOW_PATH_STEPS)
    return expression.value(run, dict(zip(names, variables, strict=True)))


def test_again(run: Run, slow: tuple[Expression, list[str]], *variables: Value) -> bool:
    """Evaluate a condition whose generated fast path has raised, with Lua's full semantics."""
    return is_true(again(run, slow, *variables))


def function_of(table: TableWithMetatable) -> Function:
    """Return a function that calls the table's `__call` metamethod.

    Tables don't define Python's `__call__`, because such calls recurse through C, and the C recursion limit
    differs between Python versions.
    """

    def call_table(run: Run, *arguments: Value) -> Value:
        handler = get(table.metatable, b"__call")
        if type(handler) is not FunctionType:
            raise NeedsSlowPath
        return handler(run, table, *arguments)

    return call_table


def join_checked(run: Run, parts: tuple[bytes, ...]) -> bytes:
    """Concatenate strings, unless the result is too long. Raises TypeError for other values."""
    run.check_string(sum(map(bytes.__len__, parts)))
    return b"".join(parts)


# ---------------------------------------------------------------------- multiple values


def adjust(size: int, *values: Value) -> tuple[Value, ...]:
    """Truncate the values, or pad them with nil, to exactly `size`."""
    return (values + (None,) * (size - len(values)))[:size]


def spread(result: Value) -> tuple[Value, ...]:
    """Return a function's results as a tuple."""
    return result if type(result) is tuple else (result,)


def extend(run: Run, table: Table, number: int, values: tuple[Value, ...]) -> None:
    """Store `values` in a table at the indexes after `number`."""
    run.spend(4 * len(values))
    run.allocate(ELEMENT_BYTES * len(values))
    for place, value in enumerate(values, start=number + 1):
        table[float(place)] = value


def numbered(run: Run, values: tuple[Value, ...]) -> Table:
    """Return the implicit `arg` table of a vararg function."""
    run.spend(4 * len(values))
    run.allocate_table(len(values))
    table = array(run, values)
    table[b"n"] = float(len(values))
    return table


# -------------------------------------------------------------------------------- loops


def pairs_of(run: Run, table: Value = ABSENT, *_: Value) -> Iterator[tuple[Value, Value]]:
    """Loop over a table as `pairs` does."""
    if type(table) not in TABLES:
        raise wrong_type(1, b"table", table)
    run.spend(2 * len(table))
    run.surcharge(_LOOP_STEPS)
    return _pairs(run, table)


@holding(shared=("keys",))
def _pairs(run: Run, table: Table) -> Iterator[tuple[Value, Value]]:
    keys = ordered_keys(run, table)
    for key in keys:
        value = get(table, key)
        if value is not None:
            yield key, value
        else:
            run.tick()


def ipairs_of(run: Run, table: Value = ABSENT, *_: Value) -> Iterator[tuple[float, Value]]:
    """Loop over a table as `ipairs` does."""
    if type(table) not in TABLES:
        raise wrong_type(1, b"table", table)
    run.surcharge(_LOOP_STEPS)
    return _ipairs(table)


@holding()
def _ipairs(table: Table) -> Iterator[tuple[float, Value]]:
    for number in chain(COUNTED, count(COUNTED[-1] + 1)):
        value = get(table, number)
        if value is None:
            return
        yield number, value


# ----------------------------------------------------------- environments and coroutines


def environment(run: Run, function: Any) -> Table:
    """Return a function's environment, the table of its global variables."""
    own: Table | None = getattr(function, "environment", None)
    return run.environment if own is None else own


def inherit(run: Run, function: Any, maker: Any) -> None:
    """Give a new closure the environment of the function that creates it."""
    found = getattr(maker, "environment", None)
    if found is not None:
        function.environment = found


@holding()
def invoke(run: Run, function: Value, *arguments: Value) -> Generator[Value, Value, Value]:
    """Call a function inside a coroutine, so that the callee can yield."""
    twin = getattr(function, "twin", None)
    if twin is not None:
        return (yield from twin(run, *arguments))
    if function is run.suspend:
        return (yield arguments)
    if isinstance(function, TableWithMetatable):
        function = function_of(function)
    return function(run, *arguments)


NAMESPACE: Final[dict[str, Any]] = {
    "__builtins__": {},
    "AGAIN": NeedsSlowPath,
    "FAILED": FAILED,
    "FALSE": FALSE,
    "NIL": None,
    "TRUE": TRUE,
    "Table": Table,
    "TableWithMetatable": TableWithMetatable,
    "adjust": adjust,
    "again": again,
    "bytes": bytes,
    "contains": dict.__contains__,
    "counted": counted,
    "environment": environment,
    "extend": extend,
    "float": float,
    "function_of": function_of,
    "inherit": inherit,
    "invoke": invoke,
    "ipairs_of": ipairs_of,
    "join": b"".join,
    "join_checked": join_checked,
    "len": len,
    "length": length,
    "modulo": modulo,
    "number_text": number_text,
    "number_of": number_of,
    "numbered": numbered,
    "pairs_of": pairs_of,
    "power": raise_to,
    "put": put,
    "spread": spread,
    "test_again": test_again,
    "tuple": tuple,
    "type": type,
    "charge_string": charge_string,
}
"""All names that generated code can use, besides those that it defines itself."""
