"""Tells how to run each command. The safe default is a write."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from balsadb.client.protocol.command_table import having
from balsadb.client.protocol.encoding import (
    CONNECTION_STATE,
    NODE_COMMANDS,
    NODE_QUESTIONS,
    NODE_READS,
    READS,
    TIMEOUT_AFTER_BLOCK,
    TIMEOUT_AT,
)
from balsadb.protocol.limits import NAME_BYTES_MAX

QUICK_WRITE: Final = 0
"""Runs in a session, and delays a node's other writes no longer than it takes to apply."""
WRITE: Final = 1
"""Runs in a session: a script, or a command that this release does not know."""
QUICK_READ: Final = 2
"""Reads keys in a short time. It is simply retried, and can also run in a session."""
READ: Final = 3
"""Any other read of keys."""
QUICK_ASK: Final = 4
ASK: Final = 5
"""Reads no keys, so its order among writes does not matter."""
OTHER: Final = 6
"""Concerns the connection or the node, or may block. `FailoverConnection` handles each by name."""

_ROUTES: Final[dict[bytes, int]] = {
    spelling: route
    for route, names in (
        (QUICK_WRITE, list(having(b"write"))),
        (WRITE, list(having(b"write", b"script"))),
        (READ, list(READS)),
        (QUICK_READ, list(having(b"quick", b"once"))),
        (READ, [b"DBSIZE"]),  # in a spread database it can't run in a session
        (ASK, list(NODE_QUESTIONS)),
        (QUICK_ASK, b"ECHO PING TIME".split()),
        (OTHER, [*CONNECTION_STATE, *NODE_COMMANDS, *TIMEOUT_AT, *TIMEOUT_AFTER_BLOCK, b"FUNCTION"]),
    )
    for name in names
    for spelling in (name, name.lower())
}
"""Routes by command name. A later row overrides an earlier one."""

NEAR_COMMANDS: Final = 16
"""A read runs in the session if a write follows within this many commands. Otherwise that write would have to
wait for the read's reply, which costs a pipeline of alternating reads and writes a round trip for each
pair."""

OF_NODES: Final = b"CLERK", b"HEARTBEAT"
"""The commands between a core and a node, which are never passed on."""
ON_OTHERS: Final = frozenset(b"KILL PAUSE UNBLOCK UNPAUSE".split())
"""The subcommands of CLIENT that act on other connections of a node, and can't be retried."""


def name_of(word: bytes) -> bytes:
    """Return the name of a command or subcommand in upper case; empty if it is too long to be one."""
    return word.upper() if len(word) <= NAME_BYTES_MAX else b""


def route_of(argv: list[bytes]) -> int:
    """Return how to run a command."""
    route = _ROUTES.get(argv[0], -1)
    if route < 0:
        route = _ROUTES.get(name_of(argv[0]), WRITE)
    if route == OTHER and len(argv) > 1 and name_of(argv[1]) in NODE_READS.get(name_of(argv[0]), ()):
        return READ
    return route


def is_write_near(commands: Iterable[list[bytes]]) -> bool:
    """Tell whether one of the first `NEAR_COMMANDS` is a write, with only quick reads before it."""
    left = NEAR_COMMANDS
    for argv in commands:
        route = route_of(argv)
        left -= 1
        if route != QUICK_READ or not left:
            return route <= WRITE
    return False
