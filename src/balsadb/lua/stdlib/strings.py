"""The `string` library, except for `string.format`."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from balsadb.lua.runtime.failure import bad_argument, error
from balsadb.lua.runtime.holders import building, holding
from balsadb.lua.runtime.limits import BYTES_A_STEP, FUNCTION_BYTES
from balsadb.lua.runtime.numbers import to_string
from balsadb.lua.runtime.operations import call, first, index, is_true
from balsadb.lua.runtime.patterns import Match, PatternError, compiled
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import ABSENT, TABLES, TYPE_NAMES, Value
from balsadb.lua.stdlib import arguments
from balsadb.lua.stdlib.formats import format_

_SPECIAL: Final = b"^$*+?.([%-"
"""A pattern without any of these characters is a literal string."""
_SLICE_STEPS: Final = 4
"""Steps charged for handling the start and end arguments of `string.byte` and `string.sub`."""


def _place(position: int, length: int) -> int:
    """Convert a negative string position, which counts from the end, to one that counts from the start."""
    return max(position + length + 1 if position < 0 else position, 0)


def byte(run: Run, value: Value = ABSENT, first: Value = ABSENT, last: Value = ABSENT, *_: Value) -> Value:
    text = arguments.string(1, value)
    start = _place(arguments.long(2, first, 1), len(text))
    end = min(_place(arguments.long(3, last, start), len(text)), len(text))
    found = text[max(start, 1) - 1 : end]
    if len(found) >= 8_000 - 3:
        raise error(b"stack overflow (string slice too long)")
    run.spend(len(found))
    run.surcharge(_SLICE_STEPS)
    return tuple(map(float, found))


def char(run: Run, *codes: Value) -> Value:
    numbers = []
    for position, value in enumerate(codes, start=1):
        code = arguments.integer(position, value)
        if not 0 <= code <= 255:
            raise bad_argument(position, b"invalid value")
        numbers.append(code)
    return bytes(numbers)


def dump(run: Run, function: Value = ABSENT, *_: Value) -> Value:
    raise error(b"unable to dump given function")


def len_(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    return float(len(arguments.string(1, value)))


def lower(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    text = arguments.string(1, value)
    run.spend_bytes(len(text))
    return text.lower()


def upper(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    text = arguments.string(1, value)
    run.spend_bytes(len(text))
    return text.upper()


def rep(run: Run, value: Value = ABSENT, times: Value = ABSENT, *_: Value) -> Value:
    text, count = arguments.string(1, value), arguments.integer(2, times)
    run.spend_string(len(text) * max(count, 0))
    return text * count


def reverse(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    text = arguments.string(1, value)
    run.spend_bytes(len(text))
    return text[::-1]


def sub(run: Run, value: Value = ABSENT, first: Value = ABSENT, last: Value = ABSENT, *_: Value) -> Value:
    text = arguments.string(1, value)
    length = len(text)
    start = _place(arguments.long(2, first), length)
    end = length if last is ABSENT or last is None else _place(arguments.long(3, last), length)
    found = text[max(start, 1) - 1 : end]
    run.spend_bytes(len(found))
    run.surcharge(_SLICE_STEPS)
    return found


# -------------------------------------------------------------------------------- patterns


def _search(run: Run, value: Value, source: Value, start: Value, plain: Value, finds: bool) -> Value:
    text, pattern = arguments.string(1, value), arguments.string(2, source)
    place = min(max(_place(arguments.long(3, start, 1), len(text)) - 1, 0), len(text))
    if finds and (is_true(plain) or not pattern.partition(b"\0")[0].strip(_PLAIN)):
        run.spend_scan(len(text) - place + len(pattern))
        at = text.find(pattern, place)
        return None if at < 0 else (float(at + 1), float(at + len(pattern)))
    bound = pattern.startswith(b"^")
    try:
        match = Match(run, text, compiled(run, pattern[bound:]))
        if not match.search(place, bound):
            return None
        if finds:
            return (float(match.start + 1), float(match.end), *match.captures(whole=False))
        return match.captures()
    except PatternError as failed:
        raise error(failed.text) from None


_PLAIN: Final = bytes(range(256)).translate(None, _SPECIAL)


def find(
    run: Run,
    value: Value = ABSENT,
    pattern: Value = ABSENT,
    start: Value = ABSENT,
    plain: Value = None,
    *_: Value,
) -> Value:
    return _search(run, value, pattern, start, plain, True)


def match(
    run: Run, value: Value = ABSENT, pattern: Value = ABSENT, start: Value = ABSENT, *_: Value
) -> Value:
    return _search(run, value, pattern, start, None, False)


def gmatch(run: Run, value: Value = ABSENT, source: Value = ABSENT, *_: Value) -> Value:
    match = Match(run, arguments.string(1, value), compiled(run, arguments.string(2, source)))
    run.allocate(2 * FUNCTION_BYTES)
    place = 0

    def next_match(run: Run, *_: Value) -> Value:
        nonlocal place
        match.run = run
        try:
            if not match.search(place, False):
                return ()
            place = match.end + (match.start == match.end)
            return match.captures()
        except PatternError as failed:
            raise error(failed.text) from None

    return next_match


@holding("parts")
def gsub(
    run: Run,
    value: Value = ABSENT,
    source: Value = ABSENT,
    replacement: Value = ABSENT,
    limit: Value = ABSENT,
    *_: Value,
) -> Value:
    text, pattern = arguments.string(1, value), arguments.string(2, source)
    most = arguments.integer(4, limit, len(text) + 1)
    if TYPE_NAMES[type(replacement)] not in (b"number", b"string", b"function", b"table"):
        raise bad_argument(3, b"string/function/table expected")
    replace = _replacer(run, replacement)
    bound = pattern.startswith(b"^")
    match = Match(run, text, compiled(run, pattern[bound:]))
    parts: list[bytes] = []
    place = copied = count = grown = 0
    try:
        while count < most and match.search(place, bound):
            count += 1
            start, end = match.start, match.end
            new = replace(match)
            parts += (text[copied:start], new)
            run.spend_bytes(start - copied + len(new) + 64)
            grown += len(new) - (end - start)
            copied, place = end, end + (start == end)
            if bound:
                break
    except PatternError as failed:
        raise error(failed.text) from None
    parts.append(text[copied:])
    run.spend_bytes(len(parts[-1]))
    run.check_string(len(text) + grown)
    return b"".join(parts), float(count)


def _replacer(run: Run, replacement: Value) -> Callable[[Match], bytes]:
    """Return a function that computes the replacement string for a `gsub` match."""
    plain = to_string(replacement)
    if plain is not None and b"%" not in plain:
        return lambda match: plain
    if plain is not None:
        return lambda match: _filled(run, plain, match)

    def replace(match: Match) -> bytes:
        if type(replacement) in TABLES:
            found = index(run, replacement, match.capture(0))
        else:
            found = first(call(run, replacement, *match.captures()))
        if not is_true(found):
            return match.text[match.start : match.end]
        text = to_string(found)
        if text is None:
            raise error(b"invalid replacement value (a %b)" % TYPE_NAMES[type(found)])
        return text

    return replace


_REFERENCE_STEPS: Final = 4
_REFERENCE: Final = re.compile(rb"%(.?)", re.DOTALL)


@building
def _filled(run: Run, template: bytes, match: Match) -> bytes:
    """Substitute captures for `%0` to `%9` in a replacement string."""
    start_bytes = run.allocated  # noqa: F841

    def fill(reference: re.Match[bytes]) -> bytes:
        sign = reference[1]
        if not sign.isdigit():
            match.run.spend(_REFERENCE_STEPS)
            return sign or b"\0"  # after a trailing `%`, Lua reads the terminating NUL
        found = match.text[match.start : match.end] if sign == b"0" else match.capture(int(sign) - 1)
        text = to_string(found) or b""
        # Charge for each substituted capture before the whole replacement string is allocated.
        match.run.spend(_REFERENCE_STEPS + len(text) // BYTES_A_STEP)
        match.run.allocate(len(text))
        return text

    return _REFERENCE.sub(fill, template)


SINGLE_FUNCTIONS: Final = {
    b"char": char,
    b"dump": dump,
    b"format": format_,
    b"gfind": gmatch,
    b"gmatch": gmatch,
    b"len": len_,
    b"lower": lower,
    b"rep": rep,
    b"reverse": reverse,
    b"sub": sub,
    b"upper": upper,
}
FUNCTIONS: Final = {**SINGLE_FUNCTIONS, b"byte": byte, b"find": find, b"gsub": gsub, b"match": match}
