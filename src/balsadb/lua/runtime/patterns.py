"""Lua's pattern matching.

A pattern compiles to a chain of closures. Each takes the match state and a position, matches its own pattern
item, and calls the next one for the rest; the last returns the end of the match. Backtracking order and
errors are Lua's: a malformed item raises only when a match reaches it.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Final, TypeAlias

from balsadb.lua.runtime.limits import SHORT_BYTES_MAX
from balsadb.lua.runtime.run import Run

CAPTURES_MAX: Final = 32
"""Maximum number of captures in a pattern, as in Lua."""
CHOICES_MAX: Final = 200
"""Maximum number of pattern items other than single characters and captures."""
_READ_STEPS: Final = 100
_BYTE_STEPS: Final = 20
"""Compiling a pattern costs _READ_STEPS, plus _BYTE_STEPS for each of its bytes."""
_WINDOW: Final = 256
_OPEN: Final = -1
_POSITION: Final = -2


class PatternError(Exception):
    """A malformed pattern."""

    def __init__(self, text: bytes) -> None:
        self.text = text


class Match:
    """The state of one match attempt: the subject string and the bounds of the captures."""

    def __init__(self, run: Run, text: bytes, size: int) -> None:
        self.run = run
        self.text = text
        self.starts = [0] * size
        self.ends = [_OPEN] * size

    def capture(self, number: int, start: int, end: int) -> bytes | float:
        """Return a capture. If the pattern has none, the whole match counts as the first."""
        if number >= len(self.starts):
            if number:
                raise PatternError(b"invalid capture index")
            return self.text[start:end]
        if self.ends[number] == _OPEN:
            raise PatternError(b"unfinished capture")
        if self.ends[number] == _POSITION:
            return float(self.starts[number] + 1)
        return self.text[self.starts[number] : self.ends[number]]

    def captures(self, start: int, end: int, whole: bool = True) -> tuple[bytes | float, ...]:
        """Return all captures. If the pattern has none and `whole` is set, return the whole match."""
        size = len(self.starts) or int(whole)
        return tuple(self.capture(number, start, end) for number in range(size))


Step: TypeAlias = Callable[[Match, int], int | None]


class Pattern:
    """A compiled pattern, without its `^` anchor."""

    def __init__(self, source: bytes) -> None:
        self._source = source.partition(b"\0")[0] + b"\0"
        self._steps: list[Callable[[Step], Step] | bytes] = []
        """The pattern items. An item that is a bytes object matches any one of its bytes."""
        self.captures = 0
        self._open: list[int] = []
        self._choices = 0
        self._read()
        step: Step = lambda match, at: at  # noqa: E731
        for make in reversed(self._joined()):
            step = make(step)
        self._match = step

    def match(self, run: Run, text: bytes, start: int) -> tuple[int, Match] | None:
        """Match at `start`. Return the end position and the captures; None if there is no match."""
        match = Match(run, text, self.captures)
        end = self._match(match, start)
        return None if end is None else (end, match)

    # ----------------------------------------------------------------------- parsing

    def _joined(self) -> list[Callable[[Step], Step]]:
        """Return the items, with each run of single characters merged into one to save Python calls."""
        found: list[Callable[[Step], Step]] = []
        row: list[bytes] = []
        for piece in self._steps:
            if isinstance(piece, bytes):
                row.append(piece)
                continue
            if row:
                found.append(_row(row))
                row = []
            found.append(piece)
        if row:
            found.append(_row(row))
        return found

    def _read(self) -> None:
        """Parse the pattern into items, up to its end or its first error."""
        source, at = self._source, 0
        try:
            while source[at]:
                at = self._piece(at)
        except PatternError as error:
            text = error.text
            self._steps.append(lambda _: lambda match, at: _fail(text))

    def _piece(self, at: int) -> int:
        """Parse the pattern item at `at`, and return the position of the next one."""
        source = self._source
        match source[at : at + 1], source[at + 1 : at + 2]:
            case b"(", after:
                return self._open_capture(at + 1, after == b")")
            case b")", _:
                if not self._open:
                    raise PatternError(b"invalid pattern capture")
                self._steps.append(_close_capture(self._open.pop()))
                return at + 1
            case b"$", b"\0":
                self._steps.append(_end)
                return at + 1
            case b"%", b"b":
                if len(source) < at + 5:
                    raise PatternError(b"unbalanced pattern")
                self._count()
                self._steps.append(_balance(source[at + 2], source[at + 3]))
                return at + 4
            case b"%", b"f":
                if source[at + 2 : at + 3] != b"[":
                    raise PatternError(b"missing '[' after '%f' in pattern")
                end = self._class_end(at + 2)
                self._count()
                self._steps.append(_frontier(self._members(at + 2, end)))
                return end
            case b"%", digit if digit.isdigit():
                number = int(digit) - 1
                if not 0 <= number < self.captures or number in self._open:
                    raise PatternError(b"invalid capture index")
                self._count()
                self._steps.append(_repetition(number))
                return at + 2
        end = self._class_end(at)
        members, sign = self._members(at, end), source[end : end + 1]
        if sign not in (b"*", b"+", b"-", b"?"):
            self._steps.append(members)
            return end
        self._count()
        self._steps.append(_REPETITIONS[sign](members))
        return end + 1

    def _count(self) -> None:
        """Count an item towards CHOICES_MAX: each one adds a Python stack frame to a match."""
        self._choices += 1
        if self._choices > CHOICES_MAX:
            raise PatternError(b"pattern has more than %d repetitions" % CHOICES_MAX)

    def _open_capture(self, at: int, is_position: bool) -> int:
        if self.captures >= CAPTURES_MAX:
            raise PatternError(b"too many captures")
        self._steps.append(_start_capture(self.captures, _POSITION if is_position else _OPEN))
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


def _fail(text: bytes) -> int | None:
    raise PatternError(text)


# ------------------------------------------------------------------------- pattern items


def _row(row: list[bytes]) -> Callable[[Step], Step]:
    """Return the item that matches consecutive characters, one from each set in `row`."""
    size, is_text, text_steps = len(row), all(len(members) == 1 for members in row), len(row) >> 10
    wanted = b"".join(row) if is_text else b""

    def make(after: Step) -> Step:
        def text(match: Match, at: int) -> int | None:
            if text_steps:
                match.run.spend(text_steps)
            return after(match, at + size) if match.text.startswith(wanted, at) else None

        def classes(match: Match, at: int) -> int | None:
            text = match.text
            if at + size > len(text):
                return None
            for passed, members in enumerate(row):
                if text[at + passed] not in members:
                    match.run.spend(passed // 3)
                    return None
            match.run.spend(size // 3)
            return after(match, at + size)

        return text if is_text else classes

    return make


def _reach(match: Match, at: int, members: bytes) -> int:
    """Return the end of the run of bytes from `members` that starts at `at`."""
    text = match.text
    start = at
    if members is _ALL:
        at = len(text)
    while at < len(text):
        window = text[at : at + _WINDOW]
        same = len(window) - len(window.lstrip(members))
        at += same
        if same < len(window):
            break
    match.run.spend(8 + 3 * (at - start))
    return at


def _longest(least: int, most: int | None = None) -> Callable[[bytes], Callable[[Step], Step]]:
    """Return a greedy repetition, which matches as much as possible and then backtracks."""

    def piece(members: bytes) -> Callable[[Step], Step]:
        def make(after: Step) -> Step:
            def step(match: Match, at: int) -> int | None:
                if most is None:
                    reach = _reach(match, at, members)
                else:
                    match.run.spend(5)
                    reach = at + (at < len(match.text) and match.text[at] in members)
                for place in range(reach, at + least - 1, -1):
                    end = after(match, place)
                    if end is not None:
                        return end
                return None

            return step

        return make

    return piece


def _shortest(members: bytes) -> Callable[[Step], Step]:
    def make(after: Step) -> Step:
        def step(match: Match, at: int) -> int | None:
            text = match.text
            while True:
                match.run.spend(5)
                end = after(match, at)
                if end is not None:
                    return end
                if at >= len(text) or text[at] not in members:
                    return None
                at += 1

        return step

    return make


_REPETITIONS: Final = {b"*": _longest(0), b"+": _longest(1), b"?": _longest(0, 1), b"-": _shortest}


def _start_capture(number: int, kind: int) -> Callable[[Step], Step]:
    def make(after: Step) -> Step:
        def step(match: Match, at: int) -> int | None:
            match.starts[number] = at
            match.ends[number] = kind
            return after(match, at)

        return step

    return make


def _close_capture(number: int) -> Callable[[Step], Step]:
    def make(after: Step) -> Step:
        def step(match: Match, at: int) -> int | None:
            match.ends[number] = at
            return after(match, at)

        return step

    return make


def _end(after: Step) -> Step:
    return lambda match, at: after(match, at) if at == len(match.text) else None


def _balance(opening: int, closing: int) -> Callable[[Step], Step]:
    def make(after: Step) -> Step:
        def step(match: Match, at: int) -> int | None:
            text = match.text
            if at >= len(text) or text[at] != opening:
                return None
            depth = 1
            for place in range(at + 1, len(text)):
                sign = text[place]
                if sign == closing:
                    depth -= 1
                    if not depth:
                        match.run.spend(place - at)
                        return after(match, place + 1)
                elif sign == opening:
                    depth += 1
            match.run.spend(len(text) - at)
            return None

        return step

    return make


def _frontier(members: bytes) -> Callable[[Step], Step]:
    def make(after: Step) -> Step:
        def step(match: Match, at: int) -> int | None:
            text = match.text
            before = text[at - 1] if at else 0
            behind = text[at] if at < len(text) else 0
            return after(match, at) if before not in members and behind in members else None

        return step

    return make


def _repetition(number: int) -> Callable[[Step], Step]:
    def make(after: Step) -> Step:
        def step(match: Match, at: int) -> int | None:
            again = match.text[match.starts[number] : match.ends[number]]
            match.run.spend_bytes(len(again))
            return after(match, at + len(again)) if match.text.startswith(again, at) else None

        return step

    return make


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
