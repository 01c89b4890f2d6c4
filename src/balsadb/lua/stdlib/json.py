"""The `cjson` library."""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from typing import Final, NamedTuple

from balsadb.lua.runtime.arrays import ordered_keys
from balsadb.lua.runtime.failure import LuaError, bad_argument, error, wrong_type
from balsadb.lua.runtime.numbers import parse_number
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import (
    FALSE,
    NULL,
    TABLES,
    TRUE,
    TYPE_NAMES,
    Boolean,
    FrozenTable,
    Function,
    Table,
    Value,
    get,
)
from balsadb.lua.stdlib import arguments

_INT_MAX: Final = 2**31 - 1
_VALUE_STEPS: Final = 40
"""Steps charged for each encoded value."""
_TOKEN_STEPS: Final = 40
"""Steps charged for each decoded token or escape sequence."""
_ESCAPE_STEPS: Final = 10


class Settings:
    """The `cjson` options that a script can change, for its own run only."""

    def __init__(self) -> None:
        self.converts_sparse: Value = FALSE
        self.sparse_ratio = 2
        self.sparse_safe = 10
        self.encode_depth = 1_000
        self.decode_depth = 1_000
        self.digits = 14
        self.keeps_buffer: Value = TRUE
        self.encodes_invalid: Value = FALSE
        self.decodes_invalid: Value = TRUE


# ------------------------------------------------------------------------------- encoding

_ESCAPED: Final = re.compile(rb'["\\/\x00-\x1f\x7f]')
_ESCAPES: Final = {
    **{bytes([code]): b"\\u%04x" % code for code in (*range(32), 127)},
    **dict(zip((b'"', b"\\", b"/"), (b'\\"', b"\\\\", b"\\/"), strict=True)),
    **dict(zip((b"\b", b"\t", b"\n", b"\f", b"\r"), (b"\\b", b"\\t", b"\\n", b"\\f", b"\\r"), strict=True)),
}


_ESCAPED_SIGNS: Final = b"".join(_ESCAPES)


class _Encoder:
    """Encodes one Lua value as JSON."""

    def __init__(self, run: Run, settings: Settings) -> None:
        self.run = run
        self.settings = settings
        self.parts: list[bytes] = []
        self.level = 0

    def refuse(self, value: Value, reason: bytes) -> LuaError:
        return error(b"Cannot serialise %b: %b" % (TYPE_NAMES[type(value)], reason))

    def value(self, value: Value) -> None:
        self.run.spend(_VALUE_STEPS)
        if type(value) is bytes:
            self.string(value)
        elif type(value) is float:
            self.number(value)
        elif type(value) is Boolean:
            self.parts.append(value.text)
        elif type(value) in TABLES:
            self.table(value)
        elif value is None or value is NULL:
            self.parts.append(b"null")
        else:
            raise self.refuse(value, b"type not supported")

    def string(self, text: bytes) -> None:
        escapes = len(text) - len(text.translate(None, _ESCAPED_SIGNS))
        if escapes:
            self.run.spend(_ESCAPE_STEPS * escapes)
            text = _ESCAPED.sub(lambda sign: _ESCAPES[sign[0]], text)
        self.run.spend_bytes(4 * len(text))
        self.parts += (b'"', text, b'"')

    def number(self, number: float) -> None:
        if not math.isfinite(number) and self.settings.encodes_invalid is not TRUE:
            if self.settings.encodes_invalid is FALSE:
                raise self.refuse(number, b"must not be NaN or Inf")
            self.parts.append(b"null")
        else:
            self.parts.append(b"%.*g" % (self.settings.digits, number))

    def table(self, table: Table) -> None:
        self.level += 1
        if self.level > self.settings.encode_depth:
            raise error(b"Cannot serialise, excessive nesting (%d)" % self.level)
        self.run.enter()
        self.run.spend(_VALUE_STEPS + len(table))
        keys = [key for key in ordered_keys(table) if get(table, key) is not None]
        length = self.length(table, keys)
        self.parts.append(b"[" if length else b"{")
        for number in range(1, length + 1):
            if number > 1:
                self.parts.append(b",")
            self.value(get(table, float(number)))
        if not length:
            self.fields(table, keys)
        self.parts.append(b"]" if length else b"}")
        self.run.depth -= 1
        self.level -= 1

    def fields(self, table: Table, keys: list[Value]) -> None:
        for place, key in enumerate(keys):
            if place:
                self.parts.append(b",")
            if type(key) is float:
                self.parts.append(b'"')
                self.number(key)
                self.parts.append(b'"')
            elif type(key) is bytes:
                self.string(key)
            else:
                raise self.refuse(key, b"table key must be a number or string")
            self.parts.append(b":")
            self.value(get(table, key))

    def length(self, table: Table, keys: list[Value]) -> int:
        """Return the length of a table that is encoded as an array, or 0 if it is encoded as an object."""
        if not all(type(key) is float and key >= 1 and key.is_integer() for key in keys):
            return 0
        longest = int(max(keys, default=0))
        settings = self.settings
        is_sparse = settings.sparse_ratio > 0 and longest > len(keys) * settings.sparse_ratio
        if is_sparse and longest > settings.sparse_safe:
            if settings.converts_sparse is FALSE:
                raise self.refuse(table, b"excessively sparse array")
            return 0
        return longest


