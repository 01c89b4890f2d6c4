"""What a session notes of a command that ran: enough to know it again, and to repeat its answer (rule S2).

A command is known again by a checksum of its words. That takes as long as to run it, on every node, and is
nearly never needed before the client acknowledges the answer. So the notes of the newest entries only say
where the command stands in its payload, and the checksum is made when it is needed. They hold none of its
words either: to let go of those a little later, when they are in no cache any more, takes just as long.
"""

from __future__ import annotations

import hashlib
from collections import deque
from typing import TYPE_CHECKING, Final

import msgspec

from balsadb.kv.protocol.batch import decode_batch
from balsadb.kv.protocol.reply import Reply
from balsadb.util.compiled import mypyc_attr

if TYPE_CHECKING:
    from mypy_extensions import i64

ONCE_ARGUMENTS: Final = 4
"""Words before the command itself: ONCE, id, sequence and ack."""
ENTRIES_MAX: Final = 16
"""Entries that are kept for their notes, beside the newest."""
ENTRIES_BYTES_MAX: Final = 1024 * 1024
"""Bytes of their payloads."""
ENTRY_NOTES_MAX: Final = 1024
"""Notes of one entry that need it. Others get their checksum at once."""
NOTES_MAX: Final = 2 * ENTRY_NOTES_MAX
"""Notes of all these entries. One large entry may push all others out, and each may want its checksum."""
HELD_REPLY_BYTES_MAX: Final = 512
"""A larger reply should go with its session's note, so that is not kept here."""

_ENCODE: Final = msgspec.msgpack.Encoder().encode


class NotKept:
    """Stands for a reply that was too large to be kept."""


NOT_KEPT: Final = NotKept()


class Source:
    """An entry's payload, in which the commands that it ran once can be looked up."""

    __slots__ = ("_commands", "payload")

    def __init__(self, payload: bytes) -> None:
        self.payload = payload
        self._commands: list[list[bytes]] | None = None

    def command(self, position: i64) -> list[bytes]:
        """Return the command that stands there in a ONCE."""
        commands = self._commands
        if commands is None:
            batch = decode_batch(self.payload)
            assert batch is not None, "it ran"
            commands = self._commands = batch.commands
        return commands[position][ONCE_ARGUMENTS:]


@mypyc_attr(acyclic=True)  # there may be a million, and Python would look for garbage among them
class CommandRecord:
    """One command that runs once. After it ran, only `wanted` changes, and the source becomes a checksum."""

    __slots__ = ("_checksum", "_position", "_source", "reply", "size", "wanted")

    def __init__(self, checksum: bytes, source: Source | None = None, position: i64 = 0) -> None:
        self._checksum = checksum
        """Of the words; empty while there is a source."""
        self._source = source
        self._position = position
        self.reply: Reply | NotKept = None
        self.size = 0
        """What it counts for, reply and all."""
        self.wanted = True
        """False when its session has forgotten it."""

    @property
    def checksum(self) -> bytes:
        """What tells the command from another one under its number."""
        if self._source is None:
            return self._checksum
        return checksum_of(self._source.command(self._position))

    @property
    def has_source(self) -> bool:
        """Tell whether the checksum has yet to be made."""
        return self._source is not None

    def let_go(self) -> None:
        """Hold the checksum, and no source."""
        if self._source is not None:
            self._checksum = self.checksum
            self._source = None


def checksum_of(words: object) -> bytes:
    """Return the checksum of a command, or of all commands of a transaction."""
    return hashlib.blake2b(_ENCODE(words), digest_size=8).digest()


class Newest:
    """The notes of the newest entries, which may look their commands up there."""

    def __init__(self) -> None:
        self._entries: deque[tuple[int, list[CommandRecord]]] = deque()
        """The size of each payload, and the notes that need it."""
        self._bytes = 0
        self._count = 0
        """Notes in `_entries`."""
        self._source = Source(b"")
        self._notes: list[CommandRecord] = []

    def enter(self, payload: bytes) -> None:
        """Begin with an entry."""
        if self._notes:
            self._entries.append((len(self._source.payload), self._notes))
            self._bytes += len(self._source.payload)
            self._count += len(self._notes)
            self._notes = []
            while (
                len(self._entries) > ENTRIES_MAX or self._bytes > ENTRIES_BYTES_MAX or self._count > NOTES_MAX
            ):
                self._drop_oldest()
        self._source = Source(payload)

    def _drop_oldest(self) -> None:
        size, notes = self._entries.popleft()
        self._bytes -= size
        self._count -= len(notes)
        for note in notes:
            if note.wanted:  # or only a checkpoint may have it still, and knows the entry as long
                note.let_go()

    def note(self, position: i64) -> CommandRecord:
        """Return a note for the command at this position of the entry."""
        return CommandRecord(b"", self._source, position)

    def ran(self, note: CommandRecord) -> None:
        """Take a note whose `reply` and `size` are known."""
        if note.size > HELD_REPLY_BYTES_MAX or len(self._notes) >= ENTRY_NOTES_MAX:
            note.let_go()
        elif note.has_source:
            self._notes.append(note)
