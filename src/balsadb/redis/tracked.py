"""A connection whose reads the node tracks, for a cache in the client."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import redis

from balsadb.redis.parsers import make_reader, read_frame


class TrackedConnection:
    """A connection with CLIENT TRACKING, outside its pool. It serves one thread at a time.

    Invalidations are read only during `ask`. Those of the writes that a read has seen may follow the read's
    reply, in a pipeline. They precede the reply to any command that is sent after that
    reply has arrived.
    """

    def __init__(self, pool: Any, invalidate: Callable[[list[bytes] | None], None]) -> None:
        """`invalidate` gets the keys that have changed, or None if any may have."""
        reader = make_reader(redis.ResponseError)
        self._connection = pool.connection_class(**pool.connection_kwargs)
        self._conversation = self._connection._conversation
        self._conversation.on_invalidation = lambda frame: invalidate(read_frame(reader, frame, False)[1])
        self._moves = -1

    def open(self) -> None:
        """Connect, and begin to track. In a spread database the node refuses that."""
        self._connection.connect()
        self.ask([("PING",)])  # moves to the leader, which a connection that tracks no longer does
        self.ask([("HELLO", 3), ("CLIENT", "TRACKING", "ON")])
        self._moves = self._conversation.driver.core.status.moves

    @property
    def is_intact(self) -> bool:
        """Tell whether one node has tracked all reads since `open`, and has all keys."""
        status = self._conversation.driver.core.status
        return self._conversation.is_tracking and status.moves == self._moves and not status.is_spread

    def ask(self, commands: Sequence[Sequence[Any]]) -> list[Any]:
        """Return the replies to a pipeline. After an exception, the connection must be closed."""
        connection = self._connection
        connection.send_packed_command(connection.pack_commands(commands))
        return [connection.read_response() for _ in commands]

    def close(self) -> None:
        """Close the socket."""
        self._connection.disconnect()
