"""Which keys a blocked command waits for."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from balsadb.kv.commands.spec import Command, Kind
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.batch import RUN_AS
from balsadb.kv.protocol.wrappers import run_as_database, unwrap_once, unwrap_run_as
from balsadb.kv.store.pages import LIST, SORTED_SET, STREAM

ANY_KIND: Final = -1
"""The `BlockedOn.kind` of CHANGES, which waits for a change to a key of any type."""
_KINDS: Final = {b"list": LIST, b"sorted-set": SORTED_SET, b"stream": STREAM}
"""The type of collection that a blocking command waits for, by the command's `group` in COMMAND DOCS."""


class BlockedOn:
    """The keys on which a command is blocked, and the type of value that it waits for."""

    __slots__ = ("database", "keys", "kind", "needed", "once", "prefix")

    def __init__(self, command: Command, argv: Sequence[bytes], database: int) -> None:
        self.database = database
        places = [place for spec in command.specs if b"access" in spec.access for place in spec.places(argv)]
        self.keys = tuple(dict.fromkeys([argv[place] for place in places]))
        self.prefix = argv[-2] if command.name == b"CHANGES" else None
        """The key prefix that a blocked CHANGES watches; None for other commands."""
        self.kind = _KINDS.get(command.group, ANY_KIND)
        """The type of collection that can unblock the command."""
        self.needed = command.kind is Kind.WRITE and self.kind == STREAM
        """True if the blocked command must fail when one of its keys is deleted, as XREADGROUP does."""
        self.once = False
        """True if the command is wrapped in ONCE, so its session must store a reply even on a timeout."""


def awaited_by(argv: list[bytes], database: int) -> BlockedOn:
    """Return what a command is blocked on, after unwrapping it from ONCE or ACL.AS."""
    if argv[0] == RUN_AS:
        return awaited_by(unwrap_run_as(argv), run_as_database(argv))
    command = lookup(argv[0])
    assert command is not None
    if command.name != b"ONCE":
        return BlockedOn(command, argv, database)
    awaited = awaited_by(unwrap_once(argv), database)
    awaited.once = True
    return awaited
