"""Tells Raft whether this node has clients that wait for the writes of others (rule P7)."""

from __future__ import annotations

from typing import Final

from balsadb.kv.state.observations import Observations
from balsadb.raft.node import Node
from balsadb.replica.requests.queues import Queues

WAITING_MS: Final = 1_000
"""For about this long after its last subscribed, tracking or blocked client is gone, a node still asks the
leader to announce each commit at once, because most clients soon block again."""


class WaitingClients:
    """The subscribers, tracking clients and blocked clients of one node."""

    def __init__(self, node: Node, observed: Observations, queues: Queues) -> None:
        self.has_subscribers = False
        self._node = node
        self._observed = observed
        self._queues = queues
        self._waited_ms = -WAITING_MS
        """The last tick's time at which there were any."""

    @property
    def exist(self) -> bool:
        """Tell whether there are any. A new shard waits for commits too."""
        queues = self._queues
        return (
            self.has_subscribers
            or self._observed.tracking
            or len(queues.blocked.waiters) > 0
            or queues.shards.is_new
        )

    def tick(self, now_ms: int) -> None:
        """Tell Raft whether there have been any lately."""
        if self.exist:
            self._waited_ms = now_ms
        self._node.note_waiting(now_ms - self._waited_ms < WAITING_MS)
