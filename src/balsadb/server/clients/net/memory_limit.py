"""How much memory the clients take together, and which of them has to give way when that is too much."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice
from typing import Final

from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.scheduler import Scheduler
from balsadb.server.telemetry.event_log import event_log

BUFFERED_BYTES_MAX: Final = 128 * 1024 * 1024
"""Memory for the unfinished commands, open MULTIs and unread replies of all clients. Past it the greatest of
these clients is closed: each is within its own bounds, but there may be thousands of them. Two of the longest
replies, or eight of the largest commands or transactions, fit in at a time."""
PIPELINE_BYTES_MAX: Final = 24 * 1024 * 1024
"""Bytes that may be held of a client that is behind, commands and replies together. Past it the client is not
read, and if it does not begin to read either, it never will."""
PIPELINES_BYTES_HIGH: Final = 32 * 1024 * 1024
"""With more than this only the client that is behind for longest may write on before it reads. It comes to an
end of it within its own bound, and then the next one does."""
HANDED_ON_MAX: Final = 16
"""Other clients that are looked at when one has caught up; the sweep looks at all."""
GREAT_BYTES: Final = 64 * 1024
"""The greatest client is sought among those that hold as much, so that seeking it takes no time when there
are thousands of others."""


class ClientMemoryLimit:
    """Unfinished commands, input that waits, open MULTIs and unread replies of all clients."""

    def __init__(self, connections: Mapping[int, Client], scheduler: Scheduler) -> None:
        self._connections = connections
        self._scheduler = scheduler
        self.total_bytes = 0
        """As `BUFFERED_BYTES_MAX` bounds it."""
        self._great: dict[Client, None] = {}
        """Clients that hold `GREAT_BYTES` or more: the greatest is one of them, if there are any."""
        self.behind: dict[Client, None] = {}
        """Clients that do not read their replies, in the order in which they stopped."""

    def weigh(self, connection: Client, size: int) -> None:
        """Note how much memory a client takes, and close the greatest when all take too much."""
        self.total_bytes += size - connection.buffered_bytes
        connection.buffered_bytes = connection.state.held_bytes = size
        if size >= GREAT_BYTES:
            self._great[connection] = None
        else:
            self._great.pop(connection, None)
        while self.total_bytes > BUFFERED_BYTES_MAX:
            choice = self._great or self._connections.values()
            greatest = max(choice, key=lambda client: client.buffered_bytes, default=None)
            if greatest is None or not greatest.buffered_bytes:
                return
            self.total_bytes -= greatest.buffered_bytes
            greatest.buffered_bytes = 0
            self._great.pop(greatest, None)
            why = f"all clients together held more than {BUFFERED_BYTES_MAX} bytes, and this one the most"
            event_log.say("client-closed", "warning", remote=greatest.state.address, message=why)
            greatest.drop()

    def fell_behind(self, connection: Client) -> None:
        """Note that a client does not read its replies; it may have to be read for that."""
        self.behind[connection] = None
        self._scheduler.go_on_later(connection)

    def caught_up(self, connection: Client) -> None:
        """Note that it does, or that it has gone; so there may be room for what others write."""
        if connection in self.behind:
            del self.behind[connection]
            for other in islice(self.behind, HANDED_ON_MAX):
                self._scheduler.go_on_later(other)

    def may_hold(self, connection: Client) -> bool:
        """Tell whether more may be read from a client that is behind."""
        if connection.buffered_bytes > PIPELINE_BYTES_MAX:
            return False
        return self.total_bytes < PIPELINES_BYTES_HIGH or next(iter(self.behind), None) is connection

    def forget(self, connection: Client) -> None:
        """Note that a client has gone."""
        self.total_bytes -= connection.buffered_bytes
        connection.buffered_bytes = 0
        self._great.pop(connection, None)
        self.caught_up(connection)
