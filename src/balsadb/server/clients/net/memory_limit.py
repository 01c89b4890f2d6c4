"""Limits the memory of all client buffers together, and chooses which client to close beyond the limit."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.scheduler import Scheduler

BUFFERED_BYTES_MAX: Final = 128 * 1024 * 1024
"""Limit on the total memory of all clients' unfinished commands, open MULTIs and unread replies.

The effective limit is this value plus `LARGEST_FACTOR` times the largest single command, transaction or
reply. Beyond it, the node discards the unfinished command of the client that holds the most memory, or closes
that client if the command is less than half of its memory. Per-client limits are not enough, because there
may be thousands of clients.
"""
LARGEST_FACTOR: Final = 2
PIPELINE_BYTES_MAX: Final = 24 * 1024 * 1024
"""Memory limit for the commands and replies of one client that is not reading its replies. Beyond it the node
stops reading from the client, which deadlocks a client that writes its whole pipeline before reading."""
PIPELINES_BYTES_HIGH: Final = 32 * 1024 * 1024
"""When all client buffers together exceed this, the node reads from only one of the clients that are not
reading their replies: the one that stopped first. So these clients finish writing their pipelines one by
one."""
HEAVY_READS_BYTES_HIGH: Final = 32 * 1024 * 1024
"""When all client buffers together exceed this, reads with many arguments are parsed one after another."""
RESCHEDULED_MAX: Final = 16
"""When a write-blocked client catches up or disconnects, this many other write-blocked clients get a time
slice at once. The rest get one from `timeouts.Sweeper`."""
LARGE_CLIENT_BYTES: Final = 64 * 1024
"""Clients that hold at least this much memory are kept in a separate set, so that finding the largest client
stays fast with thousands of small ones."""


class ClientMemoryLimit:
    """Accounts for the unfinished commands, deferred input, open MULTIs and unread replies of all clients."""

    def __init__(self, connections: Mapping[int, Client], scheduler: Scheduler) -> None:
        self._connections = connections
        self._scheduler = scheduler
        self.evicted = 0
        """Clients that were closed because of the limit."""
        self.total_bytes = 0
        """Memory of all clients, limited by `BUFFERED_BYTES_MAX`."""
        self._large: dict[Client, None] = {}
        """Clients that hold at least `LARGE_CLIENT_BYTES`."""
        self.write_blocked: dict[Client, None] = {}
        """Clients that are not reading their replies, in the order in which they stopped reading."""

    def update(self, connection: Client, size: int) -> None:
        """Record a client's memory use, and enforce the limit on the total.

        While the total is too high, take the client that holds the most memory, and discard its unfinished
        command if that frees at least half of that memory; otherwise close the client.
        """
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
            extra = LARGEST_FACTOR * max([client.largest_bytes for client in choice])
            if self.total_bytes <= BUFFERED_BYTES_MAX + extra:
                return
            if largest.shed_command():
                continue
            self.total_bytes -= largest.buffered_bytes
            largest.buffered_bytes = 0
            self._large.pop(largest, None)
            why = f"all clients together held more than {BUFFERED_BYTES_MAX} bytes, and this one the most"
            event_log.say("client-closed", "warning", remote=largest.state.address, message=why)
            self.evicted += 1
            largest.drop()

    def add_write_blocked(self, connection: Client) -> None:
        """Record that a client has stopped reading replies; schedule it so that its input is still read."""
        self.write_blocked[connection] = None
        self._scheduler.schedule(connection)

    def remove_write_blocked(self, connection: Client) -> None:
        """Record that a client is no longer write-blocked; schedule those that still are, to read input."""
        if connection in self.write_blocked:
            del self.write_blocked[connection]
            for other in islice(self.write_blocked, RESCHEDULED_MAX):
                self._scheduler.schedule(other)

    def may_hold(self, connection: Client) -> bool:
        """Return whether the memory limits allow more input from a client that is not reading its replies."""
        if connection.buffered_bytes - connection.command_bytes > PIPELINE_BYTES_MAX:
            return False
        return self.total_bytes < PIPELINES_BYTES_HIGH or next(iter(self.write_blocked), None) is connection

    def forget(self, connection: Client) -> None:
        """Subtract a closed client's memory from the total, and stop tracking the client."""
        self.total_bytes -= connection.buffered_bytes
        connection.buffered_bytes = 0
        self._large.pop(connection, None)
        self.remove_write_blocked(connection)
