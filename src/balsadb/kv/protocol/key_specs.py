"""Where the keys of a command stand among its words, and how it uses them: the key specifications of Redis 7.

`parse` reads them in short, one after the other between semicolons:

    1:RW access          the first word behind the name
    1..-1:RO access      all words from there to the end; 1..-1/2 every second one
    2#:RO access         word 2 is a number, and that many keys follow it
    STORE@6:OW update    the word behind STORE, which is looked for from word 6 on
    STREAMS@1/2:RO       half of the words behind STREAMS
    ?:RO access          anywhere: what the keys are follows from data
    ?STORE:OW update     the word behind the last STORE of a SORT, which COMMAND INFO does not say
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from balsadb.kv.protocol.limits import NAME_BYTES_MAX
from balsadb.kv.protocol.numbers import integer


@dataclass(eq=False, frozen=True)
class KeySpec:
    """One group of keys that are used in the same way."""

    access: tuple[bytes, ...]
    """In Redis' words, such as RO, access."""
    first: int = 0
    """Position of the first key, or of the number of keys; 0 where that is not known."""
    last: int = 0
    """Position of the last one counted from the first; a negative one counts from the end of all words."""
    step: int = 1
    counted: bool = False
    """True when there is a number at `first`, and that many keys follow it."""
    keyword: bytes = b""
    """The key stands behind this word, which is looked for from `first` on."""
    halved: bool = False
    """True when keys are the first half of all words behind the keyword."""
    notes: bytes = b""

    def places(self, argv: Sequence[bytes]) -> Iterable[int]:
        """Return the positions of the keys among the words of a command."""
        if self.keyword and not self.first:
            return _sort_target(argv)
        if self.keyword:
            for at in range(self.first, len(argv) - 1):
                if argv[at][: len(self.keyword) + 1].upper() == self.keyword:
                    return range(at + 1, at + 1 + (len(argv) - at - 1) // 2) if self.halved else (at + 1,)
            return ()
        if self.counted:
            count = integer(argv[self.first]) if self.first < len(argv) else None
            return range(self.first + 1, min(len(argv), self.first + 1 + max(0, count or 0)))
        if not self.first:
            return ()
        last = self.first + self.last if self.last >= 0 else len(argv) + self.last
        return range(self.first, last + 1, self.step)


_SORT_WORDS: Final = {b"LIMIT": 2, b"BY": 1, b"GET": 1, b"STORE": 1}
"""Options of SORT, with the number of words that belong to each."""


def _sort_target(argv: Sequence[bytes]) -> tuple[int, ...]:
    """Return the position of the key to which SORT stores."""
    found: tuple[int, ...] = ()
    at = 2
    while at < len(argv):
        word = argv[at][:NAME_BYTES_MAX].upper()
        if word == b"STORE" and at + 1 < len(argv):
            found = (at + 1,)
        at += 1 + _SORT_WORDS.get(word, 0)
    return found


def parse_specs(text: bytes, notes: bytes = b"") -> tuple[KeySpec, ...]:
    """Return the specifications that a text stands for; `notes` are on the first one."""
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
        elif place.endswith(b"#"):
            specs.append(KeySpec(words, int(place[:-1]), counted=True, notes=remark))
        else:
            first, _, rest = place.partition(b"..")
            last, _, step = rest.partition(b"/")
            specs.append(KeySpec(words, int(first), int(last or b"0"), int(step or b"1"), notes=remark))
    return tuple(specs)


def key_places(specs: Iterable[KeySpec], argv: Sequence[bytes]) -> list[int]:
    """Return where all keys of a command stand that its words name."""
    return [place for spec in specs for place in spec.places(argv) if place < len(argv)]
