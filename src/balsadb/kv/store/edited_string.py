"""Long strings that SETBIT, APPEND and similar commands change without copying them.

The changed pieces are kept beside the unchanged base. They are joined when something needs the whole string,
such as a checkpoint, so the disk and most commands see only `bytes`.

Whether a string has been joined differs between nodes, so no reply, charge or checksum may depend on it.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.store.pages import Page
from balsadb.util.compiled import mypyc_attr

PIECE_BYTES: Final = 16 * 1024
"""The unit in which a string is copied for a change. A string up to this size is always `bytes`."""
_ZEROS: Final = bytes(PIECE_BYTES)


@mypyc_attr(acyclic=True)
class EditedString(Page):
    """A string with some pieces replaced. It is immutable, so transactions and checkpoints can share it."""

    __slots__ = ("base", "pieces")

    def __init__(self, base: bytes, pieces: dict[int, bytes], size: int) -> None:
        self.base = base
        self.pieces = pieces
        """The replaced pieces, by offset divided by `PIECE_BYTES`. Bytes of the string that are beyond the
        end of `base` or of a short piece read as zeros."""
        self.size = size
        self.patchable = False

    def part(self, first: int, behind: int) -> bytes:
        """Return the bytes `[first:behind]` of the edited string."""
        behind = min(behind, self.size)
        base = self.base if behind - first <= PIECE_BYTES else memoryview(self.base)
        parts: list[bytes | memoryview] = []
        while first < behind:
            start = first % PIECE_BYTES
            size = min(PIECE_BYTES - start, behind - first)
            piece = self.pieces.get(first // PIECE_BYTES)
            some = base[first : first + size] if piece is None else piece[start : start + size]
            parts.append(some)
            if len(some) < size:
                parts.append(_ZEROS[: size - len(some)])
            first += size
        return b"".join(parts)

    def is_sparse(self) -> bool:
        """Tell whether the string is mostly padding, which takes no memory until it is joined."""
        return 2 * (len(self.base) + len(self.pieces) * PIECE_BYTES) < self.size

    def joined(self) -> bytes:
        """Return the whole string."""
        return self.part(0, self.size)


type String = bytes | EditedString


def part_of(value: String, first: int, behind: int) -> bytes:
    """Return `value[first:behind]`, for offsets that are not negative."""
    return value[first:behind] if isinstance(value, bytes) else value.part(first, behind)


def edited(value: String, offset: int, data: bytes) -> String:
    """Return a string with `data` written at `offset`. A shorter string is first padded with zeros."""
    end = offset + len(data)
    size = max(len(value), end)
    if isinstance(value, EditedString):
        base, pieces = value.base, value.pieces.copy()
    elif size <= PIECE_BYTES:
        return _replaced(value, offset, data)
    else:
        base, pieces = value, {}
    at = offset
    while at < end:
        number = at // PIECE_BYTES
        first = number * PIECE_BYTES
        piece = pieces.get(number)
        if piece is None:
            piece = base[first : first + PIECE_BYTES]
        pieces[number] = _replaced(piece, at - first, data[at - offset : first + PIECE_BYTES - offset])
        at = first + PIECE_BYTES
    return EditedString(base, pieces, size)


def _replaced(value: bytes, offset: int, data: bytes) -> bytes:
    if offset >= len(value):
        return value + _ZEROS[: offset - len(value)] + data
    return b"".join([value[:offset], data, value[offset + len(data) :]])
