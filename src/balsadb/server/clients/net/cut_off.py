"""Disconnects the clients that would wait in vain at a node that is cut off (rule M5)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.replica.replica import Replica
from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.heartbeats import Heartbeats
from balsadb.server.runtime.periodic import Periodic

SWEEP_SECONDS: Final = 0.05
PLAIN_SWEEPS: Final = 20
"""Clients without heartbeats are checked in one of this many sweeps. Many reconnect at once to the same node,
and would otherwise do so twenty times a second."""


class CutOffClients:
    """Closes the connections of subscribers, client-side caches and blocked clients of a cut-off node."""

    def __init__(self, connections: Mapping[int, Client], heartbeats: Heartbeats, replica: Replica) -> None:
        self._connections = connections
        self._heartbeats = heartbeats
        self._replica = replica
        self._sweeps = 0
        """Sweeps since the node has been cut off for long."""
        self._told = False
        self.sweeping = Periodic(
            "closing clients of a cut-off node", SWEEP_SECONDS, self.sweep, lambda: replica.rest.is_on
        )

    def listeners(self) -> list[Client]:
        """Return the subscribers and client-side caches."""
        return [connection for connection in self._connections.values() if connection.state.listens]

    def close_all(self) -> None:
        """Close every connection, as if the node had stopped."""
        for connection in list(self._connections.values()):
            connection.drop()

    def sweep(self) -> None:
        """Close the connections that are due. The replica refuses the requests of HEARTBEAT clients."""
        replica = self._replica
        if not replica.contact.cut_off:
            self._sweeps, self._told = 0, False
            return
        for connection in self._heartbeats.connections():
            if connection.state.listens and not connection.say_goodbye(b"cut off"):
                connection.discard_and_close()
        if not replica.contact.cut_off_for_long:
            return
        if self._sweeps % PLAIN_SWEEPS == 0:
            for connection in list(self._connections.values()):
                if connection.state.listens or connection.is_blocked:
                    self._close(connection)
        self._sweeps += 1

    def _close(self, connection: Client) -> None:
        if not self._told:
            self._told = True
            why = "this node is cut off or far behind, and closes all clients that listen or are blocked"
            event_log.say("client-closed", "warning", remote=connection.state.address, message=why)
        connection.drop()