# ------------------------------------------------------------------------------- decoding


class _Token(NamedTuple):
    """A JSON token."""

    kind: str
    """The token type as error messages name it or, for an invalid token, what is wrong with it."""
    place: int
    value: Value = None


_SIGNS: Final = {
    b"{": "T_OBJ_BEGIN",
    b"}": "T_OBJ_END",
    b"[": "T_ARR_BEGIN",
    b"]": "T_ARR_END",
    b":": "T_COLON",
    b",": "T_COMMA",
    b"\0": "T_END",
    b"": "T_END",
}
_SPACE: Final = re.compile(rb"[ \t\r\n]*")
_NUMBER: Final = re.compile(
    rb"[+-]?(?:0[xX](?:[0-9a-fA-F]+\.?[0-9a-fA-F]*|\.[0-9a-fA-F]+)(?:[pP][+-]?\d+)?"
    rb"|(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?|inf(?:inity)?|nan)",
    re.IGNORECASE,
)
_STRICT: Final = re.compile(rb"-?(?!0[xX0-9])[0-9]")
_INVALID: Final = re.compile(rb"[+]|-?(?:0[xX0-9]|inf|nan)", re.IGNORECASE)
_LITERALS: Final = ((b"true", "T_BOOLEAN", TRUE), (b"false", "T_BOOLEAN", FALSE), (b"null", "T_NULL", NULL))
_PLAIN: Final = re.compile(rb'[^"\\\0]*')
_BACK: Final = dict(zip(b'"\\/btnfr', (b'"', b"\\", b"/", b"\b", b"\t", b"\n", b"\f", b"\r"), strict=True))
_UNICODE: Final = re.compile(rb"\\u([0-9a-fA-F]{4})")


