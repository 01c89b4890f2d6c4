"""Lua's pattern matching.

A pattern compiles to a chain of items. Each matches its own part at a position, and calls the next one for
the rest; the last returns the end of the match. Backtracking order and errors are Lua's: a malformed item
raises only when a match reaches it. `re` is not used, because it can neither count steps nor be suspended.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from balsadb.lua.runtime.limits import SHORT_BYTES_MAX
from balsadb.lua.runtime.run import Run

CAPTURES_MAX: Final = 32
"""Maximum number of captures in a pattern, as in Lua."""
CHOICES_MAX: Final = 200
"""Maximum number of pattern items other than single characters and captures."""
_READ_STEPS: Final = 100
_BYTE_STEPS: Final = 20
"""Compiling a pattern costs _READ_STEPS, plus _BYTE_STEPS for each of its bytes."""
_ATTEMPT_STEPS: Final = 12
"""The cost of each position at which a search tries the pattern."""
_SPAN_STEPS: Final = 8
_SPAN_BYTE_STEPS: Final = 3
"""A greedy repetition costs _SPAN_STEPS, plus _SPAN_BYTE_STEPS for each byte that it takes."""
_WINDOW: Final = 256
_SCAN_BYTES_MAX: Final = 256 * _WINDOW
"""Maximum number of bytes scanned between two points at which the script can be suspended."""
_FAILED: Final = -1
_OPEN: Final = -1
_POSITION: Final = -2


class PatternError(Exception):
    """A malformed pattern."""

    def __init__(self, text: bytes) -> None:
        self.text = text


class Match:
    """The search for a pattern in a string, with the bounds of the latest match and of its captures."""

    def __init__(self, run: Run, text: bytes, pattern: Pattern) -> None:
        self.run = run
        self.text = text
        self.start = 0
        self.end = 0
        self.starts = [0] * pattern.captures
        self.ends = [_OPEN] * pattern.captures
        self._pattern = pattern

    def search(self, at: int, anchored: bool) -> bool:
        """Find the first match from `at` on, or if `anchored` only at `at`. Tell whether there is one."""
        pattern, text = self._pattern, self.text
        while at <= len(text):
            steps = _ATTEMPT_STEPS
            if not anchored and at < len(text) and pattern.is_skipped[text[at]]:
                # Skip the bytes that can't start a match, but charge the Lua steps of a failed try for each.
                reach = _scan(text, at, pattern.skipped)
                steps += (reach - at) * pattern.skip_steps
                at = reach
            self.run.spend(steps)
            end = pattern.first.match(self, at)
            if end != _FAILED:
                self.start, self.end = at, end
                return True
            if anchored:
                break
            at += 1
        return False

    def capture(self, number: int) -> bytes | float:
        """Return a capture. If the pattern has none, the whole match counts as the first."""
        if number >= len(self.starts):
            if number:
                raise PatternError(b"invalid capture index")
            return self.text[self.start : self.end]
        if self.ends[number] == _OPEN:
            raise PatternError(b"unfinished capture")
        if self.ends[number] == _POSITION:
            return float(self.starts[number] + 1)
        return self.text[self.starts[number] : self.ends[number]]

    def captures(self, whole: bool = True) -> tuple[bytes | float, ...]:
        """Return all captures. If the pattern has none and `whole` is set, return the whole match."""
        if whole and not self.starts:
            return (self.text[self.start : self.end],)
        return tuple([self.capture(number) for number in range(len(self.starts))])


class Pattern:
    """A compiled pattern, without its `^` anchor."""

    def __init__(self, source: bytes) -> None:
        self._source = source.partition(b"\0")[0] + b"\0"
        self._items: list[_Item] = []
        self._row: list[bytes] = []
        """The single-character matchers parsed since the last item was added, each as its set of bytes."""
        self.captures = 0
        self._open: list[int] = []
        self._choices = 0
        self.first = _Item()
        self.skipped = b""
        """Bytes with which no match can start."""
        self.is_skipped = b""
        """`skipped` as a lookup table."""
        self.skip_steps = 0
        """Steps charged for each position that a search skips because its byte is in `skipped`."""
        self._read()
        self._link()

    # ----------------------------------------------------------------------- parsing

    def _add(self, item: _Item) -> None:
        """Append a pattern item, after merging the single-character items before it into one, for speed."""
        if self._row:
            is_text = all(len(members) == 1 for members in self._row)
            self._items.append(_Text(b"".join(self._row)) if is_text else _Classes(self._row))
            self._row = []
        self._items.append(item)

    def _link(self) -> None:
        """End the pattern, chain its items, and find the bytes that a search can skip."""
        self._add(_Item())
        items = self._items
        for place in range(1, len(items)):
            items[place - 1].after = items[place]
        self.first = items[0]
        starters, steps = self.first.starters()
        self.skipped, self.skip_steps = _without(starters), _ATTEMPT_STEPS + steps
        self.is_skipped = _table(self.skipped)

    def _read(self) -> None:
        """Parse the pattern into items, up to its end or its first error."""
        source, at = self._source, 0
        try:
            while source[at]:
                at = self._piece(at)
        except PatternError as error:
            self._add(_Malformed(error.text))

    def _piece(self, at: int) -> int:
        """Parse the pattern item at `at`, and return the position of the next one."""
        source = self._source
        match source[at : at + 1], source[at + 1 : at + 2]:
            case b"(", after:
                return self._open_capture(at + 1, after == b")")
            case b")", _:
                if not self._open:
                    raise PatternError(b"invalid pattern capture")
                self._add(_CaptureEnd(self._open.pop()))
                return at + 1
            case b"$", b"\0":
                self._add(_End())
                return at + 1
            case b"%", b"b":
                if len(source) < at + 5:
                    raise PatternError(b"unbalanced pattern")
                self._count()
                self._add(_Balanced(source[at + 2], source[at + 3]))
                return at + 4
            case b"%", b"f":
                if source[at + 2 : at + 3] != b"[":
                    raise PatternError(b"missing '[' after '%f' in pattern")
                end = self._class_end(at + 2)
                self._count()
                self._add(_Frontier(self._members(at + 2, end)))
                return end
            case b"%", digit if digit.isdigit():
                number = int(digit) - 1
                if not 0 <= number < self.captures or number in self._open:
                    raise PatternError(b"invalid capture index")
                self._count()
                self._add(_BackReference(number))
                return at + 2
        end = self._class_end(at)
        members, sign = self._members(at, end), source[end : end + 1]
        if sign not in (b"*", b"+", b"-", b"?"):
            self._row.append(members)
            return end
        self._count()
        self._add(_repetition(sign, members))
        return end + 1

    def _count(self) -> None:
        """Count a pattern item that adds a Python stack frame to a match; raise above CHOICES_MAX of them."""
        self._choices += 1
        if self._choices > CHOICES_MAX:
            raise PatternError(b"pattern has more than %d repetitions" % CHOICES_MAX)

    def _open_capture(self, at: int, is_position: bool) -> int:
        if self.captures >= CAPTURES_MAX:
            raise PatternError(b"too many captures")
        self._add(_CaptureStart(self.captures, _POSITION if is_position else _OPEN))
        if not is_position:
            self._open.append(self.captures)
        self.captures += 1
        return at + is_position

    def _class_end(self, at: int) -> int:
        """Return the position after the character or character class that starts at `at`."""
        source = self._source
        sign = source[at : at + 1]
        if sign == b"%":
            if not source[at + 1]:
                raise PatternError(b"malformed pattern (ends with '%')")
            return at + 2
        if sign != b"[":
            return at + 1
        at += 2 if source[at + 1 : at + 2] == b"^" else 1
        while True:
            if not source[at]:
                raise PatternError(b"malformed pattern (missing ']')")
            at += 2 if source[at : at + 1] == b"%" and source[at + 1] else 1
            if source[at : at + 1] == b"]":
                return at + 1

    def _members(self, at: int, end: int) -> bytes:
        """Return the set of bytes that a character or character class matches."""
        source = self._source
        sign = source[at : at + 1]
        if sign == b".":
            return _ALL
        if sign == b"%":
            return _class(source[at + 1])
        if sign != b"[":
            return sign
        negated = source[at + 1 : at + 2] == b"^"
        at, end = at + 1 + negated, end - 1
        found = bytearray()
        while at < end:
            if source[at : at + 1] == b"%":
                found += _class(source[at + 1])
                at += 2
            elif source[at + 1 : at + 2] == b"-" and at + 2 < end:
                found += _ALL[source[at] : source[at + 2] + 1]
                at += 3
            else:
                found.append(source[at])
                at += 1
        return _without(found) if negated else bytes(dict.fromkeys(found))


_ALL: Final = bytes(range(256))
_CLASSES: Final = {
    b"a": bytes(filter(lambda code: chr(code).isalpha(), range(128))),
    b"c": bytes([*range(32), 127]),
    b"d": b"0123456789",
    b"l": b"abcdefghijklmnopqrstuvwxyz",
    b"p": b"!\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~",
    b"s": b" \t\n\v\f\r",
    b"u": b"ABCDEFGHIJKLMNOPQRSTUVWXYZ",
    b"w": bytes(filter(lambda code: chr(code).isalnum(), range(128))),
    b"x": b"0123456789abcdefABCDEF",
    b"z": b"\0",
}


def _without(members: bytes | bytearray) -> bytes:
    return _ALL.translate(None, bytes(members))


def _class(letter: int) -> bytes:
    """Return the bytes that `%` followed by `letter` matches, as in `%d`, its complement `%D`, or `%.`."""
    sign = bytes([letter])
    members = _CLASSES.get(sign.lower())
    if members is None:
        return sign
    return members if sign.islower() else _without(members)


def _table(members: bytes) -> bytes:
    """Return a 256-byte lookup table with 1 for each byte value in `members`, and 0 for the others."""
    others = _without(members)
    return bytes.maketrans(members + others, b"\1" * len(members) + bytes(len(others)))


def _scan(text: bytes, at: int, members: bytes) -> int:
    """Return the end of the run of `members` that starts at `at`, but scan at most _SCAN_BYTES_MAX."""
    end = min(len(text), at + _SCAN_BYTES_MAX)
    while at < end:
        window = text[at : at + _WINDOW]
        rest = len(window.lstrip(members))
        at += len(window) - rest
        if rest:
            break
    return at


# ------------------------------------------------------------------------- pattern items


class _Item:
    """A part of a pattern. This base class is the pattern's end, which always matches."""

    after: _Item
    """The rest of the pattern."""

    def match(self, match: Match, at: int) -> int:
        """Match this item and the rest at a position; return the end of the match, or `_FAILED`."""
        return at

    def starters(self) -> tuple[bytes, int]:
        """Return the bytes that can start a match of this item, and the Lua steps for rejecting any other."""
        return _ALL, 0


