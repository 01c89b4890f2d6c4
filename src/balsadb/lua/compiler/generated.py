"""The Python module generated for a script: its source lines and its constants."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from balsadb.lua.compiler.expressions import Expression, variables_of
from balsadb.lua.runtime.failure import LuaSyntaxError, Site
from balsadb.lua.runtime.limits import LINES_MAX
from balsadb.lua.runtime.values import FALSE, TRUE, FrozenTable, Function, Value

Line: TypeAlias = tuple[int, str, Site]
"""A generated line: its indentation level, its text, and the Lua code that it came from."""


class Globals(NamedTuple):
    """What the compiler knows about the predefined global variables."""

    constants: Mapping[bytes, Value]
    words: Mapping[bytes, str]
    """Maps KEYS and ARGV to the Python expressions that hold them."""
    strings: FrozenTable
    """The `string` library, in which method calls on strings are looked up."""
    single: frozenset[Function]
    """Functions that always return one value."""
    iterators: Mapping[Function, str]
    """Maps `pairs` and `ipairs` to the runtime functions that iterate the same way in a Python `for`."""
    shortcuts: Mapping[tuple[Function, int], Function]
    """Faster replacements for library functions, keyed by function and argument count."""
    listed: Mapping[Function, tuple[Function, Function]]
    """For a library function, two variants that take the arguments as a list: one for calls whose result is
    used, and one for calls whose result is discarded."""


class Module:
    """Collects the generated code of one script."""

    def __init__(self, known: Globals, are_fixed: bool, items: frozenset[bytes]) -> None:
        self.known = known
        self.items = items
        """The names, out of KEYS and ARGV, that the script reads only with constant indexes. These are passed
        as Python lists instead of Lua tables."""
        self.are_fixed = are_fixed
        """True if globals are resolved at compile time. False if they are looked up in a table at run time,
        in which case the script may also use coroutines."""
        self.lines: list[Line] = []
        self.values: dict[str, Any] = {}
        self.makers: set[str] = set()
        """The names of the closure factories that have been emitted."""
        self._names: dict[Any, str] = {}
        self._temporaries = 0

    def add(self, lines: list[Line]) -> None:
        """Add a function. Raises LuaSyntaxError when there are too many lines."""
        self.lines += lines
        if len(self.lines) > LINES_MAX:
            raise LuaSyntaxError(b"%d: chunk is too long" % lines[0][2].line)

    def text(self) -> str:
        """Return the Python source of the module."""
        return "".join([" " * depth + text + "\n" for depth, text, _ in self.lines])

    def constant(self, value: Value) -> str:
        """Return the name under which generated code refers to a constant."""
        if value is None:
            return "NIL"  # a literal None would cause a SyntaxWarning, as in `None[0]`
        if value is TRUE or value is FALSE:
            return "TRUE" if value is TRUE else "FALSE"
        key: Any = value if type(value) is bytes else value.hex() if type(value) is float else id(value)
        name = self._names.get(key)
        if name is None:
            name = self._names[key] = f"k{len(self._names)}"
            self.values[name] = value
        return name

    def temporary(self) -> str:
        """Return a fresh name for a temporary variable."""
        self._temporaries += 1
        return f"t{self._temporaries}"

    def slow(self, expression: Expression) -> str:
        """Return the argument list for the call that evaluates an expression on the slow path."""
        names = variables_of(expression)
        return ", ".join(["run", self.constant((expression, names)), *names])


LEAVE: Final = "run.depth -= 1"
"""Emitted before every `return`, and removed again from functions that don't track the call depth."""
