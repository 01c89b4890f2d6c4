"""The places of connections that have not logged in."""

from __future__ import annotations

from typing import Final, Protocol

SHARE: Final = 4
"""A quarter of the places is for connections that have not logged in."""
STRANGERS_MIN: Final = 8
"""At least this many may be there at once, on a node with few places."""


class PreAuthConnection(Protocol):
    """A `login_connection.LoginConnection`."""

    checking: bool

    def drop(self) -> None: ...


class PreAuthConnections:
    """The connections that have not logged in, the oldest first, within their share of the places."""

    def __init__(self, clients_max: int) -> None:
        self._max = max(STRANGERS_MIN, clients_max // SHARE)
        self._connections: dict[PreAuthConnection, None] = {}

    def __len__(self) -> int:
        """Return how many there are."""
        return len(self._connections)

    def add(self, connection: PreAuthConnection, has_room: bool) -> bool:
        """Take one more, in place of the oldest one that says nothing if need be; False: there is no place.

        `has_room` tells whether all connections together, of clients as well, may be one more. Were the
        oldest one kept, a client that opens connections and leaves them would shut all others out.
        """
        if len(self._connections) >= self._max or not has_room:
            idle = next((other for other in self._connections if not other.checking), None)
            if idle is None:
                return False
            idle.drop()
        self._connections[connection] = None
        return True

    def discard(self, connection: PreAuthConnection) -> None:
        """Forget one that has logged in or gone."""
        self._connections.pop(connection, None)

    def close(self) -> None:
        """Close them all."""
        for connection in list(self._connections):
            connection.drop()
