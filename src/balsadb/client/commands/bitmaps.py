"""Bitmap and HyperLogLog commands."""

from __future__ import annotations

from typing import Generic

from balsadb.client.commands.conversions import Value, done, together
from balsadb.client.commands.methods import Method
from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Word
from balsadb.client.protocol.operations import Operation, as_it_is, ask


def _given(*words: object) -> list[object]:
    return [word for word in words if word is not None]


class Bitmaps(Generic[Text]):
    """Methods for the bits of strings, and for HyperLogLogs."""

    @Method
    def setbit(self, name: Word, offset: int, value: int) -> Operation[int]:
        """Set the bit at `offset` to `value`, and return its previous value."""
        return ask(as_it_is, b"SETBIT", name, offset, int(value))

    @Method
    def getbit(self, name: Word, offset: int) -> Operation[int]:
        """Return the bit at `offset`; 0 beyond the end of the string."""
        return ask(as_it_is, b"GETBIT", name, offset)

    @Method
    def bitcount(
        self, key: Word, start: int | None = None, end: int | None = None, mode: str | None = None
    ) -> Operation[int]:
        """Count the set bits, optionally from byte `start` to `end` (bit offsets with `mode="BIT"`)."""
        together("start and end", start, end)
        return ask(as_it_is, b"BITCOUNT", key, *_given(start, end, mode))

    @Method
    def bitpos(
        self,
        key: Word,
        bit: int,
        start: int | None = None,
        end: int | None = None,
        mode: str | None = None,
    ) -> Operation[int]:
        """Return the position of the first bit that equals `bit`, or -1 if there is none."""
        return ask(as_it_is, b"BITPOS", key, bit, *_given(start, end, mode))

    @Method
    def bitop(self, operation: str, dest: Word, *keys: Word) -> Operation[int]:
        """Store the bitwise `AND`, `OR`, `XOR` or `NOT` of `keys` in `dest`, and return its length."""
        return ask(as_it_is, b"BITOP", operation, dest, *keys)

    @Method
    def pfadd(self, name: Word, *values: Value) -> Operation[int]:
        """Add `values` to a HyperLogLog. Return 1 if its estimate may have changed, else 0."""
        return ask(as_it_is, b"PFADD", name, *values)

    @Method
    def pfcount(self, *sources: Word) -> Operation[int]:
        """Return the approximate cardinality of the union of the HyperLogLogs `sources`."""
        return ask(as_it_is, b"PFCOUNT", *sources)

    @Method
    def pfmerge(self, dest: Word, *sources: Word) -> Operation[bool]:
        """Merge the HyperLogLogs `sources` into `dest`."""
        return ask(done, b"PFMERGE", dest, *sources)
