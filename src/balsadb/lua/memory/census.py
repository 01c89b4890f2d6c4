"""Adds up the values that a running script can reach, by fixed sizes.

The sum is a replicated result. So it never depends on whether two equal strings or tuples are one object,
which differs between Pythons, builds and caches:

* A long string in a table, an upvalue or a parameter is *shared*: equal ones count once. To make that true,
  the census replaces the copies in tables and upvalues by one object. A parameter's caller holds it too.
* A local variable or a temporary can't be replaced, so each one counts as a copy of its own.

Only variables are read: those of generated code, and those that `lua.runtime.holders` names.

So the variables that the compiler generates, those marks and the sizes of pages are part of feature level 6;
`tests/kv/commands/test_script_garbage.py` pins some sums.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from inspect import CO_VARARGS
from types import CodeType, FrameType, FunctionType, GeneratorType
from typing import Any, Final

from balsadb.lua.runtime.failure import GENERATED
from balsadb.lua.runtime.holders import HOLDERS, START
from balsadb.lua.runtime.limits import (
    ELEMENT_BYTES,
    FRAME_BYTES,
    FUNCTION_BYTES,
    REMOVED_BYTES,
    SHORT_BYTES_MAX,
    SLOT_BYTES,
    TABLE_BYTES,
)
from balsadb.lua.runtime.patterns import Match
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import NULL, Table, TableWithMetatable, Userdata, Value
from balsadb.lua.stdlib import json
from balsadb.lua.stdlib.coroutines import RESUMING, Coroutine

_SCRATCH: Final = ("stored", "slot")
"""The variables of an assignment to a table, which repeat what the table has."""
_COMPARED_BYTES_MAX: Final = 1_024
"""A string up to this length is compared again at each reference."""
_PAUSE_BYTES: Final = 65_536
"""The host may suspend the script after a longer string has been hashed."""
_PREDEFINED: Final = frozenset((NULL, *json.FUNCTIONS.values()))
"""Values that look like a script's own, but outlive it."""


