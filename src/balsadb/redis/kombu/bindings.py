"""Binds queues again in a restored cluster, whose backup may be older than their bindings.

An exchange silently drops a message for which it has no binding. kombu declares each queue once for each
connection, and a failover connection outlives a restore.
"""

from __future__ import annotations

from typing import Any

from kombu.transport import redis as theirs

from balsadb.redis.kombu.limits import despite_limits
from balsadb.redis.shared_topology import SharedTopology


class Binding(theirs.Channel):
    """kombu's Redis channel, which keeps the bindings that its transport has declared."""

    _queue_bind = despite_limits(theirs.Channel._queue_bind)

    def get_table(self, exchange: str) -> Any:
        """Return the bindings of an exchange. This read may be the first call to reach a restored cluster."""
        while True:
            bound_at = self.connection.bound_at
            table = super().get_table(exchange)
            if self.closed or bound_at == SharedTopology.moves:
                return table
            self.renew_bindings()

    def renew_bindings(self) -> None:
        """Store the bindings again if the process has moved to another cluster."""
        moves = SharedTopology.moves
        if self.closed or self.connection.bound_at == moves:
            return
        for (queue, exchange, key), arguments in list(self.state.bindings.items()):
            binding = self.typeof(exchange).prepare_bind(queue, exchange, key, arguments)
            self._channel_for(queue)._queue_bind(exchange, *binding)
        self.connection.bound_at = moves

    def _channel_for(self, queue: str) -> Any:
        """In kombu 5.7, only the channel that has declared a queue knows that its binding expires."""
        return next((one for one in self.connection.channels if queue in getattr(one, "_expires", ())), self)
