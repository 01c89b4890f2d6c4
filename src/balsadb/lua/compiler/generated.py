"""The Python module generated for a script: its source lines and its constants."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import Any, Final, NamedTuple

from balsadb.lua.compiler.expressions import Expression, variables_of
from balsadb.lua.compiler.pacer import Pacer
from balsadb.lua.runtime.failure import LuaSyntaxError, Site
from balsadb.lua.runtime.limits import LEGACY_LINES_MAX, LINES_MAX
from balsadb.lua.runtime.values import FALSE, TRUE, FrozenTable, Function, Value

type Line = tuple[int, str, Site]
"""A generated line: its indentation level, its text, and the Lua code that it came from."""
_PART_LINES: Final = 1_000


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

    def __init__(
        self, known: Globals, are_fixed: bool, items: frozenset[bytes], pacer: Pacer, is_legacy: bool
    ) -> None:
        self.pacer = pacer
        self.is_legacy = is_legacy
        """Whether the limits and step counts are those below feature level 4."""
        self.known = known
        self.items = items
        """The names, out of KEYS and ARGV, that the script reads only with constant indexes. These are passed
        as Python lists instead of Lua tables."""
        self.are_fixed = are_fixed
        """True if globals are resolved at compile time. False if they are looked up in a table at run time,
        in which case the script may also use coroutines."""
        self.lines: list[Line] = []
        self._starts = [0]
        """The indexes in `lines` at which the `parts` start."""
        self.values: dict[str, Any] = {}
        self.makers: set[str] = set()
        """The names of the closure factories that have been emitted."""
        self._names: dict[Any, str] = {}
        self._temporaries = 0

    def add(self, lines: list[Line]) -> None:
        """Append a generated function's lines. Raises LuaSyntaxError if the module gets too long."""
        if len(self.lines) - self._starts[-1] >= _PART_LINES:
            self._starts.append(len(self.lines))
        self.lines += lines
        most = LEGACY_LINES_MAX if self.is_legacy else LINES_MAX
        if len(self.lines) > most:
            raise LuaSyntaxError(b"%d: chunk %b" % (lines[0][2].line, self.too_long(most)))

    def too_long(self, most: int) -> bytes:
        """Return the end of the error message for generated code that exceeds the limit of `most` lines."""
        return b"is too long" + (b"" if self.is_legacy else b" (more than %d lines of generated code)" % most)

    def parts(self) -> Iterator[str]:
        """Yield the Python source in parts of whole functions, which can be compiled one at a time.

        Each part is padded with leading empty lines, so that its line numbers match those of the module.
        """
        for start, end in pairwise([*self._starts, len(self.lines)]):
            yield "\n" * start + "".join(
                [" " * depth + text + "\n" for depth, text, _ in self.lines[start:end]]
            )
            self.pacer.tick(end - start)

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
