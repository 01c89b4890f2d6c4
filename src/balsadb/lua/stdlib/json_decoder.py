"""`cjson.decode`.

A JSON library can't do this job: cjson accepts hexadecimal numbers and bytes that are not UTF-8, its error
messages are part of a script's behavior, and a long document must not be decoded in one call.
"""

from __future__ import annotations

import re
from typing import Final

from balsadb.lua.runtime.failure import LuaError, error
from balsadb.lua.runtime.limits import ELEMENT_BYTES
from balsadb.lua.runtime.numbers import number_at, parse_number
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.text_builder import TextBuilder
from balsadb.lua.runtime.values import FALSE, NULL, TRUE, Table, Value
from balsadb.lua.stdlib.json_settings import Settings

_TABLE: Final = Table  # local aliases save a lookup per use, even under mypyc
_TRUE: Final = TRUE

# Token kinds. A kind that is a single character is that character's code.
_END: Final = 0
_STRING: Final = 1
_NUMBER: Final = 2
_BOOLEAN: Final = 3
_NULL: Final = 4
_BAD_TOKEN: Final = 5
_BAD_NUMBER: Final = 6
_BAD_END: Final = 7
_BAD_ESCAPE: Final = 8
_BAD_UNICODE: Final = 9
_COMMA: Final = 0x2C
_COLON: Final = 0x3A
_ARRAY_BEGIN: Final = 0x5B
_ARRAY_END: Final = 0x5D
_OBJECT_BEGIN: Final = 0x7B
_OBJECT_END: Final = 0x7D
_NAMES: Final = {
    _END: b"T_END",
    _STRING: b"T_STRING",
    _NUMBER: b"T_NUMBER",
    _BOOLEAN: b"T_BOOLEAN",
    _NULL: b"T_NULL",
    _BAD_TOKEN: b"invalid token",
    _BAD_NUMBER: b"invalid number",
    _BAD_END: b"unexpected end of string",
    _BAD_ESCAPE: b"invalid escape code",
    _BAD_UNICODE: b"invalid unicode escape code",
    _COMMA: b"T_COMMA",
    _COLON: b"T_COLON",
    _ARRAY_BEGIN: b"T_ARR_BEGIN",
    _ARRAY_END: b"T_ARR_END",
    _OBJECT_BEGIN: b"T_OBJ_BEGIN",
    _OBJECT_END: b"T_OBJ_END",
}
"""How error messages name each kind of token."""

_BLANK: Final = 0x20
_QUOTE: Final = 0x22
_MINUS: Final = 0x2D
_POINT: Final = 0x2E
_ZERO: Final = 0x30
_NINE: Final = 0x39
_BACKSLASH: Final = 0x5C
_LETTER_E: Final = 0x65
_LETTER_U: Final = 0x75
_LETTER_X: Final = 0x78
_LOWER_CASE: Final = 0x20
"""The bit that turns an ASCII letter into lower case."""
_EXACT_DIGITS: Final = 15
"""An integer with this many digits is exact as a double."""
_SHORT_NUMBER_BYTES: Final = 32

_SPACES_MAX: Final = 65_536
_SPACES: Final = re.compile(rb"[ \t\r\n]{0,%d}" % _SPACES_MAX)
_ANY_NUMBER: Final = re.compile(
    rb"[+-]?(?:0[xX](?:[0-9a-fA-F]+\.?[0-9a-fA-F]*|\.[0-9a-fA-F]+)(?:[pP][+-]?\d+)?"
    rb"|(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?|inf(?:inity)?|nan)",
    re.IGNORECASE,
)
_STRICT: Final = re.compile(rb"-?(?!0[xX0-9])[0-9]")
_INVALID: Final = re.compile(rb"[+]|inf|nan", re.IGNORECASE)
_LITERALS: Final[dict[int, tuple[bytes, int, Value]]] = {
    ord("t"): (b"true", _BOOLEAN, TRUE),
    ord("f"): (b"false", _BOOLEAN, FALSE),
    ord("n"): (b"null", _NULL, NULL),
}
_UNESCAPED: Final = dict(
    zip(b'"\\/btnfr', (b'"', b"\\", b"/", b"\b", b"\t", b"\n", b"\f", b"\r"), strict=True)
)
_UNICODE: Final = re.compile(rb"\\u([0-9a-fA-F]{4})")


