"""Counters: strings that hold a number."""

from __future__ import annotations

from typing import Final

from balsadb.kv.commands.define import Family
from balsadb.kv.commands.floats import ZERO, Infinite, add_floats, format_float, parse_float
from balsadb.kv.commands.notifications import update_string
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.records import VALUE
from balsadb.protocol.errors import DECREMENT_OVERFLOW, NOT_A_FLOAT, NOT_AN_INTEGER, OVER_BUDGET, OVERFLOW
from balsadb.protocol.numbers import INTEGER_MAX, INTEGER_MIN, integer
from balsadb.protocol.reply import ErrorReply, Reply

_string = Family("string", level=1)

_SIMPLE_BITS: Final = 512
_LARGE_FLOAT_BYTES: Final = 512 * 1024
"""Bytes charged to the write budget for a very long INCRBYFLOAT operand, which takes milliseconds to add."""
_SUM_ITEMS: Final = 32
"""In a script, one INCRBYFLOAT counts towards the step limit like reading this many collection items."""
_INFINITE_SUM: Final = ErrorReply(b"ERR increment would produce NaN or Infinity")


@_string.command("INCR", 2, "1.0.0", "write denyoom fast", "1:RW access update", "key")
def incr(space: Keyspace, argv: list[bytes]) -> Reply:
    """Increment the integer value of a key by 1 and return the result; a missing key counts as 0."""
    return _add(space, argv[1], 1)


@_string.command("INCRBY", 3, "1.0.0", "write denyoom fast", "1:RW access update", "key increment")
def incrby(space: Keyspace, argv: list[bytes]) -> Reply:
    """Increment the integer value of a key by a number and return the result."""
    amount = integer(argv[2])
    return NOT_AN_INTEGER if amount is None else _add(space, argv[1], amount)


@_string.command("DECR", 2, "1.0.0", "write denyoom fast", "1:RW access update", "key")
def decr(space: Keyspace, argv: list[bytes]) -> Reply:
    """Decrement the integer value of a key by 1 and return the result; a missing key counts as 0."""
    return _add(space, argv[1], -1)


@_string.command("DECRBY", 3, "1.0.0", "write denyoom fast", "1:RW access update", "key decrement")
def decrby(space: Keyspace, argv: list[bytes]) -> Reply:
    """Decrement the integer value of a key by a number and return the result."""
    amount = integer(argv[2])
    if amount is None:
        return NOT_AN_INTEGER
    if amount == INTEGER_MIN:  # negating this decrement would overflow 64 bits
        return DECREMENT_OVERFLOW
    return _add(space, argv[1], -amount)


def _add(space: Keyspace, key: bytes, amount: int) -> Reply:
    former = space.string(key)
    value = 0 if former is None else integer(former[VALUE])
    if value is None:
        return NOT_AN_INTEGER
    value += amount
    if not INTEGER_MIN <= value <= INTEGER_MAX:
        return OVERFLOW
    refusal = update_string(space, key, b"%d" % value, former, b"incrby")
    return value if refusal is None else refusal


@_string.command("INCRBYFLOAT", 3, "2.6.0", "write denyoom fast", "1:RW access update", "key increment")
def incrbyfloat(space: Keyspace, argv: list[bytes]) -> Reply:
    """Increment the value of a key by a floating-point number and return the result."""
    key = argv[1]
    former = space.string(key)
    value = ZERO if former is None else parse_float(former[VALUE])
    amount = parse_float(argv[2])
    if value is None or amount is None:
        return NOT_A_FLOAT
    if isinstance(value, Infinite) or isinstance(amount, Infinite):
        return _INFINITE_SUM
    for operand in (value, amount):
        if operand.fraction_bits > _SIMPLE_BITS:
            space.spent += _LARGE_FLOAT_BYTES
    if space.spent > space.spent_max:
        return OVER_BUDGET
    space.look(_SUM_ITEMS)
    total = add_floats(value, amount)
    if isinstance(total, Infinite):
        return _INFINITE_SUM
    text = format_float(total)
    return update_string(space, key, text, former, b"incrbyfloat") or text


COMMANDS: Final = _string.commands
