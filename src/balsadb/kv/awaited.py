"""What a command waits for that has found nothing."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from balsadb.kv.batch import ASKED, ASKED_WORDS, ONCE, decode_batch
from balsadb.kv.batch_content import SelectedBatch
from balsadb.kv.command import Command, Kind
from balsadb.kv.command_record import ONCE_WORDS
from balsadb.kv.databases import DATABASES
from balsadb.kv.features import TYPES
from balsadb.kv.pages import LIST, SORTED_SET, STREAM
from balsadb.kv.table import lookup

ANY_KIND: Final = -1
"""Of what clients wait for that follow changes."""
_KINDS: Final = {b"list": LIST, b"sorted-set": SORTED_SET, b"stream": STREAM}
"""What commands of a group find something in."""
_PUSHES: Final = {b"LPUSH": LIST, b"RPUSH": LIST, b"ZADD": SORTED_SET}
_SELECTED: Final = bytes([TYPES])
"""Begins a batch that may have them."""


class Awaited:
    """Some keys, and what must be there."""

    __slots__ = ("database", "keys", "kind", "needed", "once", "prefix")

    def __init__(self, command: Command, argv: Sequence[bytes], database: int) -> None:
        self.database = database
        places = [place for spec in command.specs if b"access" in spec.access for place in spec.places(argv)]
        self.keys = tuple(dict.fromkeys([argv[place] for place in places]))
        self.prefix = argv[-2] if command.name == b"CHANGES" else None
        """For changes of all keys with it."""
        self.kind = _KINDS.get(command.group, ANY_KIND)
        """Of the collections that it reads."""
        self.needed = command.kind is Kind.WRITE and self.kind == STREAM
        """True when the command fails as soon as one is not there any more: XREADGROUP needs the group."""
        self.once = False
        """True when a session keeps the answer, whatever it is."""


def awaited_by(argv: Sequence[bytes], database: int) -> Awaited:
    """Return what a command waits for; it may be inside of a ONCE, or asked for in a user's name."""
    if argv[0] == ASKED:
        return awaited_by(argv[ASKED_WORDS:], int(argv[3]))
    command = lookup(argv[0])
    assert command is not None
    if command.name != b"ONCE":
        return Awaited(command, argv, database)
    awaited = awaited_by(argv[ONCE_WORDS:], database)
    awaited.once = True
    return awaited


class Push(NamedTuple):
    """A key that is about to get an element."""

    database: int
    key: bytes
    kind: int


def pushes_of(payload: bytes) -> list[Push]:
    """Return where the commands of a payload are likely to add elements, without running them."""
    batch = decode_batch(payload) if payload[:1] == _SELECTED else None
    if not isinstance(batch, SelectedBatch):
        return []
    found = []
    for position, argv in enumerate(batch.commands):
        words = argv[ONCE_WORDS:] if argv and argv[0].upper() == ONCE else argv
        kind = _PUSHES.get(words[0].upper(), 0) if len(words) > 1 else 0
        if kind:
            chosen = [one.database for one in batch.askers if 0 <= position - one.start < one.count]
            found.append(Push(min(max([0, *chosen]), DATABASES - 1), words[1], kind))
    return found
