"""Under which names records stand: keys of sixteen databases and pages of collections in one ordered store.

    K                      a key of the first generation; FF 00 K where K begins with FF
    FF 01 g k K            a key of generation g
    FF 01 g p b n          page n of the collection that was born as number b, in generation g
    FF 01 g p b n +        its patch, on disk alone (`kv.store.patches`)

A *generation* is the content of a database from one FLUSHDB to the next. Each of the databases has one, and
SWAPDB exchanges two. So all keys of a database go at once, in constant time, however many there are: their
database gets another generation, and what has the old one's names is deleted from the disk as a range.

Database 0 begins with generation 0. Its keys are therefore named as they always were.
"""

from __future__ import annotations

import struct
from typing import Final, TypeAlias

FIRST_OTHER: Final = b"\xff"
"""Names from here on are not simply keys."""
_QUOTED: Final = b"\xff\x00"
NAMED: Final = b"\xff\x01"
"""Begins all names but those of generation 0's keys, and sorts behind those."""

_FOLLOWED: Final = b"\xff\x02"

_GENERATION: Final = struct.Struct(">Q")
_NUMBER: Final = struct.Struct(">Q")
_PAGE_NAME: Final = struct.Struct(">2sQcQQ")
_KEY: Final = b"k"
_PAGE: Final = b"p"
_PATCH: Final = b"+"
_PAGE_NAME_BYTES: Final = _PAGE_NAME.size
_KIND_AT: Final = len(NAMED) + _GENERATION.size

Range: TypeAlias = tuple[bytes, bytes]
"""Names from the first one up to the second, without it."""


def key_prefix(generation: int) -> bytes:
    """Return what stands before a key of a generation but the first."""
    return NAMED + _GENERATION.pack(generation) + _KEY


def _page_prefix(generation: int, birth: int) -> bytes:
    return NAMED + _GENERATION.pack(generation) + _PAGE + _NUMBER.pack(birth)


def page_name(generation: int, birth: int, number: int) -> bytes:
    """Return the name of a page."""
    return _PAGE_NAME.pack(NAMED, generation, _PAGE, birth, number)


def is_page(name: bytes) -> bool:
    """Tell whether a name is that of a page."""
    return len(name) == _PAGE_NAME_BYTES and name[_KIND_AT] == _PAGE[0] and name.startswith(NAMED)


def patch_name(page: bytes) -> bytes:
    """Return the name of a page's patch, which sorts right behind its own."""
    return page + _PATCH


def is_patch(name: bytes) -> bool:
    """Tell whether a name is that of a patch."""
    return len(name) == _PAGE_NAME_BYTES + 1 and is_page(name[:-1])


def followed(generation: int, prefix: bytes) -> bytes:
    """Return what stands for all keys with a prefix among the names that clients wait for."""
    return _FOLLOWED + _GENERATION.pack(generation) + prefix


def is_followed(name: bytes) -> bool:
    """Tell whether a name stands for many keys; no record has it."""
    return name.startswith(_FOLLOWED)


def end_of(prefix: bytes) -> bytes:
    """Return what sorts behind all that begins with a prefix."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes([stripped[-1] + 1])


def is_own_name(key: bytes) -> bool:
    """Tell whether a key sorts before `FIRST_OTHER`, without a comparison that is slow once compiled."""
    return len(key) == 0 or key[0] != 0xFF


def quoted(key: bytes) -> bytes:
    """Return the name of a key of generation 0."""
    return key if is_own_name(key) else _QUOTED + key


def unquoted(name: bytes) -> bytes:
    """Return the key of generation 0 that has a name."""
    return name if is_own_name(name) or not name.startswith(_QUOTED) else name[2:]


def key_of(name: bytes) -> bytes:
    """Return the key whose record has a name, in whatever generation it is."""
    return unquoted(name) if is_own_name(name) or name < NAMED else name[len(key_prefix(0)) :]


def pages_of(generation: int, birth: int) -> Range:
    """Return the names of all pages of a collection."""
    return _page_prefix(generation, birth), _page_prefix(generation, birth + 1)


def names_of(generation: int) -> list[Range]:
    """Return all names of a generation."""
    rest = NAMED + _GENERATION.pack(generation), NAMED + _GENERATION.pack(generation + 1)
    return [rest] if generation else [(b"", NAMED), rest]


def generation_of(name: bytes) -> int:
    """Return of which generation a record is."""
    return 0 if is_own_name(name) or name < NAMED else int(_GENERATION.unpack_from(name, len(NAMED))[0])


def birth_of(name: bytes) -> int:
    """Return as which number the collection of a page was born."""
    return int(_NUMBER.unpack_from(name, _KIND_AT + len(_PAGE))[0])


def is_within(name: bytes, ranges: list[Range]) -> bool:
    """Tell whether a name is in one of some ranges."""
    return any(first <= name < end for first, end in ranges)
