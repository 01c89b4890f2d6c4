"""Large requests that enter the log in parts, and are put together again when they run (rule P8).

A part is the internal command `RAFT.PART number data`. The first byte of `data` says what follows it:

    c   new commands, as msgpack
    a   more arguments of the last command, as msgpack
    b   more bytes of the last argument

A batch with the single command `RAFT.WHOLE count start` then runs the commands from position `start` on.
`RAFT.PART` without arguments deletes the parts of a request that will not run. From feature level 5 on, the
leader deletes those of an origin that has stopped, with `RAFT.ABANDON origin count`.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter

PART: Final = b"RAFT.PART"
WHOLE: Final = b"RAFT.WHOLE"
ABANDON: Final = b"RAFT.ABANDON"
ARGUMENT_BYTES: Final = 16
"""Bytes added to each argument's length when a part is sized, to bound the time for decoding the part."""

_COMMANDS: Final = b"c"
_ARGUMENTS: Final = b"a"
_BYTES: Final = b"b"
_ID: Final = struct.Struct(">QI")
"""A part's id on disk: its origin and its number."""
_ENCODE: Final = msgspec.msgpack.Encoder().encode
_DECODE_COMMANDS: Final = msgspec.msgpack.Decoder(list[list[bytes]]).decode
_DECODE_ARGUMENTS: Final = msgspec.msgpack.Decoder(list[bytes]).decode


def split(commands: list[list[bytes]], part_bytes: int) -> Iterator[bytes]:
    """Yield the data of each part. A part has about `part_bytes`, at most twice that."""
    run: list[list[bytes]] = []
    size = 0
    for argv in commands:
        own = ARGUMENT_BYTES * len(argv)
        if own <= part_bytes:
            for argument in argv:
                own += len(argument)
        run.append(argv if own <= part_bytes else [])
        size += own
        if size >= part_bytes:
            yield _COMMANDS + _ENCODE(run)
            run, size = [], 0
        if own > part_bytes:
            yield from _split_command(argv, part_bytes)
    if run:
        yield _COMMANDS + _ENCODE(run)


def _split_command(argv: list[bytes], part_bytes: int) -> Iterator[bytes]:
    run: list[bytes] = []
    size = 0
    for argument in argv:
        run.append(argument if len(argument) <= part_bytes else b"")
        size += ARGUMENT_BYTES + len(argument)
        if size >= part_bytes:
            yield _ARGUMENTS + _ENCODE(run)
            run, size = [], 0
        if len(argument) > part_bytes:
            for start in range(0, len(argument), part_bytes):
                yield _BYTES + argument[start : start + part_bytes]
    if run:
        yield _ARGUMENTS + _ENCODE(run)


def _join(parts: list[bytes], meter: WorkMeter) -> list[list[bytes]]:
    """Undo `split`. Raises MsgspecError or IndexError if the parts are malformed."""
    commands: list[list[bytes]] = []
    pieces: list[memoryview] = []
    for part in [*parts, b""]:
        kind, data = part[:1], memoryview(part)[1:]
        meter.add(1 + len(part) // UNIT_BYTES)
        if kind == _BYTES:
            pieces.append(data)
            continue
        if pieces:
            commands[-1][-1], pieces = b"".join(pieces), []
            meter.end_interval()
        if kind == _COMMANDS:
            commands += _DECODE_COMMANDS(data)
        elif kind == _ARGUMENTS:
            commands[-1] += _DECODE_ARGUMENTS(data)
    return commands


class Parts:
    """The parts that each origin has logged of its current large request. They are replicated state."""

    def __init__(self, stored: Iterable[tuple[bytes, bytes]] = ()) -> None:
        """Start from the parts of a checkpoint, given as (id, part) in the order of their ids."""
        self._by_origin: dict[int, list[bytes]] = {}
        self._changes: dict[bytes, bytes | None] = {}
        """Parts added or deleted (None) since the last checkpoint, by id."""
        for id, part in stored:
            self._by_origin.setdefault(_ID.unpack(id)[0], []).append(part)

    def add(self, origin: int, number: int, part: bytes) -> bool:
        """Add a part of a large request; `number` 0 starts a new request.

        If `number` is out of sequence, drop the origin's parts and return False.
        """
        if number == 0 or number != self.count(origin):
            self.drop(origin)
            if number:
                return False
        self._by_origin.setdefault(origin, []).append(part)
        self._changes[_ID.pack(origin, number)] = part
        return True

    def drop(self, origin: int) -> None:
        """Delete an origin's parts."""
        for number in range(len(self._by_origin.pop(origin, ()))):
            self._changes[_ID.pack(origin, number)] = None

    def commands(self, origin: int, count: int, meter: WorkMeter) -> list[list[bytes]] | None:
        """Return the commands of an origin's `count` parts; None if those are incomplete or malformed."""
        parts = self._by_origin.get(origin, [])
        try:
            return _join(parts, meter) if len(parts) == count else None
        except msgspec.MsgspecError, IndexError:
            return None

    def count(self, origin: int) -> int:
        """Return the number of an origin's parts."""
        return len(self._by_origin.get(origin, ()))

    def counts(self) -> list[tuple[int, int]]:
        """Return (origin, number of parts) for each origin that has parts, sorted."""
        return sorted([(origin, len(parts)) for origin, parts in self._by_origin.items()])

    @property
    def has_changes(self) -> bool:
        """Tell whether `freeze` would return anything."""
        return bool(self._changes)

    def freeze(self) -> dict[bytes, bytes | None]:
        """Return the parts that were added or deleted (None) since the last call, for a checkpoint."""
        changes, self._changes = self._changes, {}
        return changes
