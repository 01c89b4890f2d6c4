"""Lua's basic functions: `pairs`, `pcall`, `tonumber` and so on."""

from __future__ import annotations

import re
import sys
from operator import indexOf
from types import FunctionType
from typing import Final

from balsadb.lua.runtime.arrays import border, ordered_keys
from balsadb.lua.runtime.failure import (
    LuaError,
    bad_argument,
    error,
    levels,
    not_callable,
    where,
)
from balsadb.lua.runtime.holders import holding
from balsadb.lua.runtime.limits import ELEMENT_BYTES
from balsadb.lua.runtime.numbers import COUNTED, number_text, parse_number, to_number, to_string
from balsadb.lua.runtime.operations import call, charge_string, first, is_true, metamethod, metatable_of
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.support import environment, spread
from balsadb.lua.runtime.values import (
    ABSENT,
    FALSE,
    TABLES,
    TRUE,
    TYPE_NAMES,
    Boolean,
    FrozenTable,
    Table,
    TableWithMetatable,
    Userdata,
    Value,
    get,
)
from balsadb.lua.stdlib import arguments

RESULTS_MAX: Final = 8_000
"""Maximum number of results of a library function, as in Lua."""
_LEVEL_STEPS: Final = 10
"""Steps charged for each level of the call stack that is searched."""


def assert_(run: Run, condition: Value = ABSENT, message: Value = ABSENT, *more: Value) -> Value:
    if not is_true(arguments.given(1, condition)):
        text = arguments.string(2, message, b"assertion failed!")
        run.allocate(len(text))
        raise error(text)
    return (condition, *(() if message is ABSENT else (message,)), *more)


def missing_global(run: Run, table: Value = ABSENT, name: Value = ABSENT, *_: Value) -> Value:
    """Raise the error for an undefined global variable. This is the `__index` of the globals table."""
    text = to_string(name)
    if text is None:
        raise error(b"Second argument to luaProtectedTableError must be a string or number")
    raise error(b"Script attempted to access nonexistent global variable '%b'" % text)


def collectgarbage(run: Run, option: Value = ABSENT, *_: Value) -> Value:
    name = arguments.string(1, option, b"collect")
    if name not in (b"stop", b"restart", b"collect", b"count", b"step", b"setpause", b"setstepmul"):
        raise bad_argument(1, b"invalid option '%b'" % name)
    return FALSE if name == b"step" else 0.0


def error_(run: Run, message: Value = None, level: Value = ABSENT, *_: Value) -> Value:
    number = arguments.integer(2, level, 1)
    if number > 0 and type(message) in (bytes, float):
        run.spend(min(number, run.depth))
        run.surcharge(_LEVEL_STEPS * min(number, run.depth))
        message = where(number) + arguments.string(1, message)
        run.allocate(len(message))
    raise LuaError(message)


def gcinfo(run: Run, *_: Value) -> Value:
    return 0.0


