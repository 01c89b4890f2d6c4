"""Limits the memory of all client buffers together, and chooses which client to close beyond the limit."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice
from typing import Final

from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.scheduler import Scheduler
from balsadb.server.telemetry.event_log import event_log

BUFFERED_BYTES_MAX: Final = 128 * 1024 * 1024
"""Memory for the unfinished commands, open MULTIs and unread replies of all clients. Beyond it the largest
client is closed: each is within its own limits, but there may be thousands. Two of the longest replies, or
eight of the largest commands or transactions, fit at a time."""
PIPELINE_BYTES_MAX: Final = 24 * 1024 * 1024
"""Memory for the commands and replies of one write-blocked client. Beyond it the client is no longer read, so
one that reads only after writing its whole pipeline is deadlocked."""
PIPELINES_BYTES_HIGH: Final = 32 * 1024 * 1024
"""When all clients hold more than this, only the one that has been write-blocked longest is still read. It
finishes its pipeline within its own limit, and then the next one does."""
RESCHEDULED_MAX: Final = 16
"""Write-blocked clients that are rescheduled when one of them catches up; the sweeper reschedules all."""
LARGE_CLIENT_BYTES: Final = 64 * 1024
"""The largest client is searched among those that hold at least this much, so that the search stays fast with
thousands of small ones."""


class ClientMemoryLimit:
    """Accounts for the unfinished commands, deferred input, open MULTIs and unread replies of all clients."""

    def __init__(self, connections: Mapping[int, Client], scheduler: Scheduler) -> None:
        self._connections = connections
        self._scheduler = scheduler
        self.total_bytes = 0
        """Memory of all clients, limited by `BUFFERED_BYTES_MAX`."""
        self._large: dict[Client, None] = {}
        """Clients that hold at least `LARGE_CLIENT_BYTES`."""
        self.write_blocked: dict[Client, None] = {}
        """Clients that do not read their replies, in the order in which they stopped."""

    def update(self, connection: Client, size: int) -> None:
        """Record a client's memory use, and close the largest clients while the total is over the limit."""
        self.total_bytes += size - connection.buffered_bytes
        connection.buffered_bytes = connection.state.held_bytes = size
        if size >= LARGE_CLIENT_BYTES:
            self._large[connection] = None
        else:
            self._large.pop(connection, None)
        while self.total_bytes > BUFFERED_BYTES_MAX:
            choice = self._large or self._connections.values()
            largest = max(choice, key=lambda client: client.buffered_bytes, default=None)
            if largest is None or not largest.buffered_bytes:
                return
            self.total_bytes -= largest.buffered_bytes
            largest.buffered_bytes = 0
            self._large.pop(largest, None)
            why = f"all clients together held more than {BUFFERED_BYTES_MAX} bytes, and this one the most"
            event_log.say("client-closed", "warning", remote=largest.state.address, message=why)
            largest.drop()

    def add_write_blocked(self, connection: Client) -> None:
        """Record that a client has stopped reading, and schedule it: its input may have to be read first."""
        self.write_blocked[connection] = None
        self._scheduler.schedule(connection)

    def remove_write_blocked(self, connection: Client) -> None:
        """Record that a client reads again or has gone, and reschedule other write-blocked clients."""
        if connection in self.write_blocked:
            del self.write_blocked[connection]
            for other in islice(self.write_blocked, RESCHEDULED_MAX):
                self._scheduler.schedule(other)

    def may_hold(self, connection: Client) -> bool:
        """Return whether more input may be read from a write-blocked client."""
        if connection.buffered_bytes > PIPELINE_BYTES_MAX:
            return False
        return self.total_bytes < PIPELINES_BYTES_HIGH or next(iter(self.write_blocked), None) is connection

    def forget(self, connection: Client) -> None:
        """Remove a closed client from the accounts."""
        self.total_bytes -= connection.buffered_bytes
        connection.buffered_bytes = 0
        self._large.pop(connection, None)
        self.remove_write_blocked(connection)
