"""`string.format`: C's `printf`."""

from __future__ import annotations

import math
import re
from typing import Final

from balsadb.lua.runtime.failure import bad_argument, error
from balsadb.lua.runtime.holders import building
from balsadb.lua.runtime.numbers import to_long, to_unsigned
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import ABSENT, Value
from balsadb.lua.stdlib import arguments

_ITEM: Final = re.compile(rb"([-+ #0]*)([0-9]{0,2})(?:(\.)([0-9]{0,2}))?(.?)", re.DOTALL)
_FLAGS_MAX: Final = 5
_LONG_BYTES: Final = 100
"""As in Lua, `%s` without a precision copies a string of this length or more unchanged."""
_QUOTED: Final = {b'"': b'\\"', b"\\": b"\\\\", b"\n": b"\\\n", b"\r": b"\\r", b"\0": b"\\000"}
_SPECIAL: Final = re.compile(rb'["\\\n\r\0]')


@building
def format_(run: Run, template: Value = ABSENT, *values: Value) -> Value:
    text = arguments.string(1, template)
    start_bytes = run.allocated  # noqa: F841
    parts: list[bytes] = []
    at = position = 0
    while True:
        found = text.find(b"%", at)
        if found < 0:
            break
        parts.append(text[at:found])
        at = found + 1
        if text[at : at + 1] == b"%":
            parts.append(b"%")
            at += 1
            continue
        position += 1
        if position > len(values):
            raise bad_argument(position + 1, b"no value")
        item = _ITEM.match(text, at)
        assert item is not None
        at = item.end()
        parts.append(_item(item, position + 1, values[position - 1]))
        run.spend(100 + len(parts[-1]))
        run.spend_bytes(len(parts[-1]))
    parts.append(text[at:])
    run.spend_bytes(len(text))
    return b"".join(parts)


def _item(item: re.Match[bytes], position: int, value: Value) -> bytes:
    """Format one value according to a conversion specification such as `%5.2f`."""
    flags, width, dot, digits, kind = item.groups()
    if len(flags) > _FLAGS_MAX:
        raise error(b"invalid format (repeated flags)")
    if kind.isdigit():
        raise error(b"invalid format (width or precision too long)")
    precision = None if dot is None else int(digits or b"0")
    size = int(width or b"0")
    match kind:
        case b"d" | b"i":
            text = _decimal(to_long(arguments.number(position, value)), flags, precision, size)
        case b"o" | b"u" | b"x" | b"X":
            text = _unsigned(to_unsigned(arguments.number(position, value)), kind, flags, precision, size)
        case b"e" | b"E" | b"f" | b"g" | b"G":
            text = _fraction(arguments.number(position, value), kind, flags, precision, size)
        case b"c":
            code = to_long(arguments.number(position, value)) & 0xFF
            return _padded(bytes([code]), flags, size).partition(b"\0")[0]
        case b"q":
            return (
                b'"' + _SPECIAL.sub(lambda sign: _QUOTED[sign[0]], arguments.string(position, value)) + b'"'
            )
        case b"s":
            text = arguments.string(position, value)
            if precision is None and len(text) >= _LONG_BYTES:
                return text
            text = text.partition(b"\0")[0]
            text = text if precision is None else text[:precision]
        case _:
            raise error(b"invalid option '%%%b' to 'format'" % (kind.partition(b"\0")[0]))
    return _padded(text, flags, size)


def _padded(text: bytes, flags: bytes, size: int) -> bytes:
    return text.ljust(size) if b"-" in flags else text.rjust(size)


def _sign(is_negative: bool, flags: bytes) -> bytes:
    return b"-" if is_negative else b"+" if b"+" in flags else b" " if b" " in flags else b""


def _digits(text: bytes, head: bytes, flags: bytes, precision: int | None, size: int) -> bytes:
    """Return an integer's sign or prefix followed by its digits, zero-padded as the format requires."""
    if precision is not None:
        text = b"" if precision == 0 and text == b"0" else text.rjust(precision, b"0")
    elif b"0" in flags and b"-" not in flags:
        text = text.rjust(size - len(head), b"0")
    return head + text


def _decimal(number: int, flags: bytes, precision: int | None, size: int) -> bytes:
    return _digits(b"%d" % abs(number), _sign(number < 0, flags), flags, precision, size)


def _unsigned(number: int, kind: bytes, flags: bytes, precision: int | None, size: int) -> bytes:
    template = {b"o": b"%o", b"u": b"%d", b"x": b"%x", b"X": b"%X"}[kind]
    text, head = template % number, b""
    if b"#" in flags and number and kind in b"xX":
        head = b"0" + kind
    text = _digits(text, head, flags, precision, size)
    if b"#" in flags and kind == b"o" and not text.startswith(b"0"):
        text = b"0" + text
    return text


def _fraction(number: float, kind: bytes, flags: bytes, precision: int | None, size: int) -> bytes:
    if not math.isfinite(number):
        text = b"-nan" if number != number else _sign(number < 0, flags) + b"inf"
        return text.upper() if kind.isupper() else text
    shape = b"" if precision is None else b".%d" % precision
    return (
        b"%%%b%d%b%b" % (flags, size, shape, kind) if size else b"%%%b%b%b" % (flags, shape, kind)
    ) % number
