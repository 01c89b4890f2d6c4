"""Classes of keyspace events, by the letters that Redis gives them."""

from __future__ import annotations

from typing import Final

KEYSPACE: Final = 1 << 0
"""Events are told on the channels of keys."""
KEYEVENT: Final = 1 << 1
"""Events are told on the channels of events."""
GENERIC: Final = 1 << 2
STRING: Final = 1 << 3
LIST: Final = 1 << 4
SET: Final = 1 << 5
HASH: Final = 1 << 6
SORTED_SET: Final = 1 << 7
EXPIRED: Final = 1 << 8
EVICTED: Final = 1 << 9
"""Never happens here."""
STREAM: Final = 1 << 10
FOLLOWED: Final = 1 << 11
"""No event: nodes keep what happens to keys for clients that follow changes (`kv.state.change_feed`). Redis
has the
letter for events of modules."""
NEW: Final = 1 << 12
MISS: Final = 1 << 13
"""A read has not found a key. The node that answers tells it, to its own subscribers."""

_IN_ALL: Final = {
    b"g": GENERIC,
    b"$": STRING,
    b"l": LIST,
    b"s": SET,
    b"h": HASH,
    b"z": SORTED_SET,
    b"x": EXPIRED,
    b"e": EVICTED,
    b"t": STREAM,
    b"d": FOLLOWED,
}
_ALL: Final = 0b1111_1111_1100
"""All of these."""
_OTHERS: Final = {b"n": NEW, b"K": KEYSPACE, b"E": KEYEVENT, b"m": MISS}
_LETTERS: Final = {**_IN_ALL, **_OTHERS, b"A": _ALL}


def parse_classes(letters: bytes) -> int | None:
    """Return the classes that letters stand for, or None when one means nothing."""
    classes = 0
    for at in range(len(letters)):
        found = _LETTERS.get(letters[at : at + 1])
        if found is None:
            return None
        classes |= found
    return classes


def show_classes(classes: int) -> bytes:
    """Return the letters of classes as CONFIG GET of Redis shows them."""
    if classes & _ALL == _ALL:
        shown = b"A"
    else:
        shown = b"".join([letter for letter, found in _IN_ALL.items() if classes & found])
        shown += b"n" if classes & NEW else b""
    return shown + b"".join([letter for letter in (b"K", b"E", b"m") if classes & _OTHERS[letter]])
