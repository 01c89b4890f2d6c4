"""Limits the number of unauthenticated connections."""

from __future__ import annotations

from typing import Final, Protocol

SHARE: Final = 4
"""Unauthenticated connections are limited to `maxclients` divided by this."""
CONNECTIONS_MIN: Final = 8
"""Minimum limit on unauthenticated connections, however low `maxclients` is."""


class PreAuthConnection(Protocol):
    """The part of `preauth_connection.LoginConnection` that `PreAuthConnections` uses."""

    checking: bool

    def drop(self) -> None: ...


class PreAuthConnections:
    """The unauthenticated connections, oldest first, within their share of `maxclients`."""

    def __init__(self, clients_max: int) -> None:
        self._max = max(CONNECTIONS_MIN, clients_max // SHARE)
        self._connections: dict[PreAuthConnection, None] = {}

    def __len__(self) -> int:
        """Return the number of unauthenticated connections."""
        return len(self._connections)

    def add(self, connection: PreAuthConnection, has_room: bool) -> bool:
        """Add a connection, evicting the oldest idle one if necessary; return False if there is no slot.

        `has_room` says whether `maxclients` allows one more connection of any kind. Without eviction, a
        client that opens connections and abandons them would lock all others out.
        """
        if len(self._connections) >= self._max or not has_room:
            idle = next((other for other in self._connections if not other.checking), None)
            if idle is None:
                return False
            idle.drop()
        self._connections[connection] = None
        return True

    def discard(self, connection: PreAuthConnection) -> None:
        """Forget a connection that has logged in or closed."""
        self._connections.pop(connection, None)

    def close(self) -> None:
        """Close all unauthenticated connections."""
        for connection in list(self._connections):
            connection.drop()
