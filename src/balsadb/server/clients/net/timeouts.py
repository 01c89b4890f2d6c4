"""Periodically closes clients that are stuck or idle for too long, and notices those that have gone."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.replica.replica import Replica
from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.departures import check_departure
from balsadb.server.clients.net.memory_limit import ClientMemoryLimit
from balsadb.server.clients.net.scheduler import Scheduler
from balsadb.server.runtime.memory import give_back
from balsadb.server.runtime.periodic import Periodic

SWEEP_SECONDS: Final = 1.0
"""Interval between checks for stuck clients."""
SWEEP_PARTS: Final = 20
"""A sweep is split into this many parts, so that checking ten thousand clients does not stall the node."""
GIVE_BACK_BYTES: Final = 16 * 1024 * 1024
"""When client buffers have shrunk by this much, free memory is returned to the OS. Otherwise it stays in the
process, fragmented, and the next burst allocates more."""


class Sweeper:
    """Periodically checks the clients of one node, a few at a time, and closes the stuck and idle ones."""

    def __init__(
        self,
        connections: Mapping[int, Client],
        buffers: ClientMemoryLimit,
        scheduler: Scheduler,
        replica: Replica,
        idle_ms_max: int,
    ) -> None:
        self._connections = connections
        self._buffers = buffers
        self._scheduler = scheduler
        self._replica = replica
        self.idle_ms_max = idle_ms_max
        """A client that is idle for this long is closed; 0 turns the timeout off."""
        self._sweeping = Periodic(
            "looking after clients", SWEEP_SECONDS / SWEEP_PARTS, self._sweep, lambda: replica.rest.is_on
        )
        self._to_sweep: list[list[Client]] = []
        """The batches of clients that the current sweep has yet to check."""
        self.active: set[Client] = set()
        """Clients that were flushed, were stuck or held memory since the last sweep. Without an idle timeout
        only these are checked, which skips thousands of idle clients."""
        self._most_buffered = 0
        """Highest total of all client buffers that a sweep has seen since memory was last returned to the
        OS."""

    def start(self) -> None:
        """Start the periodic check for stuck and idle clients."""
        self._sweeping.start()

    def stop(self) -> None:
        """Stop the periodic check for stuck and idle clients."""
        self._sweeping.stop()

    def close_idle(self, idle_ms_max: int) -> None:
        """Set the idle timeout; 0 turns it off."""
        self.idle_ms_max = idle_ms_max

    def _sweep(self) -> None:
        for order in self._replica.long_reads.queue.orders():
            check_departure(order, self._replica.now_ms)
        if not self._to_sweep:
            clients = self.to_check()
            self._to_sweep = [clients[part::SWEEP_PARTS] for part in range(SWEEP_PARTS)]
            self._give_back()
        self.sweep(self._to_sweep.pop())

    def to_check(self) -> list[Client]:
        """Return the clients that the next sweep has to check."""
        clients = list(self._connections.values() if self.idle_ms_max else self.active)
        self.active.clear()
        return clients

    def _give_back(self) -> None:
        self._most_buffered = max(self._most_buffered, self._buffers.total_bytes)
        if self._most_buffered - self._buffers.total_bytes >= GIVE_BACK_BYTES:
            self._most_buffered = self._buffers.total_bytes
            asyncio.get_running_loop().run_in_executor(None, give_back)

    def sweep(self, connections: Sequence[Client]) -> None:
        """Close clients that are stuck or idle: they hold memory and a connection slot."""
        for connection in connections:
            try:
                self._check(connection)
            except Exception as error:
                connection.fail(error)

    def _check(self, connection: Client) -> None:
        if connection.transport is None:
            return
        now_ms = self._replica.now_ms
        if connection.stuck_since_ms:
            self.active.add(connection)
        if connection in self._buffers.write_blocked:
            self._scheduler.schedule(connection)
        if (why := connection.why_stuck(now_ms)) is not None:
            event_log.say("client-closed", "warning", remote=connection.state.address, message=why)
            connection.transport.abort()
        elif self.idle_ms_max and self._is_idle(connection, now_ms):
            connection.transport.abort()
        elif connection.buffered_bytes or connection.transport.get_write_buffer_size():
            # Recompute the client's memory use. The recorded value may be stale, because sending replies
            # updates it only while the client is write-blocked.
            connection.update_memory()
            self.active.add(connection)

    def _is_idle(self, connection: Client, now_ms: int) -> bool:
        """Return whether a client has been idle for too long, by the monotonic clock."""
        last_ms = connection.state.last_command_ms
        if last_ms != connection.noticed_ms or connection.awaits_answers:
            connection.noticed_ms, connection.quiet_since_ms = last_ms, now_ms
            return False
        return now_ms - connection.quiet_since_ms >= self.idle_ms_max
