"""Redis 7 key specifications: which arguments of a command are keys, and how they are accessed.

`parse_specs` reads a compact notation, with semicolons between specifications:

    1:RW access          the first argument after the command name
    1..-1:RO access      all arguments from there to the end; 1..-1/2 every second one
    2#:RO access         argument 2 is a number, and that many keys follow it; with 2#/2, each has a value
    STORE@6:OW update    the argument after STORE, which is searched for from argument 6 on
    STREAMS@1/2:RO       the first half of the arguments after STREAMS
    ?:RO access          unknown: the keys depend on the data
    ?STORE:OW update     the argument after SORT's last STORE; COMMAND INFO reports it as unknown
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from balsadb.protocol.limits import NAME_BYTES_MAX
from balsadb.protocol.numbers import integer


@dataclass(eq=False, frozen=True)
class KeySpec:
    """One group of keys that are used in the same way."""

    access: tuple[bytes, ...]
    """Redis' key flags, such as `RO` and `access`."""
    first: int = 0
    """Argument index of the first key, or of `numkeys` if `counted`; 0 if the index is not known."""
    last: int = 0
    """Argument index of the last key, relative to the first key. A negative value counts from the end of the
    arguments."""
    step: int = 1
    counted: bool = False
    """True if the argument at index `first` is `numkeys`, and that many keys follow it."""
    keyword: bytes = b""
    """If set, the key follows this keyword, which is searched for from `first` on."""
    halved: bool = False
    """True if the keys are the first half of the arguments after the keyword."""
    notes: bytes = b""

    def places(self, argv: Sequence[bytes]) -> Iterable[int]:
        """Return the positions of the keys in a command's arguments."""
        if self.keyword and not self.first:
            return _sort_target(argv)
        if self.keyword:
            for at in range(self.first, len(argv) - 1):
                if argv[at][: len(self.keyword) + 1].upper() == self.keyword:
                    return range(at + 1, at + 1 + (len(argv) - at - 1) // 2) if self.halved else (at + 1,)
            return ()
        if self.counted:
            count = integer(argv[self.first]) if self.first < len(argv) else None
            end = self.first + 1 + self.step * max(0, count or 0)
            return range(self.first + 1, min(len(argv), end), self.step)
        if not self.first:
            return ()
        last = self.first + self.last if self.last >= 0 else len(argv) + self.last
        return range(self.first, last + 1, self.step)


_SORT_WORDS: Final = {b"LIMIT": 2, b"BY": 1, b"GET": 1, b"STORE": 1}
"""The options of SORT, each with its number of arguments."""


def _sort_target(argv: Sequence[bytes]) -> tuple[int, ...]:
    """Return the argument index of SORT's STORE destination, as a tuple that is empty without STORE."""
    found: tuple[int, ...] = ()
    at = 2
    while at < len(argv):
        word = argv[at][:NAME_BYTES_MAX].upper()
        if word == b"STORE" and at + 1 < len(argv):
            found = (at + 1,)
        at += 1 + _SORT_WORDS.get(word, 0)
    return found


def parse_specs(text: bytes, notes: bytes = b"") -> tuple[KeySpec, ...]:
    """Parse key specifications in the notation of this module's docstring.

    `notes` becomes the `notes` field of the first specification.
    """
    specs: list[KeySpec] = []
    for part in text.split(b";") if text else ():
        place, _, access = part.strip().partition(b":")
        words = tuple(access.split())
        remark = notes if not specs else b""
        if place[:1] == b"?":
            specs.append(KeySpec(words, keyword=place[1:], notes=remark))
        elif b"@" in place:
            keyword, _, start = place.partition(b"@")
            start, _, half = start.partition(b"/")
            end = -1 if half else 0
            specs.append(KeySpec(words, int(start), end, keyword=keyword, halved=bool(half), notes=remark))
        elif b"#" in place:
            first, _, step = place.partition(b"#")
            specs.append(KeySpec(words, int(first), 0, int(step[1:] or b"1"), counted=True, notes=remark))
        else:
            first, _, rest = place.partition(b"..")
            last, _, step = rest.partition(b"/")
            specs.append(KeySpec(words, int(first), int(last or b"0"), int(step or b"1"), notes=remark))
    return tuple(specs)


def key_places(specs: Iterable[KeySpec], argv: Sequence[bytes]) -> list[int]:
    """Return the positions of all keys that a command's arguments name."""
    return [place for spec in specs for place in spec.places(argv) if place < len(argv)]
