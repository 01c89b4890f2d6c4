"""The module of Python that a script becomes: its lines, and the values that they name."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from balsadb.lua.compiler.expressions import Expression, variables_of
from balsadb.lua.runtime.failure import LuaSyntaxError, Site
from balsadb.lua.runtime.limits import LINES_MAX
from balsadb.lua.runtime.values import FALSE, TRUE, FrozenTable, Function, Value

Line: TypeAlias = tuple[int, str, Site]
"""A line of Python: how far it stands to the right, its text, and what it stands for."""


class Globals(NamedTuple):
    """The global variables that a script finds."""

    constants: Mapping[bytes, Value]
    words: Mapping[bytes, str]
    """Tables of the client's words, and where Python has them."""
    strings: FrozenTable
    """The methods of strings."""
    single: frozenset[Function]
    """Functions that always return one value."""
    iterators: Mapping[Function, str]
    """`pairs` and `ipairs`, and what loops over the same in Python."""
    shortcuts: Mapping[tuple[Function, int], Function]
    """What is called in the place of a function with this many arguments."""
    listed: Mapping[Function, tuple[Function, Function]]
    """The same for any number of them, which come in a list: where its result is taken, and where not."""


class Module:
    """Holds what is written for one script."""

    def __init__(self, known: Globals, are_fixed: bool, items: frozenset[bytes]) -> None:
        self.known = known
        self.items = items
        """Tables of words of which the script takes only single ones. They come as lists."""
        self.are_fixed = are_fixed
        """Whether the global variables can't change. Otherwise they are a table, and there may be
        coroutines."""
        self.lines: list[Line] = []
        self.values: dict[str, Any] = {}
        self.makers: set[str] = set()
        """Functions that make functions, and are written already."""
        self._names: dict[Any, str] = {}
        self._temporaries = 0

    def add(self, lines: list[Line]) -> None:
        """Add a function. Raises LuaSyntaxError when there are too many lines."""
        self.lines += lines
        if len(self.lines) > LINES_MAX:
            raise LuaSyntaxError(b"%d: chunk is too long" % lines[0][2].line)

    def text(self) -> str:
        """Return all lines."""
        return "".join([" " * depth + text + "\n" for depth, text, _ in self.lines])

    def constant(self, value: Value) -> str:
        """Return how Python names a value."""
        if value is None:
            return "NIL"  # Python warns of None in places where it makes no sense
        if value is TRUE or value is FALSE:
            return "TRUE" if value is TRUE else "FALSE"
        key: Any = value if type(value) is bytes else value.hex() if type(value) is float else id(value)
        name = self._names.get(key)
        if name is None:
            name = self._names[key] = f"k{len(self._names)}"
            self.values[name] = value
        return name

    def temporary(self) -> str:
        """Return a new name."""
        self._temporaries += 1
        return f"t{self._temporaries}"

    def slow(self, expression: Expression) -> str:
        """Return the arguments with which an expression is calculated again."""
        names = variables_of(expression)
        return ", ".join(["run", self.constant((expression, names)), *names])


LEAVE: Final = "run.depth -= 1"
"""Stands before every `return`, and is dropped where it is not needed."""
