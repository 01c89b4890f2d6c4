"""Stops the long reads that nobody waits for.

A node stops a read when its connection closes. The other calls of that connection are then sent again, so it
is closed only if their callers can't notice that. The connection stays open, and the read continues, while
one of these is waiting for its reply:

* an administrative command, `FT.CURSOR`, or a write with `sessions=False`;
* a pipeline in which a write follows a read;
* a write whose session is about to expire.
"""

from __future__ import annotations

from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.context import Context
from balsadb.client.core.shard.call_queue import CallQueue
from balsadb.client.core.shard.connections import Connections
from balsadb.client.protocol.encoding import Kind, unchecked
from balsadb.errors import CommandError

LONG_SECONDS: Final = 0.1
"""A read that was sent less than this long ago will probably end before a new connection could be opened."""
RESEND_SECONDS: Final = 3.0
"""A write is sent again only if its session lasts for this long, or for a third of its TTL."""

_LEAVE: Final = unchecked(Kind.READ, [b"CLERK", b"LEAVE"])
_CLIENT_LEFT: Final = "TRYAGAIN the client has closed its sending side, so its long read was stopped"


class AbandonedReads:
    """Watches the connections of one shard's client."""

    def __init__(self, context: Context, queue: CallQueue, connections: Connections) -> None:
        self._context = context
        self._queue = queue
        self._connections = connections
        self._told = 0  # the number of the connection that has last got CLERK LEAVE

    def stop(self, connection: Connection, min_seconds: float) -> None:
        """Close a connection whose node has worked on an abandoned read for at least `min_seconds`."""
        now = self._context.now
        calls = connection.calls()
        read = _first_long_read(calls)
        if read is None or not read.done or now < read.first_sent + min_seconds:
            return
        if _can_be_resent([call for call in calls if not call.done], now):
            self._connections.close(connection, "another call's long read was stopped")

    def stop_all(self) -> None:
        """Close all such connections now, since a blocking frontend does no I/O until its next call."""
        for connection in self._connections.all:
            self.stop(connection, 0.0)

    def follow_departure(self, connection: Connection) -> None:
        """Limit the long reads of a proxy's client whose input has ended."""
        context = self._context
        calls = [call for call in connection.calls() if not call.done]
        read = _first_long_read(calls)
        if read is None or context.now < read.first_sent + LONG_SECONDS:
            return
        if context.now >= max(read.first_sent, context.left_at) + context.linger:
            for call in calls:
                if call.command.is_long_read:
                    self._queue.fail(call, CommandError(_CLIENT_LEFT))
        elif connection.number != self._told:
            self._told = connection.number
            notice = Call(_LEAVE, Kind.READ, context.now)
            notice.done = True  # its reply is ignored
            connection.send([notice], False, self._connections.listens)


def _first_long_read(calls: list[Call]) -> Call | None:
    for call in calls:
        if call.command.is_long_read:
            return call
    return None


def _can_be_resent(calls: list[Call], now: float) -> bool:
    """Tell whether another attempt of these calls gets the results that the present one would."""
    has_ordered_read = False
    for call in calls:
        session = call.session
        if call.kind is Kind.PLAIN or call.command.moves_cursor:
            return False
        if session is not None and session.is_stale(now + min(RESEND_SECONDS, session.guaranteed / 3)):
            return False
        if call.ordered and call.kind is Kind.READ:
            has_ordered_read = True
        elif call.ordered and has_ordered_read:
            return False  # the read would see a write that follows it in its pipeline
    return True