def decode(run: Run, settings: Settings, text: bytes) -> Value:
    """Return the Lua value of a JSON document. Raises LuaError."""
    decoder = _Decoder(run, settings, text)
    found = decoder.value(decoder.next())
    last = decoder.next()
    if last != _END:
        raise decoder.refuse(b"the end", last)
    return found


class _Decoder:
    """Decodes one JSON document."""

    def __init__(self, run: Run, settings: Settings, text: bytes) -> None:
        self.run = run
        self.settings = settings
        self.text = text
        self.size = len(text)
        self.place = 0
        self.level = 0
        self.start = 0
        """Where the last token starts or, for a bad string, where it goes wrong."""
        self.found: Value = None
        """The value of the last token."""
        self.token_steps = 40 if run.is_legacy else 3
        """Steps charged for a token or an escape sequence. An array element and its comma are two tokens."""
        self.copies = 4 if run.is_legacy else 1
        """A string is charged as if it were allocated this many times."""

    def at(self, place: int) -> int:
        """Return the text's byte at offset `place`, or NUL past the end, as in a C string."""
        return self.text[place] if place < self.size else 0

    def next(self) -> int:
        """Read the next token, and return its kind."""
        self.run.spend(self.token_steps)
        place = self.place
        sign = self.at(place)
        if sign == _BLANK:
            place += 1
            sign = self.at(place)
        if 0 < sign <= _BLANK:
            place = self.skip_spaces(place)
            sign = self.at(place)
        self.start = self.place = place
        if sign == _QUOTE:
            return self.string(place + 1)
        if _ZERO <= sign <= _NINE or sign == _MINUS:
            return self.number(place, sign == _MINUS)
        if sign in (_COMMA, _COLON, _ARRAY_BEGIN, _ARRAY_END, _OBJECT_BEGIN, _OBJECT_END):
            self.place += 1
            return sign
        return self.word(place, sign) if sign else _END

    def skip_spaces(self, place: int) -> int:
        while True:
            spaces = _SPACES.match(self.text, place)
            assert spaces is not None
            if spaces.end() < place + _SPACES_MAX:
                return spaces.end()
            place += _SPACES_MAX
            self.run.pause()

    def word(self, place: int, sign: int) -> int:
        literal = _LITERALS.get(sign)
        if literal is not None:
            word, kind, value = literal
            if self.text[place : place + len(word)] == word:
                self.place, self.found = place + len(word), value
                return kind
        if self.settings.decodes_invalid is _TRUE and _INVALID.match(self.text, place):
            return self.any_number(place)
        return _BAD_TOKEN

    def number(self, start: int, is_negative: bool) -> int:
        """Read a JSON number token. Short decimal numbers are parsed without a regular expression."""
        if self.settings.decodes_invalid is not _TRUE and _STRICT.match(self.text, start) is None:
            return _BAD_NUMBER
        first = place = start + 1 if is_negative else start
        whole, sign = 0, self.at(place)
        while _ZERO <= sign <= _NINE and place - first < _EXACT_DIGITS:
            whole = 10 * whole + sign - _ZERO
            place += 1
            sign = self.at(place)
        has_digits, has_fraction = place > first, sign == _POINT
        if has_fraction:
            place += 1
            while _ZERO <= (sign := self.at(place)) <= _NINE and place - first < _SHORT_NUMBER_BYTES:
                place += 1
        letter = sign | _LOWER_CASE
        if not has_digits or _ZERO <= sign <= _NINE or letter in (_LETTER_E, _LETTER_X):
            return self.any_number(start)
        self.place = place
        if has_fraction:
            self.found = parse_number(self.text[start:place])
        else:
            self.found = -float(whole) if is_negative else float(whole)
        return _NUMBER

    def any_number(self, place: int) -> int:
        self.run.surcharge(4)
        found = _ANY_NUMBER.match(self.text, place)
        if found is None:
            return _BAD_NUMBER
        self.place, self.found = found.end(), parse_number(found[0])
        return _NUMBER

    def string(self, place: int) -> int:
        quote = self.text.find(b'"', place)
        if quote >= 0:
            plain = self.text[place:quote]
            if _BACKSLASH not in plain and 0 not in plain:
                return self.end_string(plain, quote)
        return self.escaped_string(place)

    def end_string(self, value: bytes, quote: int) -> int:
        self.run.spend_bytes(self.copies * len(value))
        self.place, self.found = quote + 1, value
        return _STRING

    def escaped_string(self, place: int) -> int:
        text, output, quote = self.text, TextBuilder(self.run), -1
        while True:
            if quote < place and (quote := text.find(b'"', place)) < 0:
                quote = self.size
            stop = text.find(b"\\", place, quote)
            plain = text[place : quote if stop < 0 else stop]
            if 0 in plain:
                return self.bad_string(_BAD_END, place + plain.index(0))
            output.add(plain)
            if stop < 0:
                if quote == self.size:
                    return self.bad_string(_BAD_END, quote)
                return self.end_string(output.text(), quote)
            letter = self.at(stop + 1)
            self.place = stop + 2
            character = self.character(stop) if letter == _LETTER_U else _UNESCAPED.get(letter)
            if character is None:
                return self.bad_string(_BAD_UNICODE if letter == _LETTER_U else _BAD_ESCAPE, stop)
            output.add(character)
            place = self.place
            self.run.spend(self.token_steps)

    def bad_string(self, kind: int, place: int) -> int:
        self.start = place
        return kind

    def character(self, place: int) -> bytes | None:
        """Decode a `\\uXXXX` escape or a surrogate pair to UTF-8. Return None if it is invalid."""
        self.run.surcharge(3)
        found = _UNICODE.match(self.text, place)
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

    def refuse(self, expected: bytes, kind: int) -> LuaError:
        return error(b"Expected %b but found %b at character %d" % (expected, _NAMES[kind], self.start + 1))

    def value(self, kind: int) -> Value:
        """Parse the value that starts with the last token."""
        self.run.allocate(ELEMENT_BYTES)
        if _STRING <= kind <= _NULL:
            return self.found
        if kind not in (_OBJECT_BEGIN, _ARRAY_BEGIN):
            raise self.refuse(b"value", kind)
        self.level += 1
        if self.level > self.settings.decode_depth:
            raise error(
                b"Found too many nested data structures (%d) at character %d" % (self.level, self.place)
            )
        self.run.enter()
        self.run.spend(8)
        self.run.allocate_table(0)
        table: Value = _TABLE()
        if kind == _OBJECT_BEGIN:
            self.fields(table)
        else:
            self.elements(table)
        self.run.depth -= 1
        self.level -= 1
        return table

    def fields(self, table: dict[Value, Value]) -> None:
        kind = self.next()
        if kind == _OBJECT_END:
            return
        while True:
            if kind != _STRING:
                raise self.refuse(b"object key string", kind)
            key = self.found
            if (kind := self.next()) != _COLON:
                raise self.refuse(b"colon", kind)
            table[key] = self.value(self.next())
            if (kind := self.next()) == _OBJECT_END:
                return
            if kind != _COMMA:
                raise self.refuse(b"comma or object end", kind)
            kind = self.next()

    def elements(self, table: dict[Value, Value]) -> None:
        kind = self.next()
        if kind == _ARRAY_END:
            return
        while True:
            table[number_at(len(table) + 1)] = self.value(kind)
            if (kind := self.next()) == _ARRAY_END:
                return
            if kind != _COMMA:
                raise self.refuse(b"comma or array end", kind)
            kind = self.next()
