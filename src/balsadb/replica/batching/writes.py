"""Whether the writes that wait on this node become a batch now."""

from __future__ import annotations

from typing import Final

from balsadb.raft.node import Node
from balsadb.replica.batching.clients import ClientBatching
from balsadb.replica.batching.nodes import NodeBatching
from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.request import ConnectionOrder, Request

LONE_REQUESTS: Final = 2
"""Two clients alone don't wait for each other's batches: taking turns, each would be half as fast."""


class WriteBatching:
    """Is asked before each batch, and told about each one that leaves or is answered."""

    def __init__(self, node: Node, options: ReplicaOptions) -> None:
        self._node = node
        self._options = options
        self._clients = ClientBatching(options)
        self.nodes = NodeBatching(node, options)
        """Batches of other nodes wait there for this node's, while it leads."""
        self._left_ms = 0
        """When the newest batch left."""

    def wait(self, requests: int, commands: int, under_way: int, disk_idle: bool, now_ms: int) -> Wait:
        """Tell until when this many requests, with this many commands, wait.

        `under_way` is how many have left and have no answer yet.
        """
        if under_way:
            # Larger batches answer all clients earlier, also those that wait for them.
            options = self._options
            busy = not disk_idle or now_ms - self._left_ms < options.collect_ms_max
            if busy and commands < options.collect_commands_min and under_way + requests > LONE_REQUESTS:
                return Wait.PROGRESS
        else:
            wait = self._clients.wait(commands, now_ms)
            if wait is not Wait.NOT:
                return wait
        if self._node.leader == self._node.id and not self.nodes.join(commands, now_ms):
            return Wait.BRIEFLY
        return Wait.NOT

    def came(self, order: ConnectionOrder) -> None:
        """Note that a connection has sent a write."""
        self._clients.came(order)

    def left(self, now_ms: int) -> None:
        """Note that a batch has left."""
        self._left_ms = now_ms

    def answered(
        self, batch: int, newest: int, requests: list[Request], commands: int, waiting: int, now_ms: int
    ) -> None:
        """Note that a batch has run, as `ClientBatching.answered`."""
        took_ms = now_ms - self._left_ms
        self._clients.answered(batch, newest, requests, commands, waiting, took_ms, now_ms)
