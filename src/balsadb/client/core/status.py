"""What a frontend may ask about a router. Nothing here changes anything."""

from __future__ import annotations

from math import inf

from balsadb.client.core.call import Address, Call
from balsadb.client.core.cluster.cluster_map import Shard
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.context import Context
from balsadb.client.core.session import Session
from balsadb.client.core.shard.client import ShardClient
from balsadb.client.core.shard.followers import CONNECT_SECONDS


class Status:
    """A view of a router's clients, the first of which is the main one."""

    def __init__(
        self, context: Context, clients: list[ShardClient], connections: dict[int, Connection]
    ) -> None:
        self._context = context
        self._clients = clients
        self._main = clients[0]
        self._connections = connections

    # ------------------------------------------------------------------ the main client

    @property
    def server(self) -> Address | None:
        """The server of the open connection that takes new calls; None if there is none."""
        connection = self._main.connections.current
        return connection.address if connection is not None and connection.is_open else None

    @property
    def user(self) -> object:
        """What tells that connection's user from a deleted one of the same name; None if it is not known."""
        connection = self._main.connections.current
        if connection is None or not connection.is_open or connection.greetings:
            return None
        return connection.hello.user

    @property
    def session(self) -> Session | None:
        """The session for new writes."""
        return self._main.keeper.session

    @property
    def was_shut_out(self) -> bool:
        """Tell whether the servers rejected the handshake, and none has accepted it since."""
        return self._main.connector.was_shut_out

    @property
    def moves(self) -> int:
        """Number of times that another connection was chosen for new calls."""
        return self._main.connections.moves

    @property
    def is_spread(self) -> bool:
        """Tell whether the database is known to be spread."""
        return self._main.cursor.database in self._main.cursor.cluster.spreads

    def describe_servers(self) -> str:
        """Return the error message for when no server is reachable."""
        return self._main.cursor.failures.describe(self._main.cursor.servers)

    # ------------------------------------------------------------------ all clients

    @property
    def retries(self) -> int:
        """Number of times that a call was sent again."""
        return self._context.retries

    @property
    def has_unsent(self) -> bool:
        """Tell whether a call waits to be sent."""
        for client in self._clients:  # noqa: SIM110 (a generator would cost each call of balsadb.redis)
            if client.queue.ready or client.queue.held:
                return True
        return False

    @property
    def has_calls(self) -> bool:
        """Tell whether a call is pending."""
        return any(client.queue.count for client in self._clients)

    @property
    def is_blocked(self) -> bool:
        """Tell whether a pending call may block."""
        return any(client.queue.blocked for client in self._clients)

    @property
    def is_busy(self) -> bool:
        """Tell whether a call is pending, or a connection awaits the reply to one that was given up."""
        return self.has_calls or any(client.connections.in_flight() for client in self._clients)

    @property
    def has_long_read(self) -> bool:
        """Tell whether a new call may have to wait behind a long read."""
        return any(call.command.is_long_read for client in self._clients for call in client.pending())

    def awaits(self, number: int) -> bool:
        """Tell whether anything is expected on a connection."""
        connection = self._connections.get(number)
        if connection is None:
            return number in self._main.followers.awaited
        listens = self._clients[connection.shard].connections.listens
        return listens or bool(connection.sent or connection.greetings)

    def login_seconds(self, shard: int, now: float, at_least: float) -> float:
        """Return how long a frontend that logs in on its own may take for a `Connect`."""
        if shard < 0:
            return CONNECT_SECONDS
        client = self._clients[shard]
        deadline = max([call.deadline for call in client.pending() if call.then is None], default=inf)
        return min(client.cursor.handshake_timeout(), max(deadline - now, at_least))

    def down_shards(self, now: float) -> list[tuple[Shard, int]]:
        """Return the shards whose circuit breaker is open, each with one of its slots."""
        cursors = [client.cursor for client in self._clients]
        return [(cursor.shard, cursor.slot) for cursor in cursors if now < cursor.shard.down_until]

    def behind_large_reply(self, size: int) -> list[Call] | None:
        """Return the calls behind a raw reply of at least `size` bytes that is arriving; None without one."""
        for client in self._clients:
            connection = client.connections.current
            if connection is not None and connection.arriving_bytes >= size:
                return client.pending()[1:]
        return None