class _Malformed(_Item):
    def __init__(self, text: bytes) -> None:
        self._text = text

    def match(self, match: Match, at: int) -> int:
        raise PatternError(self._text)


class _Text(_Item):
    """Literal characters."""

    def __init__(self, text: bytes) -> None:
        self._text = text
        self._steps = len(text) >> 10

    def match(self, match: Match, at: int) -> int:
        if self._steps:
            match.run.spend(self._steps)
        if not match.text.startswith(self._text, at):
            return _FAILED
        return self.after.match(match, at + len(self._text))

    def starters(self) -> tuple[bytes, int]:
        return self._text[:1], self._steps


class _Classes(_Item):
    """A sequence of character classes, such as `%d%a`, each of which matches one character."""

    def __init__(self, row: list[bytes]) -> None:
        self._row = row

    def match(self, match: Match, at: int) -> int:
        text, size = match.text, len(self._row)
        if at + size > len(text):
            return _FAILED
        for passed, members in enumerate(self._row):
            if text[at + passed] not in members:
                match.run.spend(passed // 3)
                return _FAILED
        match.run.spend(size // 3)
        return self.after.match(match, at + size)

    def starters(self) -> tuple[bytes, int]:
        return self._row[0], 0


class _Greedy(_Item):
    """`*` or `+`, which take as much as possible and then backtrack."""

    def __init__(self, members: bytes, least: int) -> None:
        self._members = members
        self._least = least

    def match(self, match: Match, at: int) -> int:
        text, members = match.text, self._members
        reach, steps = at, _SPAN_STEPS
        while True:
            start = reach
            reach = len(text) if members is _ALL else _scan(text, start, members)
            match.run.spend(steps + _SPAN_BYTE_STEPS * (reach - start))
            steps = 0
            if reach - start < _SCAN_BYTES_MAX:
                break
        while reach >= at + self._least:
            end = self.after.match(match, reach)
            if end != _FAILED:
                return end
            reach -= 1
            if reach > at and (reach - at) % _SCAN_BYTES_MAX == 0:
                # Backtracking can take long, and charges no steps here because they were charged in advance.
                # So explicitly let the node suspend the script.
                match.run.pause()
        return _FAILED

    def starters(self) -> tuple[bytes, int]:
        return self._members if self._least else _ALL, _SPAN_STEPS


class _Optional(_Item):
    """The quantifier `?`, which matches a character class once or not at all."""

    def __init__(self, members: bytes) -> None:
        self._members = members

    def match(self, match: Match, at: int) -> int:
        match.run.spend(5)
        if at < len(match.text) and match.text[at] in self._members:
            end = self.after.match(match, at + 1)
            if end != _FAILED:
                return end
        return self.after.match(match, at)


class _Lazy(_Item):
    """`-`, which takes as little as possible."""

    def __init__(self, members: bytes) -> None:
        self._members = members

    def match(self, match: Match, at: int) -> int:
        text = match.text
        while True:
            match.run.spend(5)
            end = self.after.match(match, at)
            if end != _FAILED or at >= len(text) or text[at] not in self._members:
                return end
            at += 1


def _repetition(sign: bytes, members: bytes) -> _Item:
    if sign == b"?":
        return _Optional(members)
    return _Lazy(members) if sign == b"-" else _Greedy(members, int(sign == b"+"))


class _CaptureStart(_Item):
    def __init__(self, number: int, kind: int) -> None:
        self._number = number
        self._kind = kind

    def match(self, match: Match, at: int) -> int:
        match.starts[self._number] = at
        match.ends[self._number] = self._kind
        return self.after.match(match, at)

    def starters(self) -> tuple[bytes, int]:
        return self.after.starters()


class _CaptureEnd(_Item):
    def __init__(self, number: int) -> None:
        self._number = number

    def match(self, match: Match, at: int) -> int:
        match.ends[self._number] = at
        return self.after.match(match, at)


class _End(_Item):
    """The anchor `$`, which matches at the end of the string."""

    def match(self, match: Match, at: int) -> int:
        return self.after.match(match, at) if at == len(match.text) else _FAILED


class _Balanced(_Item):
    """The pattern item `%bxy`, which matches from an `x` to the `y` that balances it."""

    def __init__(self, opening: int, closing: int) -> None:
        self._opening = opening
        self._closing = closing

    def match(self, match: Match, at: int) -> int:
        text = match.text
        if at >= len(text) or text[at] != self._opening:
            return _FAILED
        depth, charged = 1, at
        for place in range(at + 1, len(text)):
            sign = text[place]
            if sign == self._closing:
                depth -= 1
                if not depth:
                    match.run.spend(place - charged)
                    return self.after.match(match, place + 1)
            elif sign == self._opening:
                depth += 1
            if place - charged == _SCAN_BYTES_MAX:
                match.run.spend(_SCAN_BYTES_MAX)
                charged = place
        match.run.spend(len(text) - charged)
        return _FAILED


class _Frontier(_Item):
    """The frontier pattern `%f[set]`, which matches between a byte outside the set and one in it."""

    def __init__(self, members: bytes) -> None:
        self._members = members

    def match(self, match: Match, at: int) -> int:
        text = match.text
        before = text[at - 1] if at else 0
        behind = text[at] if at < len(text) else 0
        if before in self._members or behind not in self._members:
            return _FAILED
        return self.after.match(match, at)


class _BackReference(_Item):
    """A back-reference, `%1` to `%9`, which matches the text of an earlier capture."""

    def __init__(self, number: int) -> None:
        self._number = number

    def match(self, match: Match, at: int) -> int:
        again = match.text[match.starts[self._number] : match.ends[self._number]]
        match.run.spend_scan(len(again))
        return self.after.match(match, at + len(again)) if match.text.startswith(again, at) else _FAILED


_CACHED_BYTES_MAX: Final = 256
"""Patterns longer than this are not cached, but compiled again on every use."""


@lru_cache(512)
def _read(source: bytes) -> Pattern:
    return Pattern(source)


def compiled(run: Run, source: bytes) -> Pattern:
    """Return a compiled pattern, charging steps: once per run if the pattern is short, else on every use."""
    if source not in run.notes.patterns:
        run.spend(_READ_STEPS + _BYTE_STEPS * len(source))
        if len(source) <= SHORT_BYTES_MAX:
            run.notes.patterns.add(source)
    return _read(source) if len(source) <= _CACHED_BYTES_MAX else Pattern(source)
