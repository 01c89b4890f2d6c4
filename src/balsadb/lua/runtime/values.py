"""Lua's values as Python's.

    nil        None                      string     bytes
    boolean    TRUE, FALSE               table      Table
    number     float                     function   a Python function whose first argument is the run

Python's own True would be equal to the number 1, as a key too. A Lua function returns its value, or a tuple
when it returns none or several: no value of Lua is a tuple.
"""

from __future__ import annotations

from collections.abc import Callable
from types import FunctionType, NoneType
from typing import Any, Final, TypeAlias

Value: TypeAlias = Any
"""Any value of Lua."""
Function: TypeAlias = Callable[..., Value]


class Boolean:
    """One of two."""

    __slots__ = ("text",)

    def __init__(self, text: bytes) -> None:
        self.text = text


TRUE: Final = Boolean(b"true")
FALSE: Final = Boolean(b"false")


class Absent:
    """An argument that was not given, where that is something else than nil."""

    __slots__ = ()


ABSENT: Final = Absent()


class Again(TypeError):
    """A quick way that can't be gone: the operation must be done again with all its rules."""


class Table(dict[Value, Value]):
    """A table without a metatable.

    Reading and writing an element are Python's own operations. A value that was set to nil stays as None: so
    a loop over the table may remove what it has seen, and what is skipped can be counted.
    """

    __slots__ = ("metatable",)
    metatable: Table
    """Only a TableWithMetatable has it."""

    __hash__ = object.__hash__  # type: ignore[assignment]
    __eq__ = object.__eq__
    __ne__ = object.__ne__
    __lt__ = object.__lt__  # type: ignore[operator]
    __le__ = object.__le__  # type: ignore[operator]
    __gt__ = object.__gt__  # type: ignore[operator]
    __ge__ = object.__ge__  # type: ignore[operator]
    __missing__ = {}.get  # type: ignore[var-annotated]
    """Called with the key alone, and finds nothing: the quickest function that returns None."""


get: Final = dict.get
"""`get(table, key)` reads an element without metamethods."""


class TableWithMetatable(Table):
    """What a table becomes when it gets a metatable."""

    __slots__ = ()

    def __getitem__(self, key: Value) -> Value:
        value = get(self, key)
        if value is None and get(self.metatable, b"__index") is not None:
            index = get(self.metatable, b"__index")
            if type(index) is Table:
                return index[key]
            raise Again
        return value

    def __setitem__(self, key: Value, value: Value) -> None:
        if get(self, key) is None and get(self.metatable, b"__newindex") is not None:
            raise Again
        dict.__setitem__(self, key, value)

    def __eq__(self, other: object) -> bool:
        if self is other:
            return True
        if type(other) is TableWithMetatable and get(self.metatable, b"__eq") is not None:
            raise Again
        return False

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = object.__hash__


class FrozenTable(Table):
    """A table of a library, which no script can change, so that all runs can share it."""

    __slots__ = ()

    def __setitem__(self, key: Value, value: Value) -> None:
        raise Again


class GlobalTable(FrozenTable):
    """The global variables, as a table. Asking for one that there is not is an error."""

    __slots__ = ()

    def __missing__(self, key: Value) -> Value:  # type: ignore[override]
        raise Again


class Userdata:
    """What `newproxy` makes, and `cjson.null`."""

    __slots__ = ("metatable",)

    def __init__(self, metatable: Table | None = None) -> None:
        self.metatable = metatable


NULL: Final = Userdata()
"""`cjson.null`, and what a JSON null becomes."""

TYPE_NAMES: Final[dict[type, bytes]] = {
    NoneType: b"nil",
    Boolean: b"boolean",
    float: b"number",
    bytes: b"string",
    Table: b"table",
    TableWithMetatable: b"table",
    FrozenTable: b"table",
    GlobalTable: b"table",
    FunctionType: b"function",
    Userdata: b"userdata",
    Absent: b"no value",
}
TABLES: Final = frozenset((Table, TableWithMetatable, FrozenTable, GlobalTable))
