"""Changes of keys, in the order of the log and without a gap."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import inf
from typing import Any, Generic, NamedTuple

from balsadb.client.encoding import Kind, Word, command, to_python
from balsadb.client.front import Text
from balsadb.client.methods import Method, Scan
from balsadb.client.operations import Operation, Wait


class Change(NamedTuple, Generic[Text]):
    """What a write, an expiry or a transaction has done to a key."""

    revision: int
    """All changes of one moment have the same one, and later ones a greater one."""
    key: Text | None
    """None: a whole database was emptied or exchanged, so read all keys again."""
    type: str
    """What the key holds: string, hash, list, set, zset, stream, or none when it is gone."""
    value: Text | None
    """Of a string. Collections have to be read."""


def _read(reply: Any) -> tuple[int, Iterable[Any]]:
    reached, changes = to_python(reply)
    return reached, [Change(at, key, kind.decode(), value) for at, key, kind, value in changes]


class Changes(Generic[Text]):
    """What follows keys."""

    @Method
    def revision(self) -> Operation[int]:
        """Return a revision for `watch`: what is read from now on has all changes up to it."""
        return Operation(command(Kind.READ, b"CHANGES", b"", b"$"), lambda reply: _read(reply)[0])

    @Scan
    def watch(
        self, prefix: Word = b"", since: int | None = None
    ) -> Callable[[int], Operation[tuple[int, Iterable[Change[Text]]]]]:
        """Go without end through the changes of all keys with a prefix, those behind a revision or new ones.

        A server that dies is a pause. Changes that are no longer kept raise a `CommandError` with the code
        COMPACTED: take a new `revision`, read the keys, and go on from there.
        """

        def part(reached: int) -> Operation[tuple[int, Iterable[Change[Text]]]]:
            behind = reached or since
            if behind is None:
                return Operation(command(Kind.READ, b"CHANGES", prefix, b"$"), _read)
            words = [b"CHANGES", b"BLOCK", 0, prefix, behind]
            operation = Operation(command(Kind.READ, *words), _read)
            operation.wait = Wait(Kind.READ, words, 2, 1000, inf)
            return operation

        return part
