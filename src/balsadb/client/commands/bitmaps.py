"""Bits of strings, and HyperLogLogs, which estimate how many different elements they were given."""

from __future__ import annotations

from typing import Generic

from balsadb.client.commands.conversions import Value, done, together
from balsadb.client.encoding import Word
from balsadb.client.front import Text
from balsadb.client.methods import Method
from balsadb.client.operations import Operation, as_it_is, ask


def _given(*words: object) -> list[object]:
    return [word for word in words if word is not None]


class Bitmaps(Generic[Text]):
    """See the module's text."""

    @Method
    def setbit(self, name: Word, offset: int, value: int) -> Operation[int]:
        """Set a bit; return what it was."""
        return ask(as_it_is, b"SETBIT", name, offset, int(value))

    @Method
    def getbit(self, name: Word, offset: int) -> Operation[int]:
        """Return a bit, which is 0 behind the end."""
        return ask(as_it_is, b"GETBIT", name, offset)

    @Method
    def bitcount(
        self, key: Word, start: int | None = None, end: int | None = None, mode: str | None = None
    ) -> Operation[int]:
        """Return how many bits are 1, of all or between two bytes, or bits with the mode `BIT`."""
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
        """Return the position of the first bit that is 1, or 0; -1 when there is none."""
        return ask(as_it_is, b"BITPOS", key, bit, *_given(start, end, mode))

    @Method
    def bitop(self, operation: str, dest: Word, *keys: Word) -> Operation[int]:
        """Store what `AND`, `OR`, `XOR` or `NOT` makes of the bits of several keys; return the length."""
        return ask(as_it_is, b"BITOP", operation, dest, *keys)

    @Method
    def pfadd(self, name: Word, *values: Value) -> Operation[int]:
        """Count elements; return 1 if the estimate may have changed."""
        return ask(as_it_is, b"PFADD", name, *values)

    @Method
    def pfcount(self, *sources: Word) -> Operation[int]:
        """Return about how many different elements were counted, in all keys together."""
        return ask(as_it_is, b"PFCOUNT", *sources)

    @Method
    def pfmerge(self, dest: Word, *sources: Word) -> Operation[bool]:
        """Let a key have counted what several have."""
        return ask(done, b"PFMERGE", dest, *sources)
