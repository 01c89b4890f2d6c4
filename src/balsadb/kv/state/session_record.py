"""A session's record of an executed command: enough to recognize a retry and repeat the reply (rule S2).

A retry is recognized by a checksum of the command's arguments. Computing that checksum costs every node as
much as running the command, and most commands are acknowledged without ever being retried. So the records of
recent entries only point into the entry's payload, and the checksum is computed on demand. The records don't
keep the decoded arguments, because freeing those after they have left the CPU cache costs as much as the
checksum.
"""

from __future__ import annotations

import hashlib
from collections import deque
from typing import TYPE_CHECKING, Final

import msgspec

from balsadb.kv.protocol.batch import decode_batch
from balsadb.kv.protocol.reply import Reply
from balsadb.kv.protocol.wrappers import unwrap_once
from balsadb.util.compiled import mypyc_attr

if TYPE_CHECKING:
    from mypy_extensions import i64

ENTRIES_MAX: Final = 16
"""Number of recent log entries whose payloads are retained, so that command records can point into them."""
ENTRIES_BYTES_MAX: Final = 1024 * 1024
"""Limit on the total size of the payloads that are retained for command records."""
ENTRY_NOTES_MAX: Final = 1024
"""The most command records that may point into one payload. Further ones compute their checksum at once."""
NOTES_MAX: Final = 2 * ENTRY_NOTES_MAX
"""Limit on the command records that point into retained payloads. It bounds the checksums that must be
computed when one large entry evicts all others."""
HELD_REPLY_BYTES_MAX: Final = 512
"""A larger command record is not tracked in `RecentRecords`, so that its reply is freed as soon as its
session drops it."""

_ENCODE: Final = msgspec.msgpack.Encoder().encode


class NotKept:
    """Placeholder for a reply that was too large to keep."""


NOT_KEPT: Final = NotKept()


class Source:
    """An entry's payload, from which the commands wrapped in ONCE can be decoded again."""

    __slots__ = ("_commands", "payload")

    def __init__(self, payload: bytes, commands: list[list[bytes]] | None = None) -> None:
        self.payload = payload
        self._commands = commands

    def command(self, position: i64) -> list[bytes]:
        """Return the command wrapped in the ONCE at a position."""
        commands = self._commands
        if commands is None:
            batch = decode_batch(self.payload)
            assert batch is not None, "it ran"
            commands = self._commands = batch.commands
        return unwrap_once(commands[position])


@mypyc_attr(acyclic=True)  # without `acyclic`, the garbage collector would traverse up to a million records
class CommandRecord:
    """A session's record of one executed command: the checksum of its arguments, and its reply.

    After the command has run, only two things change: `wanted`, and the checksum replaces the pointer into
    the entry's payload.
    """

    __slots__ = ("_checksum", "_position", "_source", "reply", "size", "wanted")

    def __init__(self, checksum: bytes, source: Source | None = None, position: i64 = 0) -> None:
        self._checksum = checksum
        """Checksum of the command's arguments; empty while they can still be decoded from `_source`."""
        self._source = source
        self._position = position
        self.reply: Reply | NotKept = None
        self.size = 0
        """Bytes charged to the session for this record, including the reply."""
        self.wanted = True
        """False once the session has dropped this record."""

    @property
    def checksum(self) -> bytes:
        """The checksum that distinguishes a retry from a different command with the same sequence number."""
        if self._source is None:
            return self._checksum
        return checksum_of(self._source.command(self._position))

    @property
    def has_source(self) -> bool:
        """Tell whether the checksum is not computed yet, so the record still points into a payload."""
        return self._source is not None

    def release_payload(self) -> None:
        """Compute the checksum and release the payload."""
        if self._source is not None:
            self._checksum = self.checksum
            self._source = None


def checksum_of(words: object) -> bytes:
    """Return the checksum of a command, or of all commands of a transaction."""
    return hashlib.blake2b(_ENCODE(words), digest_size=8).digest()


class RecentRecords:
    """Tracks the command records that still point into the payloads of recent entries."""

    def __init__(self) -> None:
        self._entries: deque[tuple[int, list[CommandRecord]]] = deque()
        """For each retained entry, the size of its payload and the records that point into it."""
        self._bytes = 0
        self._count = 0
        """Number of records in `_entries`."""
        self._source = Source(b"")
        self._notes: list[CommandRecord] = []

    def enter(self, payload: bytes, commands: list[list[bytes]] | None = None) -> None:
        """Start on a new log entry, and evict the oldest retained payloads if a limit is exceeded.

        For a request that came in parts, pass its `commands` and an empty payload. They are not retained.
        """
        if self._notes:
            self._entries.append((len(self._source.payload), self._notes))
            self._bytes += len(self._source.payload)
            self._count += len(self._notes)
            self._notes = []
            while (
                len(self._entries) > ENTRIES_MAX or self._bytes > ENTRIES_BYTES_MAX or self._count > NOTES_MAX
            ):
                self._drop_oldest()
        self._source = Source(payload, commands)

    def _drop_oldest(self) -> None:
        size, notes = self._entries.popleft()
        self._bytes -= size
        self._count -= len(notes)
        for note in notes:
            # A command record that its session has dropped needs no checksum. If a checkpoint still holds
            # such a record, the record's reference keeps the payload in memory.
            if note.wanted:
                note.release_payload()

    def note(self, position: i64) -> CommandRecord:
        """Return a new command record for the ONCE at a position of the current entry."""
        return CommandRecord(b"", self._source, position)

    def ran(self, note: CommandRecord) -> None:
        """Track the record of a command that has run, once its `reply` and `size` are set."""
        if (
            note.size > HELD_REPLY_BYTES_MAX
            or len(self._notes) >= ENTRY_NOTES_MAX
            or not self._source.payload
        ):
            note.release_payload()
        elif note.has_source:
            self._notes.append(note)
