"""`cjson.encode`."""

from __future__ import annotations

import math
from typing import Final

from balsadb.lua.runtime.arrays import ordered_keys
from balsadb.lua.runtime.failure import LuaError, error
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.text_builder import TextBuilder
from balsadb.lua.runtime.values import FALSE, NULL, TRUE, TYPE_NAMES, Value
from balsadb.lua.stdlib.json_settings import Settings
from balsadb.util.doubles import format_whole

_TRUE: Final = TRUE  # local aliases save a lookup per use, even under mypyc
_FALSE: Final = FALSE
_NULL: Final = NULL
_ESCAPES: Final = {
    **{code: b"\\u%04x" % code for code in (*range(32), 127)},
    **dict(zip(b'"/\b\t\n\f\r', (b'\\"', b"\\/", b"\\b", b"\\t", b"\\n", b"\\f", b"\\r"), strict=True)),
}
"""The escape sequence of each byte that has one, except for the backslash."""
_ESCAPED: Final = bytes(_ESCAPES) + b"\\"
_PLAIN: Final = bytes(range(256)).translate(None, _ESCAPED)
_MASK: Final = bytes.maketrans(_ESCAPED, b"x" * len(_ESCAPED))
"""A table for `bytes.translate` that changes a string if and only if the string needs escaping."""
_PIECE_BYTES: Final = 65_536
"""A long string is escaped in pieces of this size; the script can be suspended after each."""
_DEFAULT_DIGITS: Final = 14
_WHOLE_MAX: Final = 1e14
"""With the default precision, integers below this are written without an exponent."""


def encode(run: Run, settings: Settings, value: Value) -> bytes:
    """Return a Lua value as JSON. Raises LuaError."""
    encoder = _Encoder(run, settings)
    encoder.value(value)
    return encoder.output.text()


def _refuse(value: Value, reason: bytes) -> LuaError:
    return error(b"Cannot serialise %b: %b" % (TYPE_NAMES[type(value)], reason))


class _Encoder:
    """Encodes one Lua value."""

    def __init__(self, run: Run, settings: Settings) -> None:
        self.run = run
        self.settings = settings
        self.output = TextBuilder(run)
        self.level = 0
        self.value_steps = 40 if run.is_legacy else 2
        self.escape_steps = 10 if run.is_legacy else 1
        self.copies = 4 if run.is_legacy else 2
        """A string is charged as if it were allocated this many times."""

    def value(self, value: Value) -> None:
        self.run.spend(self.value_steps)
        if isinstance(value, bytes):
            self.string(value)
        elif isinstance(value, float):
            self.number(value)
        elif isinstance(value, dict):
            self.table(value)
        elif value is _TRUE or value is _FALSE:
            self.output.add(b"true" if value is _TRUE else b"false")
        elif value is None or value is _NULL:
            self.output.add(b"null")
        else:
            raise _refuse(value, b"type not supported")

    def string(self, text: bytes) -> None:
        output, size = self.output, len(text)
        output.add(b'"')
        if size <= _PIECE_BYTES and text.translate(_MASK) == text:
            output.add(text)
        else:
            size = 0
            for start in range(0, len(text), _PIECE_BYTES):
                if start:
                    self.run.pause()
                piece = self.escape(text[start : start + _PIECE_BYTES])
                size += len(piece)
                output.add(piece)
        self.run.spend_bytes(self.copies * size)
        output.add(b'"')

    def escape(self, text: bytes) -> bytes:
        found = text.translate(None, _PLAIN)
        self.run.spend(self.escape_steps * len(found))
        # Escape backslashes first, since the other escape sequences add backslashes.
        text = text.replace(b"\\", b"\\\\")
        found = found.replace(b"\\", b"")
        while found:
            text = text.replace(found[:1], _ESCAPES[found[0]])
            found = found.replace(found[:1], b"")
        return text

    def number(self, number: float) -> None:
        settings = self.settings
        if settings.digits == _DEFAULT_DIGITS and 1.0 <= abs(number) < _WHOLE_MAX:
            whole = format_whole(number)
            if whole is not None:
                self.output.add(whole)
                return
        self.run.surcharge(2)
        if not (math.isinf(number) or math.isnan(number)) or settings.encodes_invalid is _TRUE:
            self.output.add(b"%.*g" % (settings.digits, number))
        elif settings.encodes_invalid is _FALSE:
            raise _refuse(number, b"must not be NaN or Inf")
        else:
            self.output.add(b"null")

    def table(self, table: dict[Value, Value]) -> None:
        run = self.run
        self.level += 1
        if self.level > self.settings.encode_depth:
            raise error(b"Cannot serialise, excessive nesting (%d)" % self.level)
        run.enter()
        run.spend(self.value_steps + len(table))
        length = self.length(table)
        if length:
            for number in range(1, length + 1):
                self.output.add(b"," if number > 1 else b"[")
                self.value(table.get(float(number)))
            self.output.add(b"]")
        else:
            self.fields(table)
        run.depth -= 1
        self.level -= 1

    def fields(self, table: dict[Value, Value]) -> None:
        output, is_first = self.output, True
        output.add(b"{")
        for key in ordered_keys(self.run, table):
            value = table.get(key)
            if value is None:
                self.run.tick()
                continue
            if not is_first:
                output.add(b",")
            is_first = False
            if isinstance(key, bytes):
                self.string(key)
            elif isinstance(key, float):
                output.add(b'"')
                self.number(key)
                output.add(b'"')
            else:
                raise _refuse(key, b"table key must be a number or string")
            output.add(b":")
            self.value(value)
        output.add(b"}")

    def length(self, table: dict[Value, Value]) -> int:
        """Return the length of a table that is encoded as an array, or 0 if it is encoded as an object."""
        count, largest = 0, 0.0
        for key, value in table.items():
            self.run.tick()
            if value is not None:
                if not isinstance(key, float) or key < 1.0 or math.isinf(key) or float(int(key)) != key:
                    return 0
                count += 1
                largest = max(largest, key)
        longest, settings = int(largest), self.settings
        is_sparse = settings.sparse_ratio > 0 and longest > count * settings.sparse_ratio
        if is_sparse and longest > settings.sparse_safe:
            if settings.converts_sparse is _FALSE:
                raise _refuse(table, b"excessively sparse array")
            return 0
        return longest
