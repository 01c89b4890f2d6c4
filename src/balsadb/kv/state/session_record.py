"""A session's record of an executed command: enough to recognize a retry and repeat the reply (rule S2).

A retry is recognized by a checksum of the command's arguments. Computing that checksum costs every node as
much as running the command, and most commands are acknowledged without ever being retried. So the records of
recent entries only point into the entry's payload, and the checksum is computed on demand. Keeping the
decoded arguments instead would save nothing: freeing them later, when they are no longer in the CPU cache,
takes as long as computing the checksum.
"""

from __future__ import annotations

import hashlib
from collections import deque
from typing import TYPE_CHECKING, Final

import msgspec

from balsadb.kv.protocol.batch import decode_batch
from balsadb.protocol.errors import REPLY_NOT_KEPT, SEQUENCE_REUSED
from balsadb.protocol.reply import Reply
from balsadb.protocol.wrappers import unwrap_once
from balsadb.util.compiled import mypyc_attr

if TYPE_CHECKING:
    from mypy_extensions import i64

ENTRIES_MAX: Final = 16
"""Number of recent log entries whose payloads stay in memory, so that the checksum of a command's arguments
can be computed later, if the command is retried."""
ENTRIES_BYTES_MAX: Final = 1024 * 1024
"""Limit on the total size of the log entry payloads that stay in memory so that the checksums of their
commands can be computed later."""
ENTRY_NOTES_MAX: Final = 1024
"""The most commands of one log entry for which computing the checksum of the arguments is deferred. For
further commands it is computed at once."""
NOTES_MAX: Final = 2 * ENTRY_NOTES_MAX
"""Limit on the commands of recent log entries whose argument checksums are deferred. Evicting an entry's
payload computes its deferred checksums, so this bounds the work of evicting all payloads at once."""
HELD_REPLY_BYTES_MAX: Final = 512
"""A `CommandRecord` larger than this gets its checksum at once. Otherwise `RecentRecords` would hold the
record, and keep its large reply in memory after the session has dropped it."""

_ENCODE: Final = msgspec.msgpack.Encoder().encode


class NotKept:
    """Placeholder for a reply that was too large to keep."""


NOT_KEPT: Final = NotKept()


class Source:
    """A log entry's payload, kept after the entry is applied so that a session can recognize a retry.

    The original command is decoded from the payload when its checksum is needed, for example to compare it
    with a retried command.
    """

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

    Until the checksum is computed, the record points to the command in its log entry's payload instead.
    Only that pointer, the checksum and the flag `wanted` change.
    """

    __slots__ = ("_checksum", "_position", "_source", "reply", "size", "wanted")

    def __init__(
        self,
        checksum: bytes,
        reply: Reply | NotKept,
        size: int,
        source: Source | None = None,
        position: i64 = 0,
    ) -> None:
        self._checksum = checksum
        """Checksum of the command's arguments; empty while they can still be decoded from `_source`."""
        self._source = source
        self._position = position
        self.reply = reply
        self.size = size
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
        """Whether the record still points into its log entry, as its checksum is not computed yet."""
        return self._source is not None

    def repeat(self, checksum: bytes) -> Reply:
        """Return the reply for a later command with the same sequence number, given its checksum."""
        self.release_payload()  # so the recorded command is hashed once, however often it is retried
        if checksum != self._checksum:
            return SEQUENCE_REUSED
        reply = self.reply
        return REPLY_NOT_KEPT if isinstance(reply, NotKept) else reply

    def release_payload(self) -> None:
        """Compute the command's checksum, and drop the reference to its log entry's payload."""
        if self._source is not None:
            self._checksum = self.checksum
            self._source = None


def checksum_of(words: object) -> bytes:
    """Return the checksum of a command, or of all commands of a transaction."""
    return hashlib.blake2b(_ENCODE(words), digest_size=8).digest()


class RecentRecords:
    """Tracks the sessions' command records whose checksums are not computed yet. Each such record points to
    its command in the payload of a recent log entry."""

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

        For a request that came in parts, pass its `commands` and an empty payload. Those commands are not
        retained, so their checksums are computed at once.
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

    def note(self, position: i64, reply: Reply | NotKept, size: int) -> CommandRecord:
        """Return a record for the ONCE that has run at a position of the current entry.

        If its session still has the record when the entry's payload is evicted, it gets its checksum then.
        """
        note = CommandRecord(b"", reply, size, self._source, position)
        if size > HELD_REPLY_BYTES_MAX or len(self._notes) >= ENTRY_NOTES_MAX or not self._source.payload:
            note.release_payload()
        else:
            self._notes.append(note)
        return note
