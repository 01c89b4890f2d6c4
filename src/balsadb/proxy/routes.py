"""Tells the proxy how to run each command. The safe default is a write."""

from __future__ import annotations

from typing import Final

from balsadb.client.connection_state import SUBSCRIBING
from balsadb.client.encoding import (
    BLOCKING_READS,
    CONNECTION_STATE,
    NODE_COMMANDS,
    NODE_READS,
    READS,
    TIMEOUT_AT,
)
from balsadb.kv.protocol.limits import NAME_BYTES_MAX
from balsadb.resp.parser import ARGUMENT_TOO_LONG, COMMAND_TOO_LONG, NO_MEMORY, TOO_MANY_ARGUMENTS

WRITE: Final = 0
"""Runs in a session."""
READ: Final = 1
"""Reads keys. It is simply retried, and can also run in a session."""
SCAN: Final = 2
"""Like `READ`, but can't run in a session."""
ASK: Final = 3
"""Reads no keys, so its order among writes does not matter."""
OTHER: Final = 4
"""Concerns the connection, or may block. `ProxyClient` handles each by name."""

_SCANS: Final = b"DBSIZE HSCAN INFO KEYS OBJECT RANDOMKEY SCAN SSCAN ZSCAN".split()
_ASKS: Final = b"CLUSTER COMMAND ECHO LASTSAVE PING PUBSUB ROLE SENTINEL TIME".split()
_DISCARDED: Final = ARGUMENT_TOO_LONG, COMMAND_TOO_LONG, NO_MEMORY, TOO_MANY_ARGUMENTS
"""The parser's placeholders for oversized commands. A node answers each with the right error."""
_ROUTES: Final[dict[bytes, int]] = {
    spelling: route
    for route, names in (
        (WRITE, b"SET DEL INCR INCRBY EXPIRE LPUSH RPUSH HSET SADD ZADD XADD PUBLISH EVAL EVALSHA".split()),
        (READ, list(READS)),
        (SCAN, _SCANS),
        (ASK, [*_ASKS, *_DISCARDED]),
        (OTHER, [*CONNECTION_STATE, *NODE_COMMANDS, *TIMEOUT_AT, *BLOCKING_READS, b"CHANGES"]),
    )
    for name in names
    for spelling in (name, name.lower())
}
"""Routes by command name. Common writes are listed only to spare the conversion to upper case."""

OF_CONNECTION: Final = frozenset(
    b"CACHING GETNAME GETREDIR ID INFO LIST NO-EVICT NO-TOUCH SETINFO SETNAME TRACKING TRACKINGINFO".split()
)
"""The subcommands of CLIENT that read or change the state of their connection, and can be retried."""
ON_OTHERS: Final = frozenset(b"KILL PAUSE UNBLOCK UNPAUSE".split())
"""The subcommands of CLIENT that act on other connections of a node, and can't be retried."""
STATEFUL: Final = frozenset([*SUBSCRIBING, *b"MONITOR READONLY READWRITE UNWATCH WATCH".split()])
"""The commands besides CLIENT that give a connection a state which clients can't share."""


def name_of(word: bytes) -> bytes:
    """Return the name of a command or subcommand in upper case; empty if it is too long to be one."""
    return word.upper() if len(word) <= NAME_BYTES_MAX else b""


def route_of(argv: list[bytes]) -> int:
    """Return how to run a command."""
    route = _ROUTES.get(argv[0], -1)
    if route < 0:
        route = _ROUTES.get(name_of(argv[0]), WRITE)
    if route == OTHER and len(argv) > 1 and name_of(argv[1]) in NODE_READS.get(name_of(argv[0]), ()):
        return SCAN
    return route
