"""Recognizes the copies of a FUNCTION command that a client for Redis Cluster sends to every master.

The first copy changes the functions of all shards, so the others fail. A node replies with success instead
if exactly that change has just arrived through another node. It does so once, as a master of Redis would.
"""

from __future__ import annotations

import re
from typing import Final

from balsadb.kv.commands.functions import dumped_sources
from balsadb.lua.functions import split_library
from balsadb.protocol.command_slots import upper_name
from balsadb.protocol.limits import LIBRARIES_MAX
from balsadb.protocol.reply import OK, ErrorReply, Reply
from balsadb.protocol.wrappers import unwrap_once
from balsadb.replica.replica import Replica

COPY_MS_MAX: Final = 30_000
"""For this long after a change, a node expects its copy."""
_DONE_BEFORE: Final = re.compile(rb"ERR Library (not found|\S+ already exists)")


class Broadcasts:
    """Follows the libraries that this node has applied."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._libraries = replica.machine.state.libraries
        self._expected: dict[bytes, int] = {}
        """When each library appeared or vanished, until a client of this node has asked for that."""

    def look(self) -> None:
        """Note the changes since the last call."""
        replica = self._replica
        before = self._libraries
        self._libraries = replica.machine.state.libraries
        if self._libraries is not before and replica.view.shards.spread & 1 and not replica.loading:
            names = {one.name for one in before.kept} ^ {one.name for one in self._libraries.kept}
            newest = sorted(self._expected.items(), key=lambda item: item[1])[-LIBRARIES_MAX:]
            self._expected = dict(newest) | dict.fromkeys(names, replica.now_ms)

    def settle(self, argv: list[bytes], reply: Reply) -> Reply:
        """Return what a client gets for a change of the functions. One in a session is never a copy."""
        has_failed = isinstance(reply, ErrorReply)
        command = unwrap_once(argv)
        if isinstance(reply, ErrorReply) and not (command is argv and _DONE_BEFORE.fullmatch(reply.text)):
            return reply
        self.look()
        wanted = self._wanted(command)
        present = {one.name: one.source for one in self._libraries.kept}
        since_ms = self._replica.now_ms - COPY_MS_MAX
        is_copy = all(
            present.get(name) == source and self._expected.get(name, since_ms) > since_ms
            for name, source in wanted.items()
        )
        if has_failed and not is_copy:
            return reply
        for name in wanted:
            self._expected.pop(name, None)
        return next(iter(wanted)) if upper_name(command[1:]) == b"LOAD" else OK

    def _wanted(self, argv: list[bytes]) -> dict[bytes, bytes | None]:
        """Return the source of each library that a well-formed command changes; None if it deletes it."""
        action = upper_name(argv[1:])
        if action == b"DELETE":
            return {argv[2]: None}
        wanted: dict[bytes, bytes | None] = {}
        if b"FLUSH" in (action, upper_name(argv[3:])):
            wanted = dict.fromkeys(self._expected)
        sources = [argv[-1]] if action == b"LOAD" else []
        if action == b"RESTORE":
            dumped = dumped_sources(argv[2], self._replica.view.features)
            sources = [one for one in dumped if isinstance(one, bytes)]
        return wanted | {split_library(source)[0]: source for source in sources}