def getmetatable(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    metatable = metatable_of(arguments.given(1, value))
    if metatable is None:
        return None
    shown = get(metatable, b"__metatable")
    return metatable if shown is None else shown


def setmetatable(run: Run, value: Value = ABSENT, metatable: Value = ABSENT, *_: Value) -> Value:
    table = arguments.table(1, value)
    if metatable is not None and type(metatable) not in TABLES:
        raise bad_argument(2, b"nil or table expected")
    if metamethod(table, b"__metatable") is not None:
        raise error(b"cannot change a protected metatable")
    if isinstance(table, FrozenTable):
        raise LuaError(b"Attempt to modify a readonly table")
    if metatable is not None:
        table.__class__ = TableWithMetatable
        table.metatable = metatable
    elif type(table) is TableWithMetatable:
        del table.metatable
        table.__class__ = Table  # type: ignore[assignment]
    return table


def newproxy(run: Run, kind: Value = ABSENT, *_: Value) -> Value:
    if type(kind) is Userdata and kind.metatable is not None:
        return Userdata(kind.metatable)
    if kind is TRUE:
        return Userdata(Table())
    if kind not in (ABSENT, None, FALSE):
        raise bad_argument(1, b"boolean or proxy expected")
    return Userdata()


def rawequal(run: Run, left: Value = ABSENT, right: Value = ABSENT, *_: Value) -> Value:
    left, right = arguments.given(1, left), arguments.given(2, right)
    charge_string(run, left)
    is_same = left == right if type(left) in (bytes, float) else left is right
    return TRUE if is_same else FALSE


def rawget(run: Run, table: Value = ABSENT, key: Value = ABSENT, *_: Value) -> Value:
    return get(arguments.table(1, table), charge_string(run, arguments.given(2, key)))


def rawset(run: Run, table: Value = ABSENT, key: Value = ABSENT, value: Value = ABSENT, *_: Value) -> Value:
    target = arguments.table(1, table)
    arguments.given(2, key)
    arguments.given(3, value)
    if isinstance(target, FrozenTable):
        raise LuaError(b"Attempt to modify a readonly table")
    if key is None or key != key:
        raise LuaError(b"table index is nil" if key is None else b"table index is NaN")
    run.spend(8)
    if key not in target:
        run.allocate(ELEMENT_BYTES)
    dict.__setitem__(target, key, value)
    return target


def type_(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    return TYPE_NAMES[type(arguments.given(1, value))]


# ---------------------------------------------------------------------------------- loops


def next_(run: Run, value: Value = ABSENT, key: Value = None, *_: Value) -> Value:
    table = arguments.table(1, value)
    if key is None:
        run.notes.traversals.pop(table, None)
        return _first_pair(run, table)
    walk = run.notes.traversals.get(table)
    charge_string(run, key)
    if walk is None or walk.keys[walk.place] != key:
        run.spend(3 * len(table))
        walk = run.notes.traversals[table] = Traversal(run, ordered_keys(run, table), key)
    keys, before = walk.keys, walk.place
    for place in range(before + 1, len(keys)):
        value = get(table, keys[place])
        if value is not None:
            walk.place = place
            run.spend(place - before)
            return keys[place], value
        run.tick()
    run.spend(len(keys) - before)
    return None


def _first_pair(run: Run, table: Table) -> Value:
    value = get(table, 1.0)
    if value is not None:
        return 1.0, value
    for passed, (key, value) in enumerate(table.items()):
        if value is not None:
            run.spend(passed)
            return key, value
        run.tick()
    run.spend(len(table))
    return None


class Traversal:
    """The state of a traversal with `next`: the table's keys in order, and the current position."""

    def __init__(self, run: Run, keys: list[Value], key: Value) -> None:
        self.keys = keys
        try:
            self.place = indexOf(run.paced(keys, len(keys)), key)
        except ValueError:
            raise LuaError(b"invalid key to 'next'") from None


def pairs(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    return next_, arguments.table(1, value), None


def ipairs(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    return next_numbered, arguments.table(1, value), 0.0


def next_numbered(run: Run, value: Value = ABSENT, place: Value = ABSENT, *_: Value) -> Value:
    number = arguments.integer(2, place) + 1.0
    found = get(arguments.table(1, value), number)
    return () if found is None else (number, found)


def select(run: Run, place: Value = ABSENT, *values: Value) -> Value:
    if type(place) is bytes and place.startswith(b"#"):
        return float(len(values))
    start = arguments.integer(1, place)
    if start < 0:
        start += len(values) + 1
    if start < 1:
        raise bad_argument(1, b"index out of range")
    run.spend(len(values) // 16)
    return values[start - 1 :]


UNPACK_STEPS: Final = 3
"""Steps charged for each value that `unpack` returns."""


def unpack(run: Run, value: Value = ABSENT, first: Value = ABSENT, last: Value = ABSENT, *_: Value) -> Value:
    table = arguments.table(1, value)
    start = arguments.integer(2, first, 1)
    end = border(table) if last is ABSENT or last is None else arguments.integer(3, last)
    size = end - start + 1
    if size <= 0:
        return ()
    given = 1 + (first is not ABSENT) + (last is not ABSENT)
    if size + given > RESULTS_MAX:
        raise error(b"too many results to unpack")
    run.spend(UNPACK_STEPS * size)
    if start == 1 and end <= len(COUNTED):
        return tuple(map(table.get, COUNTED[:end]))
    return tuple(map(table.get, map(float, range(start, end + 1))))


# ---------------------------------------------------------------------------- conversions

_DIGITS: Final = b"0123456789abcdefghijklmnopqrstuvwxyz"
_WHOLE: Final = re.compile(rb"\s*([+-]?)(0[xX])?([0-9a-zA-Z]+)\s*")


def tonumber(run: Run, value: Value = ABSENT, base: Value = ABSENT, *_: Value) -> Value:
    if base is ABSENT:
        if type(value) is bytes:
            return parse_number(value)
        return value if type(value) is float else to_number(arguments.given(1, value))
    size = arguments.integer(2, base, 10)
    if size == 10:
        return to_number(arguments.given(1, value))
    text = arguments.string(1, value).partition(b"\0")[0]
    if not 2 <= size <= 36:
        raise bad_argument(2, b"base out of range")
    found = _WHOLE.fullmatch(text)
    if found is None:
        return None
    sign, prefix, digits = found.groups()
    if prefix and size != 16:
        digits = prefix + digits
    if digits.lower().strip(_DIGITS[:size]):
        return None
    run.spend_scan(16 * len(digits))
    # Strip leading zeros, which would count towards the limit on the digits that Python's `int` parses.
    significant = digits.lstrip(b"0") or b"0"
    fits = len(digits) < 4000 and len(significant) <= 64
    number = min(int(significant, size) if fits else 1 << 64, (1 << 64) - 1)
    return float(-number % (1 << 64) if sign == b"-" and number < (1 << 64) - 1 else number)


def tostring(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    if type(value) is bytes:
        return value
    handler = metamethod(arguments.given(1, value), b"__tostring")
    if handler is not None:
        return first(call(run, handler, value))
    return plain_text(run, value)


def plain_text(run: Run, value: Value) -> bytes:
    """Convert a value other than a string to a string, ignoring `__tostring`."""
    if type(value) is float:
        run.steps -= 20
        return number_text(value)
    if type(value) is Boolean:
        return value.text
    if value is None:
        return b"nil"
    # Lua's `tostring` shows an object's address, which would differ between nodes. So show a serial number,
    # assigned when the object is first converted to a string.
    notes = run.notes
    number = notes.names.setdefault(value, notes.forgotten + len(notes.names) + 1)
    return b"%b: 0x%012x" % (TYPE_NAMES[type(value)], number)


# --------------------------------------------------------------------------------- errors


_ERROR_STEPS: Final = 150
"""Steps charged for a caught error, because finding its position walks the stack."""


def caught(run: Run, found: LuaError | TypeError) -> Value:
    """Return the Lua value of a caught error. A TypeError that is not a failed Lua call is raised again."""
    run.steps -= _ERROR_STEPS
    if isinstance(found, TypeError):
        uncalled = not_callable(found, run.is_legacy)
        if uncalled is None:
            raise found
        found = uncalled
    return found.value


def pcall(run: Run, function: Value = ABSENT, *given: Value) -> Value:
    run.surcharge(2)
    depth = run.depth
    try:
        result = call(run, function, *given)
    except (LuaError, TypeError) as found:
        value = caught(run, found)
        run.depth = depth
        if type(value) in TABLES and type(get(value, b"err")) in (bytes, float):
            value = get(value, b"err")  # as in Redis, `pcall` returns the `err` field, not the table
        return FALSE, value
    return (TRUE, *spread(result))


_HANDLED_MAX: Final = 221
"""Maximum number of calls to an `xpcall` handler that keeps raising errors itself, as in Lua."""


@holding("value")
def xpcall(run: Run, function: Value = ABSENT, handler: Value = ABSENT, *_: Value) -> Value:
    arguments.given(2, handler)
    depth = run.depth
    try:
        result = call(run, function)
    except (LuaError, TypeError) as found:
        value = caught(run, found)
    else:
        return (TRUE, *spread(result))
    # The handler runs outside `except`, where the traceback would keep the failed calls' variables alive.
    return FALSE, _handled(run, value, handler, depth)


@holding()
def _handled(run: Run, value: Value, handler: Value, depth: int) -> Value:
    """Call an `xpcall` handler and return its result. Errors in the handler are passed to it again."""
    for _ in range(_HANDLED_MAX if type(handler) is FunctionType else 0):
        run.depth = depth
        try:
            return first(call(run, handler, value))
        except (LuaError, TypeError) as found:
            value = caught(run, found)
    run.depth = depth
    return b"error in error handling"


# --------------------------------------------------------------------------- environments


def _function_at(run: Run, value: Value, default: int | None) -> Value:
    """Return the function that `getfenv` or `setfenv` names, directly or by stack level; None for level 0."""
    if type(value) is FunctionType:
        return value
    level = arguments.integer(1, value, default)
    if level < 0:
        raise bad_argument(1, b"level must be non-negative")
    if not level:
        return None
    run.spend(_LEVEL_STEPS + min(level, run.depth))
    run.surcharge(_LEVEL_STEPS * min(level, run.depth))
    for number, found in enumerate(levels(sys._getframe(1))):
        if number == level:
            if found.frame is None:
                raise error(b"no function environment for tail call at level %d" % level)
            name = found.frame.f_code.co_name.removesuffix("_twin")
            return found.frame.f_locals.get(name) or found.frame.f_globals.get(name)
    raise bad_argument(1, b"invalid level")


def getfenv(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    function = _function_at(run, value, 1)
    return run.environment if function is None else environment(run, function)


def setfenv(run: Run, value: Value = ABSENT, table: Value = ABSENT, *_: Value) -> Value:
    target = arguments.table(2, table)
    function = _function_at(run, value, None)
    if function is None:
        run.environment = target
        return ()
    if not hasattr(function, "twin"):
        raise error(b"'setfenv' cannot change environment of given object")
    function.environment = target
    return function


FUNCTIONS: Final = {
    b"assert": assert_,
    b"collectgarbage": collectgarbage,
    b"error": error_,
    b"gcinfo": gcinfo,
    b"getfenv": getfenv,
    b"getmetatable": getmetatable,
    b"ipairs": ipairs,
    b"newproxy": newproxy,
    b"next": next_,
    b"pairs": pairs,
    b"pcall": pcall,
    b"rawequal": rawequal,
    b"rawget": rawget,
    b"rawset": rawset,
    b"select": select,
    b"setfenv": setfenv,
    b"setmetatable": setmetatable,
    b"tonumber": tonumber,
    b"tostring": tostring,
    b"type": type_,
    b"unpack": unpack,
    b"xpcall": xpcall,
}
SINGLE: Final = (
    collectgarbage,
    gcinfo,
    getmetatable,
    newproxy,
    rawequal,
    rawget,
    rawset,
    setmetatable,
    tonumber,
    tostring,
    type_,
)
"""The basic functions that always return exactly one value."""