class _Decoder:
    """Decodes one JSON document."""

    def __init__(self, run: Run, settings: Settings, text: bytes) -> None:
        self.run = run
        self.settings = settings
        self.text = text
        self.place = 0
        self.level = 0

    def next(self) -> _Token:
        """Return the next token."""
        self.run.spend(_TOKEN_STEPS)
        text = self.text
        space = _SPACE.match(text, self.place)
        assert space is not None
        place = self.place = space.end()
        sign = text[place : place + 1]
        kind = _SIGNS.get(sign)
        if kind is not None:
            self.place += kind != "T_END"
            return _Token(kind, place)
        if sign == b'"':
            return self.string(place)
        if sign == b"-" or sign.isdigit():
            if self.settings.decodes_invalid is FALSE and _STRICT.match(text, place) is None:
                return _Token("invalid number", place)
            return self.number(place)
        for word, kind, value in _LITERALS:
            if text.startswith(word, place):
                self.place += len(word)
                return _Token(kind, place, value)
        if sign in b"+iInN" and self.settings.decodes_invalid is TRUE and _INVALID.match(text, place):
            return self.number(place)
        return _Token("invalid token", place)

    def number(self, place: int) -> _Token:
        found = _NUMBER.match(self.text, place)
        if found is None:
            return _Token("invalid number", place)
        self.place = found.end()
        return _Token("T_NUMBER", place, parse_number(found[0]))

    def string(self, place: int) -> _Token:
        text, parts = self.text, []
        self.place += 1
        while True:
            plain = _PLAIN.match(text, self.place)
            assert plain is not None
            parts.append(plain[0])
            self.place = plain.end()
            sign = text[self.place : self.place + 1]
            if sign == b'"':
                self.place += 1
                whole = b"".join(parts)
                self.run.spend_bytes(4 * len(whole))
                return _Token("T_STRING", place, whole)
            if sign != b"\\":
                return _Token("unexpected end of string", self.place)
            letter = text[self.place + 1 : self.place + 2]
            if letter == b"u":
                character = self.character()
                if character is None:
                    return _Token("invalid unicode escape code", self.place)
                parts.append(character)
            elif letter and letter[0] in _BACK:
                parts.append(_BACK[letter[0]])
                self.place += 2
            else:
                return _Token("invalid escape code", self.place)
            self.run.spend(_TOKEN_STEPS)

    def character(self) -> bytes | None:
        """Decode a `\\uXXXX` escape or a surrogate pair to UTF-8. Return None if it is invalid."""
        found = _UNICODE.match(self.text, self.place)
        if found is None:
            return None
        code, end = int(found[1], 16), found.end()
        if 0xD800 <= code < 0xE000:
            second = _UNICODE.match(self.text, end)
            if code >= 0xDC00 or second is None or not 0xDC00 <= int(second[1], 16) < 0xE000:
                return None
            code = 0x10000 + ((code & 0x3FF) << 10 | int(second[1], 16) & 0x3FF)
            end = second.end()
        self.place = end
        return chr(code).encode()

    def refuse(self, expected: str, token: _Token) -> LuaError:
        message = f"Expected {expected} but found {token.kind} at character {token.place + 1}"
        return error(message.encode())

    def value(self, token: _Token) -> Value:
        """Parse the value that starts with `token`."""
        match token.kind:
            case "T_STRING" | "T_NUMBER" | "T_BOOLEAN" | "T_NULL":
                return token.value
            case "T_OBJ_BEGIN":
                return self.table(self.object)
            case "T_ARR_BEGIN":
                return self.table(self.array)
        raise self.refuse("value", token)

    def table(self, read: Callable[[], Table]) -> Table:
        self.level += 1
        if self.level > self.settings.decode_depth:
            raise error(
                b"Found too many nested data structures (%d) at character %d" % (self.level, self.place)
            )
        self.run.enter()
        self.run.spend(8)
        table = read()
        self.run.depth -= 1
        self.level -= 1
        return table

    def object(self) -> Table:
        table = Table()
        token = self.next()
        if token.kind == "T_OBJ_END":
            return table
        while True:
            if token.kind != "T_STRING":
                raise self.refuse("object key string", token)
            colon = self.next()
            if colon.kind != "T_COLON":
                raise self.refuse("colon", colon)
            table[token.value] = self.value(self.next())
            token = self.next()
            if token.kind == "T_OBJ_END":
                return table
            if token.kind != "T_COMMA":
                raise self.refuse("comma or object end", token)
            token = self.next()

    def array(self) -> Table:
        table = Table()
        token = self.next()
        if token.kind == "T_ARR_END":
            return table
        number = 1.0
        while True:
            table[number] = self.value(token)
            number += 1
            token = self.next()
            if token.kind == "T_ARR_END":
                return table
            if token.kind != "T_COMMA":
                raise self.refuse("comma or array end", token)
            token = self.next()


# ------------------------------------------------------------------------------ functions


