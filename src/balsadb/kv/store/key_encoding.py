"""Storage keys: how the keys of sixteen databases and the pages of collections share one ordered store.

    K                      a key of generation 0; FF 00 K where K begins with FF
    FF 01 g k K            a key of generation g
    FF 01 g p b n          page n of the collection with id b, in generation g
    FF 01 g p b n +        that page's patch, only on disk (`kv.store.patches`)

In the code, `name` is a storage key and `key` is usually a user key, which is the key that clients see.

A *generation* is the content of a database from one FLUSHDB to the next. Each database has one generation,
and SWAPDB exchanges those of two databases. So FLUSHDB takes constant time: the database gets a new
generation, and the old one's storage keys are removed from disk by a range deletion.

Database 0 starts with generation 0, whose keys have no prefix, as in the releases that had only one database.
"""

from __future__ import annotations

import struct
from typing import Final

FIRST_OTHER: Final = b"\xff"
"""Storage keys from this one on are escaped or prefixed. A smaller one equals the key that clients see."""
_QUOTED: Final = b"\xff\x00"
NAMED: Final = b"\xff\x01"
"""The prefix of all storage keys, except those for the user keys of generation 0, which sort before it."""

_FOLLOWED: Final = b"\xff\x02"

_GENERATION: Final = struct.Struct(">Q")
_NUMBER: Final = struct.Struct(">Q")
_PAGE_NAME: Final = struct.Struct(">2sQcQQ")
_KEY: Final = b"k"
_PAGE: Final = b"p"
_PATCH: Final = b"+"
_PAGE_NAME_BYTES: Final = _PAGE_NAME.size
_KIND_AT: Final = len(NAMED) + _GENERATION.size

type Range = tuple[bytes, bytes]
"""A half-open range of storage keys: [first, end)."""
ALL_NAMES: Final[Range] = b"", NAMED + b"\xff" * (_GENERATION.size + 1)


def key_prefix(generation: int) -> bytes:
    """Return the prefix of the user keys of a generation other than 0."""
    return NAMED + _GENERATION.pack(generation) + _KEY


def _page_prefix(generation: int, collection_id: int) -> bytes:
    return NAMED + _GENERATION.pack(generation) + _PAGE + _NUMBER.pack(collection_id)


def page_name(generation: int, collection_id: int, number: int) -> bytes:
    """Return the storage key of a page."""
    return _PAGE_NAME.pack(NAMED, generation, _PAGE, collection_id, number)


def is_key(name: bytes) -> bool:
    """Tell whether some bytes are the storage key of a user key."""
    if needs_no_escape(name) or name < NAMED:
        return True
    return len(name) > _KIND_AT and name[_KIND_AT] == _KEY[0] and name.startswith(NAMED)


def is_page(name: bytes) -> bool:
    """Tell whether a storage key belongs to a page."""
    return len(name) == _PAGE_NAME_BYTES and name[_KIND_AT] == _PAGE[0] and name.startswith(NAMED)


def patch_name(page: bytes) -> bytes:
    """Return the storage key of a page's patch, which sorts directly after the page."""
    return page + _PATCH


def is_patch(name: bytes) -> bool:
    """Tell whether a storage key belongs to a patch."""
    return len(name) == _PAGE_NAME_BYTES + 1 and is_page(name[:-1])


def followed(generation: int, prefix: bytes) -> bytes:
    """Return the pseudo storage key on which a CHANGES command blocks until any key with `prefix` changes."""
    return _FOLLOWED + _GENERATION.pack(generation) + prefix


def is_followed(name: bytes) -> bool:
    """Tell whether a storage key is the pseudo key of a blocked CHANGES. No record has such a key."""
    return name.startswith(_FOLLOWED)


def end_of(prefix: bytes) -> bytes:
    """Return the exclusive upper bound of all keys that start with a prefix."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes([stripped[-1] + 1])


def needs_no_escape(key: bytes) -> bool:
    """Tell whether a key does not begin with the byte FF. With mypyc, faster than `key < FIRST_OTHER`."""
    return len(key) == 0 or key[0] != 0xFF


def quoted(key: bytes) -> bytes:
    """Return the storage key of a user key in generation 0."""
    return key if len(key) == 0 or key[0] != 0xFF else _QUOTED + key


def unquoted(name: bytes) -> bytes:
    """Return the user key of a storage key in generation 0."""
    return name if len(name) == 0 or name[0] != 0xFF or not name.startswith(_QUOTED) else name[2:]


def key_of(name: bytes) -> bytes:
    """Return the user key of a storage key in any generation."""
    return unquoted(name) if needs_no_escape(name) or name < NAMED else name[len(key_prefix(0)) :]


def in_generation(name: bytes, generation: int) -> bytes:
    """Return the storage key that a user key or a page would have in another generation."""
    if is_key(name):
        return key_prefix(generation) + key_of(name) if generation else quoted(key_of(name))
    return NAMED + _GENERATION.pack(generation) + name[_KIND_AT:]


def pages_of(generation: int, collection_id: int) -> Range:
    """Return the range that holds all pages of a collection."""
    return _page_prefix(generation, collection_id), _page_prefix(generation, collection_id + 1)


def is_of_pages(names: Range) -> bool:
    """Tell whether a range is one from `pages_of`, and not from `names_of`."""
    return len(names[0]) > _KIND_AT


def names_of(generation: int) -> list[Range]:
    """Return the ranges that hold all records of a generation."""
    rest = NAMED + _GENERATION.pack(generation), NAMED + _GENERATION.pack(generation + 1)
    return [rest] if generation else [(b"", NAMED), rest]


def keys_of(generation: int) -> Range:
    """Return the range that holds the user keys of a generation."""
    return (key_prefix(generation), end_of(key_prefix(generation))) if generation else (b"", NAMED)


def generation_of(name: bytes) -> int:
    """Return the generation of a storage key."""
    return 0 if needs_no_escape(name) or name < NAMED else int(_GENERATION.unpack_from(name, len(NAMED))[0])


def collection_id_of(name: bytes) -> int:
    """Return the id of the collection that a page belongs to."""
    return int(_NUMBER.unpack_from(name, _KIND_AT + len(_PAGE))[0])


def page_number_of(name: bytes) -> int:
    """Return the number of a page within its collection."""
    return int(_PAGE_NAME.unpack(name)[-1])


def is_within(name: bytes, ranges: list[Range]) -> bool:
    """Tell whether a storage key is in any of the ranges."""
    return any(first <= name < end for first, end in ranges)
