"""Lua's operators with their full semantics: string coercion, metamethods and errors.

Generated code handles the common cases inline and calls these functions for the rest.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from types import FunctionType
from typing import Final

from balsadb.lua.runtime.arrays import length
from balsadb.lua.runtime.failure import described, runtime_error
from balsadb.lua.runtime.holders import holding
from balsadb.lua.runtime.limits import ELEMENT_BYTES, LIBRARY_CALL_DEPTH, SHORT_BYTES_MAX
from balsadb.lua.runtime.mathematics import power
from balsadb.lua.runtime.numbers import to_number, to_string
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import (
    ABSENT,
    FALSE,
    TABLES,
    TYPE_NAMES,
    FrozenTable,
    Function,
    GlobalTable,
    NeedsSlowPath,
    Table,
    TableWithMetatable,
    Userdata,
    Value,
    get,
)

Name = tuple[bytes, bytes]
"""How error messages refer to an operand: its kind and name, as in `Site`."""
NAMELESS: Final[Name] = b"", b""
_CHAIN_MAX: Final = 100
"""Maximum length of an `__index` or `__newindex` chain."""
STRING_METATABLE: Final = FrozenTable()
"""The metatable of all strings. Its `__index` is the string library."""
GLOBAL_METATABLE: Final = FrozenTable()
"""The metatable of the globals table. Its `__index` raises an error for undefined variables."""


def metatable_of(value: Value) -> Table | None:
    """Return the metatable of a value."""
    if type(value) is TableWithMetatable or type(value) is Userdata:
        metatable: Table | None = value.metatable
        return metatable
    if type(value) is GlobalTable:
        return GLOBAL_METATABLE
    return STRING_METATABLE if type(value) is bytes else None


def metamethod(value: Value, event: bytes) -> Value:
    """Return a value's metamethod for an event, or None."""
    metatable = metatable_of(value)
    return None if metatable is None else get(metatable, event)


def is_true(value: Value) -> bool:
    """Return a value's truth in Lua: everything but nil and false is true."""
    return value is not None and value is not FALSE


def first(result: Value) -> Value:
    """Truncate a function's results to one value."""
    if type(result) is tuple:
        return result[0] if result else None
    return result


@holding()
def call(run: Run, function: Function, *arguments: Value) -> Value:
    """Call a Lua value from a library function or as a metamethod, and return its results."""
    if type(function) is not FunctionType:
        handler = metamethod(function, b"__call")
        if type(handler) is not FunctionType:
            raise runtime_error(b"attempt to call " + described(*NAMELESS, function))
        function, arguments = handler, (function, *arguments)
    run.enter(LIBRARY_CALL_DEPTH)
    result = function(run, *arguments)
    run.depth -= LIBRARY_CALL_DEPTH
    return result


# --------------------------------------------------------------------------------- tables


_LONG: Final = 1_024
"""Comparing strings up to this length costs no extra steps."""
_BYTES_A_STEP: Final = 256
"""Comparing or looking up a long string costs one step per this many bytes."""


def charge_string(run: Run, value: Value) -> Value:
    """Charge steps for comparing or looking up a value if it is a long string. Return the value."""
    if type(value) is bytes and len(value) > _LONG:
        run.steps -= len(value) // _BYTES_A_STEP
    return value


_LINK_STEPS: Final = 10
"""Steps charged for each table in an `__index` or `__newindex` chain."""


def index(run: Run, value: Value, key: Value, name: Name = NAMELESS) -> Value:
    """Return `value[key]`."""
    charge_string(run, key)
    for _ in range(_CHAIN_MAX):
        run.steps -= _LINK_STEPS
        if type(value) in TABLES:
            found = get(value, key)
            if found is not None:
                return found
            handler = metamethod(value, b"__index")
            if handler is None:
                return None
        else:
            handler = metamethod(value, b"__index")
            if handler is None:
                raise runtime_error(b"attempt to index " + described(*name, value))
        if type(handler) is FunctionType:
            return first(call(run, handler, value, key))
        value, name = handler, NAMELESS
    raise runtime_error(b"loop in gettable")


@holding()
def store(run: Run, target: Value, key: Value, value: Value, name: Name = NAMELESS) -> None:
    """Do `target[key] = value`."""
    charge_string(run, key)
    for _ in range(_CHAIN_MAX):
        run.steps -= _LINK_STEPS
        if isinstance(target, FrozenTable):
            raise runtime_error(b"Attempt to modify a readonly table")
        if type(target) in TABLES:
            handler = metamethod(target, b"__newindex") if get(target, key) is None else None
            if handler is None or key is None or key != key:  # nil and NaN are invalid keys
                put(run, target, key, value)
                return
        else:
            handler = metamethod(target, b"__newindex")
            if handler is None:
                raise runtime_error(b"attempt to index " + described(*name, target))
        if type(handler) is FunctionType:
            call(run, handler, target, key, value)
            return
        target, name = handler, NAMELESS
    raise runtime_error(b"loop in settable")


def put(run: Run, table: Table, key: Value, value: Value) -> None:
    """Do `table[key] = value` without metamethods."""
    if key is None or key != key:
        raise runtime_error(b"table index is nil" if key is None else b"table index is NaN")
    if value is not None or key in table:
        run.spend(ELEMENT_STEPS)
        if key not in table:
            run.allocate(ELEMENT_BYTES)
        dict.__setitem__(table, key, value)


ELEMENT_STEPS: Final = 8
"""Steps charged for a new table element."""


