"""The administrative commands, which concern one shard although they name no key."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from balsadb.client.protocol.history import Pin
from balsadb.protocol.command_slots import upper_name

CHANGES: Final = {
    b"CLIENT": b"KILL PAUSE UNPAUSE".split(),
    b"CONFIG": b"RESETSTAT REWRITE SET".split(),
    b"FUNCTION": [b"KILL"],
    b"LATENCY": [b"RESET"],
    b"RAFT": b"ADD FINISH REMOVE REPLACE SHARD SNAPSHOT TRANSFER".split(),
    b"SCRIPT": b"FLUSH KILL".split(),
    b"SLOWLOG": [b"RESET"],
}
"""The subcommands that change a shard, by command."""
_OF_OPERATORS: Final = re.compile(
    rb"(?i)acllog-|latency-monitor-|maxmemory($|-db|-policy)|read-leases|script-max-|slowlog-|timeout|tracking-"
)
"""The settings that have an effect, except `notify-keyspace-events`, which libraries set for their keys."""
_LIMIT: Final = re.compile(rb"(?i)maxmemory(?:-policy)?(?:-db(\d|1[0-5]))?")


class ShardPin(Pin):
    """Makes the core check the shard before it sends administrative commands."""

    __slots__ = ("commands", "inner")

    def __init__(self, commands: list[list[bytes]], inner: Pin | None = None) -> None:
        super().__init__()
        self.commands = commands
        self.inner = inner
        """The pin of a transaction's watches."""


def pin_for(argv: list[bytes]) -> ShardPin | None:
    """Return the pin of an administrative command; None for any other."""
    if upper_name(argv) not in CHANGES:
        return None
    return ShardPin([argv]) if changes_shard(argv) or settings_named(argv) else None


def changes_shard(argv: Sequence[bytes]) -> bool:
    """Tell whether a command changes the settings, members, clients or statistics of a shard."""
    subcommand = upper_name(argv[1:2])
    if subcommand == b"SET":
        return any(map(_OF_OPERATORS.match, settings_named(argv)))
    return subcommand in CHANGES.get(upper_name(argv), ())


def settings_named(argv: Sequence[bytes]) -> Sequence[bytes]:
    """Return the names in a CONFIG SET, or the patterns in a CONFIG GET."""
    step = {b"GET": 1, b"SET": 2}.get(upper_name(argv[1:2]))
    return argv[2::step] if step and upper_name(argv) == b"CONFIG" else ()


def limited_databases(argv: Sequence[bytes], selected: Sequence[int]) -> list[int]:
    """Return the databases whose limit or policy a command names. `maxmemory` stands for the `selected`."""
    found = filter(None, map(_LIMIT.fullmatch, settings_named(argv)))
    return [number for name in found for number in ([int(name[1])] if name[1] else selected)]
