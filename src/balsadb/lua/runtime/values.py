"""Lua's values as Python objects.

    nil        None                      string     bytes
    boolean    TRUE, FALSE               table      Table
    number     float                     function   a Python function whose first argument is the run

Python's True can't serve as a boolean because it equals 1, also as a dict key. A Lua function returns its
value, or a tuple when it returns none or several: no Lua value is a tuple.
"""

from __future__ import annotations

from collections.abc import Callable
from types import FunctionType, NoneType
from typing import Any, Final

type Value = Any
"""Any Lua value."""
type Function = Callable[..., Value]


class Boolean:
    """A Lua boolean. TRUE and FALSE are the only instances."""

    __slots__ = ("text",)

    def __init__(self, text: bytes) -> None:
        self.text = text


TRUE: Final = Boolean(b"true")
FALSE: Final = Boolean(b"false")


class Absent:
    """The type of ABSENT, which marks an omitted argument where that differs from nil."""

    __slots__ = ()


ABSENT: Final = Absent()


class NeedsSlowPath(TypeError):
    """Raised by a fast path that does not apply, so that the operation is repeated on the slow path."""


class Table(dict[Value, Value]):
    """A table without a metatable.

    Reads and writes are plain dict operations. An element that is set to nil keeps its entry, with None as
    the value. So a loop can clear elements while it iterates, and iteration can charge steps for the nil
    entries that it skips.
    """

    __slots__ = ("__weakref__", "metatable")
    metatable: Table
    """The table's metatable; set only while the table's class is TableWithMetatable."""

    __hash__ = object.__hash__  # type: ignore[assignment]
    __eq__ = object.__eq__
    __ne__ = object.__ne__
    __lt__ = object.__lt__  # type: ignore[operator]
    __le__ = object.__le__  # type: ignore[operator]
    __gt__ = object.__gt__  # type: ignore[operator]
    __ge__ = object.__ge__  # type: ignore[operator]
    __missing__ = {}.get  # type: ignore[var-annotated]
    """A missing key reads as nil. The `get` of an empty dict is the fastest callable that returns None."""


get: Final = dict.get
"""`get(table, key)` reads an element without metamethods."""


class TableWithMetatable(Table):
    """A table with a metatable. `setmetatable` switches a table's class to this one."""

    __slots__ = ()

    def __getitem__(self, key: Value) -> Value:
        value = get(self, key)
        if value is None and get(self.metatable, b"__index") is not None:
            index = get(self.metatable, b"__index")
            if type(index) is Table:
                return index[key]
            raise NeedsSlowPath
        return value

    def __setitem__(self, key: Value, value: Value) -> None:
        if get(self, key) is None and get(self.metatable, b"__newindex") is not None:
            raise NeedsSlowPath
        dict.__setitem__(self, key, value)

    def __eq__(self, other: object) -> bool:
        if self is other:
            return True
        if type(other) is TableWithMetatable and get(self.metatable, b"__eq") is not None:
            raise NeedsSlowPath
        return False

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = object.__hash__


class FrozenTable(Table):
    """A read-only library table, which all runs can therefore share."""

    __slots__ = ()

    def __setitem__(self, key: Value, value: Value) -> None:
        raise NeedsSlowPath


class GlobalTable(FrozenTable):
    """The table of global variables. Reading an undefined one is an error."""

    __slots__ = ()

    def __missing__(self, key: Value) -> Value:  # type: ignore[override]
        raise NeedsSlowPath


class Userdata:
    """A userdata value: the result of `newproxy`, or `cjson.null`."""

    __slots__ = ("metatable",)

    def __init__(self, metatable: Table | None = None) -> None:
        self.metatable = metatable


NULL: Final = Userdata()
"""`cjson.null`, which represents JSON's null."""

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