def length_of(run: Run, value: Value, name: Name) -> Value:
    """Return `#value` for any type, using `__len` where it applies."""
    if type(value) is bytes or type(value) in TABLES:
        return length(run, value)
    handler = metamethod(value, b"__len")
    if handler is None:
        raise runtime_error(b"attempt to get length of " + described(*name, value))
    return first(call(run, handler, value, ABSENT))


# ----------------------------------------------------------------------------- arithmetic


def divide(left: float, right: float) -> float:
    """Divide as C does: division by zero gives an infinity or NaN."""
    if right:
        return left / right
    if not left or left != left:
        return math.nan
    return math.copysign(math.inf, left) * math.copysign(1.0, right)


def modulo(left: float, right: float) -> float:
    """Return `left % right` as Lua 5.1 defines it: `left - floor(left / right) * right`."""
    if type(left) is not float or type(right) is not float:
        raise NeedsSlowPath
    quotient = divide(left, right)
    if math.isfinite(quotient):
        quotient //= 1.0
    return left - quotient * right


HARD_STEPS: Final = 500
"""Steps charged for a logarithm, a general power or a trigonometric function."""
_EASY_POWER_MAX: Final = 32.0
_EASY_POWER_STEPS: Final = 40
"""Steps charged for a power with a small integer exponent, which needs only a few multiplications."""
ARITHMETIC: Final[dict[bytes, Callable[[float, float], float]]] = {
    b"__add": float.__add__,
    b"__sub": float.__sub__,
    b"__mul": float.__mul__,
    b"__div": divide,
    b"__mod": modulo,
    b"__pow": power,
    b"__unm": lambda left, _: -left,
}


def raise_to(run: Run, base: float, exponent: float) -> float:
    """Return `base ^ exponent`, charging extra steps unless it is a square or a square root."""
    if type(exponent) is float and exponent != 2.0 and exponent != 0.5:
        is_easy = 0.0 < exponent <= _EASY_POWER_MAX and exponent.is_integer()
        run.steps -= _EASY_POWER_STEPS if is_easy else HARD_STEPS
    return power(base, exponent)


def arithmetic(run: Run, event: bytes, left: Value, right: Value, names: tuple[Name, Name]) -> Value:
    """Apply the operator named by `event`, such as `__add`, with string coercion and metamethods."""
    a, b = to_number(left), to_number(right)
    if a is not None and b is not None:
        return raise_to(run, a, b) if event == b"__pow" else ARITHMETIC[event](a, b)
    handler = metamethod(left, event)
    if handler is None:
        handler = metamethod(right, event)
    if handler is None:
        name, culprit = (names[0], left) if a is None else (names[1], right)
        raise runtime_error(b"attempt to perform arithmetic on " + described(*name, culprit))
    return first(call(run, handler, left, right))


@holding()
def concatenate(run: Run, values: list[Value], names: list[Name]) -> Value:
    """Return `a .. b .. c`, evaluated from the right as in Lua, with `__concat` where it applies."""
    values = values[:]
    while len(values) > 1:
        left, right = to_string(values[-2]), to_string(values[-1])
        if left is None or right is None:
            handler = metamethod(values[-2], b"__concat")
            if handler is None:
                handler = metamethod(values[-1], b"__concat")
            if handler is None:
                place = len(values) - (1 if left is not None else 2)
                name = names[place] if place < len(names) else NAMELESS
                raise runtime_error(b"attempt to concatenate " + described(*name, values[place]))
            values[-2:] = [first(call(run, handler, values[-2], values[-1]))]
            names = names[: len(values) - 1]
            continue
        parts = [right, left]
        while len(parts) < len(values):
            part = to_string(values[-len(parts) - 1])
            if part is None:
                break
            parts.append(part)
        parts.reverse()
        run.check_string(sum(map(len, parts)))
        text = b"".join(parts)
        if len(text) > SHORT_BYTES_MAX:
            run.spend_bytes(len(text))
        values[-len(parts) :] = [text]
        names = names[: len(values) - 1]
    return values[0]


# ----------------------------------------------------------------------------- comparison


def equal(run: Run, left: Value, right: Value) -> bool:
    """Tell whether `left == right`."""
    if type(left) is TableWithMetatable is type(right) or type(left) is Userdata is type(right):
        handler = metamethod(left, b"__eq")
        if left is right or handler is None or metamethod(right, b"__eq") is not handler:
            return left is right
        return is_true(first(call(run, handler, left, right)))
    return bool(left == right)


def less(run: Run, left: Value, right: Value, or_equal: bool = False) -> bool:
    """Tell whether `left < right`; with `or_equal`, whether `left <= right`."""
    kind = type(left)
    if kind is type(right) and (kind is float or kind is bytes):
        return bool(left <= right if or_equal else left < right)
    if TYPE_NAMES[kind] == TYPE_NAMES[type(right)]:
        handler = metamethod(left, b"__le" if or_equal else b"__lt")
        if handler is not None and handler is metamethod(right, b"__le" if or_equal else b"__lt"):
            return is_true(first(call(run, handler, left, right)))
        if or_equal:
            handler = metamethod(right, b"__lt")
            if handler is not None and handler is metamethod(left, b"__lt"):
                return not is_true(first(call(run, handler, right, left)))
        raise runtime_error(b"attempt to compare two %b values" % TYPE_NAMES[kind])
    raise runtime_error(b"attempt to compare %b with %b" % (TYPE_NAMES[kind], TYPE_NAMES[type(right)]))
