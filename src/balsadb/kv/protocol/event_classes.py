"""Classes of keyspace notifications, and their letters in `notify-keyspace-events`."""

from __future__ import annotations

from typing import Final

KEYSPACE: Final = 1 << 0
"""Publish on the `__keyspace@<db>__:<key>` channels."""
KEYEVENT: Final = 1 << 1
"""Publish on the `__keyevent@<db>__:<event>` channels."""
GENERIC: Final = 1 << 2
STRING: Final = 1 << 3
LIST: Final = 1 << 4
SET: Final = 1 << 5
HASH: Final = 1 << 6
SORTED_SET: Final = 1 << 7
EXPIRED: Final = 1 << 8
EVICTED: Final = 1 << 9
STREAM: Final = 1 << 10
FOLLOWED: Final = 1 << 11
"""Enables the change feed (`kv.state.change_feed`). Its letter is `d`."""
MODULE: Final = FOLLOWED
"""The class of the JSON commands' events, which Redis publishes as those of a module."""
NEW: Final = 1 << 12
MISS: Final = 1 << 13
"""The `keymiss` event. Only the node that serves the read publishes it, to that node's subscribers."""
KNOWN_CLASSES: Final = (1 << 14) - 1
"""All of the bits above."""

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
"""The classes that the letter `A` selects."""
_OTHERS: Final = {b"n": NEW, b"K": KEYSPACE, b"E": KEYEVENT, b"m": MISS}
_LETTERS: Final = {**_IN_ALL, **_OTHERS, b"A": _ALL}


def parse_classes(letters: bytes) -> int | None:
    """Parse a string of class letters; return None if a letter is unknown."""
    classes = 0
    for at in range(len(letters)):
        found = _LETTERS.get(letters[at : at + 1])
        if found is None:
            return None
        classes |= found
    return classes


def show_classes(classes: int) -> bytes:
    """Return the letters for a bit set of event classes, as Redis' CONFIG GET shows them."""
    if classes & _ALL == _ALL:
        shown = b"A"
    else:
        shown = b"".join([letter for letter, found in _IN_ALL.items() if classes & found])
        shown += b"n" if classes & NEW else b""
    return shown + b"".join([letter for letter in (b"K", b"E", b"m") if classes & _OTHERS[letter]])