class Census:
    """One walk over the values of a script."""

    def __init__(self, run: Run, most: int) -> None:
        self.size = 0
        """The bytes found so far."""
        self.seen: set[Value] = set()
        """The tables, functions and other objects found so far."""
        self._run = run
        self._most = most
        self._building = 0
        """The bytes of a result that a library function has not finished."""
        self._strings: dict[bytes, bytes] = {}
        self._copies: dict[int, tuple[bytes, bytes]] = {}
        """By address, long copies with their first string, so that each is compared only once."""
        self._seen_lists: set[int] = set()
        self._ahead: list[Value] = []

    def count(self, innermost: FrameType, allocating: int) -> None:
        """Find all values, or stop when they exceed the limit. `allocating` bytes are about to join them."""
        run = self._run
        if run.converting >= 0:
            self._building = run.allocated - run.converting
        frame: FrameType | None = innermost
        while frame is not None:
            outer = frame.f_back
            self._frame(frame, outer is not None and outer.f_code is RESUMING)
            frame = outer
        self.size += max(allocating, self._building)
        for name in "keys", "arguments", "environment", "result":
            self._share(getattr(run, name, None))
        for registered in (run.registered or getattr(run, "functions", {})).values():
            self._share(registered.function)
        while self._ahead and self.size <= self._most:
            run.tick()
            value = self._ahead.pop()
            _VISITS[type(value)](self, value)

    def forget_unreachable(self) -> None:
        """Drop the library's notes on garbage, which would keep it alive, and count the others."""
        notes = self._run.notes
        names = {
            value: number
            for value, number in self._run.paced(notes.names.items(), len(notes.names))
            if value in self.seen or not _is_mortal(value)
        }
        notes.forgotten += len(notes.names) - len(names)
        notes.names = names
        walks = self._run.paced(notes.traversals.items(), len(notes.traversals))
        notes.traversals = {table: walk for table, walk in walks if table in self.seen}
        self.size += ELEMENT_BYTES * len(names)
        self.size += sum(TABLE_BYTES + SLOT_BYTES * len(walk.keys) for walk in notes.traversals.values())

    # ------------------------------------------------------------------- references

    def _share(self, value: Value) -> Value:
        """Count a value unless it has been counted. Return it, or the equal string that was found first."""
        kind = type(value)
        if kind is bytes:
            if len(value) > SHORT_BYTES_MAX:
                return self._string(value)
        elif kind is list:
            if id(value) not in self._seen_lists:
                self._seen_lists.add(id(value))
                self._ahead.append(value)
        elif kind is tuple:
            self.size += SLOT_BYTES * len(value)
            for item in self._run.paced(value, len(value)):
                self._share(item)
        elif kind in _VISITS and value not in self.seen:
            self.seen.add(value)
            self._ahead.append(value)
        return value

    def _string(self, text: bytes) -> bytes:
        """Count a long string unless an equal one has been counted, and return the first of them."""
        if (copy := self._copies.get(id(text))) is not None:
            return copy[1]
        known = len(self._strings)
        first = self._strings.setdefault(text, text)
        if len(self._strings) > known:
            self.size += len(text)
            if len(text) > _PAUSE_BYTES:
                self._run.pause()
        elif first is not text and len(text) > _COMPARED_BYTES_MAX:
            self._copies[id(text)] = text, first
        return first

    def _own(self, value: Value) -> None:
        """Count a value whose strings may be copies."""
        if type(value) is tuple:
            self._own_all(value)
        elif type(value) is not bytes:
            self._share(value)
        elif len(value) > SHORT_BYTES_MAX:
            self.size += len(value)

    def _own_all(self, values: tuple[Value, ...] | list[Value]) -> None:
        self.size += SLOT_BYTES * len(values)
        for value in self._run.paced(values, len(values)):
            if type(value) is bytes:
                self.size += len(value)
            else:
                self._share(value)

    # ----------------------------------------------------------------------- frames

    def _frame(self, frame: FrameType, starts_coroutine: bool) -> None:
        """Count a frame's variables. No caller holds the parameters of one that `starts_coroutine`."""
        code = frame.f_code
        if (code.co_filename != GENERATED and code not in HOLDERS) or self.size > self._most:
            return
        variables = _variables(frame)
        if variables.get("run", self._run) is not self._run:
            return  # the simulator runs other nodes' scripts inside a suspended one
        self._run.tick()
        if code in HOLDERS:
            self._library_frame(code, variables)
            return
        shared = {*_SCRATCH, *code.co_freevars, *(() if starts_coroutine else _parameters(code))}
        for name, value in variables.items():
            if name in shared:
                self._share(value)
            else:
                self._own(value)
        self._share(frame.f_globals["main"])

    def _library_frame(self, code: CodeType, variables: Mapping[str, Value]) -> None:
        holder = HOLDERS[code]
        for name in *_parameters(code), *holder.shared:
            self._share(variables.get(name))
        for name in holder.own:
            value = variables.get(name)
            if name == START and value is not None:
                self._building = max(self._building, self._run.allocated - value)
            elif type(value) is list:
                self._own_all(value)
            else:
                self._own(value)

    # ---------------------------------------------------------------------- objects

    def _table(self, table: Table) -> None:
        share = self._share
        removed = 0
        has_copied_keys = False
        for key, value in self._run.paced(table.items(), len(table)):
            if type(key) is not float and share(key) is not key:
                has_copied_keys = True
            if value is None:
                removed += 1
            elif type(value) is not float and (first := share(value)) is not value:
                dict.__setitem__(table, key, first)
        self.size += TABLE_BYTES + ELEMENT_BYTES * (len(table) - removed) + REMOVED_BYTES * removed
        if has_copied_keys:
            elements = {share(key): value for key, value in table.items()}
            table.clear()
            table.update(elements)
        if type(table) is TableWithMetatable:
            share(table.metatable)

    def _list(self, values: list[Value]) -> None:
        """Count a variable that closures share, or the items that a library function works on."""
        self.size += SLOT_BYTES * len(values)
        for place, value in self._run.paced(enumerate(values), len(values)):
            values[place] = self._share(value)

    def _function(self, function: FunctionType) -> None:
        if not _is_mortal(function):
            return
        cells = function.__closure__ or ()
        is_generated = function.__code__.co_filename == GENERATED
        self.size += FUNCTION_BYTES + (ELEMENT_BYTES * len(cells) if is_generated else 0)
        for cell in cells:
            if is_generated or type(cell.cell_contents) in (Coroutine, Match):
                cell.cell_contents = self._share(cell.cell_contents)
        if is_generated:
            if hasattr(function, "twin"):
                self.size += FUNCTION_BYTES
            self._share(getattr(function, "environment", None))
            self._share(function.__globals__["main"])

    def _coroutine(self, coroutine: Coroutine) -> None:
        self.size += FRAME_BYTES
        self._share(coroutine.function)
        generator: Any = coroutine.generator
        is_first = True
        # The frames of a running coroutine are on the stack.
        while generator is not None and not generator.gi_running and generator.gi_frame is not None:
            if generator.gi_code.co_filename == GENERATED:
                self.size += FRAME_BYTES
            self._frame(generator.gi_frame, is_first)
            generator = generator.gi_yieldfrom
            is_first = False

    def _loop(self, generator: Any) -> None:
        """Count the iterator of a loop with `pairs` or `ipairs`."""
        if not generator.gi_running and generator.gi_frame is not None:
            self._frame(generator.gi_frame, False)

    def _userdata(self, value: Userdata) -> None:
        self._share(value.metatable)

    def _match(self, match: Match) -> None:
        """Count the state of `string.gmatch`."""
        self.size += FUNCTION_BYTES
        match.text = self._share(match.text)


_VISITS: Final[dict[type, Callable[[Census, Any], None]]] = {
    Table: Census._table,
    TableWithMetatable: Census._table,
    list: Census._list,
    FunctionType: Census._function,
    Coroutine: Census._coroutine,
    GeneratorType: Census._loop,
    Userdata: Census._userdata,
    Match: Census._match,
}
"""How to count each type that refers to other values. The library's read-only tables count nothing."""


def _is_mortal(value: Value) -> bool:
    """Tell whether a script has created this object, so that it can become garbage."""
    if type(value) not in _VISITS or value in _PREDEFINED:
        return False
    if type(value) is FunctionType:
        return value.__closure__ is not None or value.__code__.co_filename == GENERATED
    return True


def _parameters(code: CodeType) -> tuple[str, ...]:
    return code.co_varnames[: code.co_argcount + bool(code.co_flags & CO_VARARGS)]


def _variables(frame: FrameType) -> dict[str, Value]:
    """Return the variables of a frame that have a value."""
    return dict(frame.f_locals)
