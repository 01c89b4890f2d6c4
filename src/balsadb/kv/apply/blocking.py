"""What a command waits for that has found nothing."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.kv.commands.spec import Command, Kind
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.batch import RUN_AS, RUN_AS_ARGUMENTS
from balsadb.kv.state.session_record import ONCE_ARGUMENTS
from balsadb.kv.store.pages import LIST, SORTED_SET, STREAM

ANY_KIND: Final = -1
"""Of what clients wait for that follow changes."""
_KINDS: Final = {b"list": LIST, b"sorted-set": SORTED_SET, b"stream": STREAM}
"""What commands of a group find something in."""


class BlockedOn:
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


def awaited_by(argv: Sequence[bytes], database: int) -> BlockedOn:
    """Return what a command waits for; it may be inside of a ONCE, or asked for in a user's name."""
    if argv[0] == RUN_AS:
        return awaited_by(argv[RUN_AS_ARGUMENTS:], int(argv[3]))
    command = lookup(argv[0])
    assert command is not None
    if command.name != b"ONCE":
        return BlockedOn(command, argv, database)
    awaited = awaited_by(argv[ONCE_ARGUMENTS:], database)
    awaited.once = True
    return awaited
