"""HEARTBEAT: lets a waiting client tell a slow command from a node that has vanished."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from os import urandom
from typing import Final

from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.net.base import Client
from balsadb.server.runtime.periodic import Periodic

HEARTBEAT_MS: Final = 200
"""Interval between two heartbeats on a connection that waits."""
PARTS: Final = 4
"""The connections are served in this many parts, so that thousands of writes don't stall the node at once."""
FEW: Final = 64
"""Up to this many waiting connections are served all at once, which saves wake-ups."""
TOKEN_BYTES: Final = 8


class Heartbeats:
    """The connections of one node that have asked for heartbeats."""

    def __init__(self, connections: Mapping[int, Client]) -> None:
        self._connections = connections
        self._parts: list[dict[int, Client]] = [{} for _ in range(PARTS)]
        """The connections that may be waiting, by id. Idle ones are left out, so that they cost nothing."""
        self._step = 0
        """The time of the last sweep, in steps of `HEARTBEAT_MS / PARTS`."""
        self.sweeping = Periodic(
            "sending heartbeats", HEARTBEAT_MS / PARTS / 1000, self._sweep_now, self._are_few
        )

    def add(self, client: ClientState) -> bytes:
        """Turn a client's heartbeats on, and return their text.

        The text is random, so that no script and no stored value can imitate a heartbeat.
        """
        if not client.heartbeat:
            client.heartbeat = b"HEARTBEAT " + urandom(TOKEN_BYTES).hex().encode()
        connection = self._connections.get(client.id)
        if connection is not None:
            self.watch(connection)
            connection.keep_order(True)
        return client.heartbeat

    def watch(self, connection: Client) -> None:
        """Include a connection in the sweeps until it is idle."""
        connection.is_resting = False
        self._parts[connection.state.id % PARTS][connection.state.id] = connection

    def forget(self, client: ClientState) -> None:
        """Turn a client's heartbeats off."""
        client.heartbeat = b""
        self._parts[client.id % PARTS].pop(client.id, None)
        connection = self._connections.get(client.id)
        if connection is not None:
            connection.is_resting = False
            connection.keep_order(False)

    def connections(self) -> list[Client]:
        """Return the connections that have asked for heartbeats, except for idle ones."""
        return [connection for part in self._parts for connection in part.values()]

    def _sweep_now(self) -> None:
        # The timer aims at the start of a step on the loop's clock, and may fire a little early.
        self.sweep(int(asyncio.get_running_loop().time() * 1000) + HEARTBEAT_MS // PARTS // 2)

    def _are_few(self) -> bool:
        return sum(len(part) for part in self._parts) <= FEW

    def sweep(self, now_ms: int) -> None:
        """Serve the parts that are due. The clock decides, because a busy node's timers fire late."""
        step = now_ms * PARTS // HEARTBEAT_MS
        first, self._step = max(self._step + 1, step - PARTS + 1), step
        for due in range(first, step + 1):
            part = self._parts[due % PARTS]
            for number, connection in list(part.items()):
                try:
                    if not connection.beat() and part.pop(number, None) is not None:
                        connection.is_resting = True
                except Exception as error:
                    connection.fail(error)
