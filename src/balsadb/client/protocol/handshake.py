"""The commands that a client sends on each new connection, before any call."""

from __future__ import annotations

from typing import Final

from balsadb.client.protocol.encoding import encode

ASK_FOR_TAG: Final = encode("CLERK", "HELLO")
"""Its reply describes the node and its cluster. A server that does not know it is not used."""

ASK_WITHOUT_LOGIN: Final = encode("ECHO", "is a password needed?")
"""Goes ahead of the logins, and must be refused."""

ASK_FOR_HEARTBEATS: Final = encode("HEARTBEAT")
"""Its reply is the text of the error replies that are heartbeats."""

ASK_FOR_LEASES: Final = encode("CLERK", "LEASES")
"""Lets the leader answer the connection's reads under a lease. A proxy refuses it."""

ASK_FOR_TERM: Final = encode("CLERK", "TERM")
"""Asks a follower to confirm a read."""

ASK_FOR_POSITIONS: Final = encode("CLERK", "POSITIONS")
"""Makes the node tell a subscriber its position in the log. A proxy or a node of 0.7.0 refuses it."""


class Handshake:
    """The encoded commands that give a new connection its state. Each has one reply, and must succeed."""

    __slots__ = ("database", "logins", "settings", "slot", "state")

    def __init__(self, logins: list[bytes], state: list[bytes], database: int = 0) -> None:
        self.database = database
        """The selected database, which decides the shard."""
        self.logins = logins
        """The commands up to the last AUTH, after which the client asks for a tag and for heartbeats."""
        self.state = state
        """The other commands."""
        self.settings = state
        """Those of them that a connection to a further shard needs: all but subscriptions and MONITOR."""
        self.slot = 0
        """The slot of the channels, which decides the shard in a spread database."""


def is_login(command: bytes) -> bool:
    """Tell whether an encoded command is AUTH."""
    return command.startswith(b"\r\n$4\r\nAUTH\r\n", 2)