def _functions(settings_of: Callable[[Run], Settings]) -> dict[bytes, Function]:
    """Return a set of `cjson` functions that share one Settings object."""

    def encode(run: Run, *values: Value) -> Value:
        if len(values) != 1:
            raise bad_argument(1, b"expected 1 argument")
        encoder = _Encoder(run, settings_of(run))
        encoder.value(values[0])
        return b"".join(encoder.parts)

    def decode(run: Run, *values: Value) -> Value:
        if len(values) != 1:
            raise bad_argument(1, b"expected 1 argument")
        text = arguments.string(1, values[0])
        if len(text) >= 2 and 0 in text[:2]:
            raise error(b"JSON parser does not support UTF-16 or UTF-32")
        run.spend_bytes(len(text))
        decoder = _Decoder(run, settings_of(run), text)
        found = decoder.value(decoder.next())
        last = decoder.next()
        if last.kind != "T_END":
            raise decoder.refuse("the end", last)
        return found

    def encode_sparse_array(run: Run, *values: Value) -> Value:
        converts, ratio, safe = _given(3, values)
        settings = settings_of(run)
        settings.converts_sparse = _chosen(converts, settings.converts_sparse)
        settings.sparse_ratio = _limited(2, ratio, settings.sparse_ratio, 0)
        settings.sparse_safe = _limited(3, safe, settings.sparse_safe, 0)
        return settings.converts_sparse, float(settings.sparse_ratio), float(settings.sparse_safe)

    def number_setting(name: str, least: int, most: int = _INT_MAX) -> Function:
        def function(run: Run, *values: Value) -> Value:
            settings = settings_of(run)
            [value] = _given(1, values)
            setattr(settings, name, _limited(1, value, getattr(settings, name), least, most))
            return float(getattr(settings, name))

        return function

    def choice_setting(name: str, *others: bytes) -> Function:
        def function(run: Run, *values: Value) -> Value:
            settings = settings_of(run)
            setattr(settings, name, _chosen(*_given(1, values), getattr(settings, name), *others))
            return getattr(settings, name)

        return function

    def new(run: Run, *_: Value) -> Value:
        settings = Settings()
        return Table({**_functions(lambda run: settings), **VALUES})

    return {
        b"decode": decode,
        b"decode_invalid_numbers": choice_setting("decodes_invalid"),
        b"decode_max_depth": number_setting("decode_depth", 1),
        b"encode": encode,
        b"encode_invalid_numbers": choice_setting("encodes_invalid", b"null"),
        b"encode_keep_buffer": choice_setting("keeps_buffer"),
        b"encode_max_depth": number_setting("encode_depth", 1),
        b"encode_number_precision": number_setting("digits", 1, 14),
        b"encode_sparse_array": encode_sparse_array,
        b"new": new,
    }


def _given(count: int, values: tuple[Value, ...]) -> tuple[Value, ...]:
    if len(values) > count:
        raise bad_argument(count + 1, b"found too many arguments")
    return values + (None,) * (count - len(values))


def _limited(position: int, value: Value, default: int, least: int, most: int = _INT_MAX) -> int:
    if value is None:
        return default
    number = arguments.integer(position, value)
    if not least <= number <= most:
        raise bad_argument(1, b"expected integer between %d and %d" % (least, most))
    return number


def _chosen(value: Value, default: Value, *others: bytes) -> Value:
    """Parse the value of an option: a boolean, `on`, `off`, or one of `others`."""
    if value is None or type(value) is Boolean:
        return default if value is None else value
    if type(value) not in (bytes, float):
        raise wrong_type(1, b"string", value)
    name = arguments.string(1, value)
    if name in others:
        return name
    if name not in (b"on", b"off"):
        raise bad_argument(1, b"invalid option '%b'" % name)
    return TRUE if name == b"on" else FALSE


VALUES: Final = {b"null": NULL, b"_NAME": b"cjson", b"_VERSION": b"2.1.0"}
FUNCTIONS: Final = _functions(lambda run: run.json)
TABLE: Final = FrozenTable({**FUNCTIONS, **VALUES})
