"""Importing this module registers `balsadb://` as a kombu transport.

It extends kombu's Redis transport in three ways:

* A worker polls its connections' sockets in an event loop. Failover can replace a connection's socket during
  a call, so the new one is registered with the loop.
* A worker writes three times per message: it pops it, records it as unacknowledged, and removes that record.
  It waits for the first write, and for the other two only when it is idle.
* A worker whose tasks take milliseconds pops several messages at a time, up to its prefetch limit
  (`worker_prefetch_multiplier`).
"""

from __future__ import annotations

import contextlib
import os
from collections import deque
from queue import Empty
from threading import RLock
from time import monotonic, time
from typing import Any, Final

from kombu.transport import TRANSPORT_ALIASES, virtual
from kombu.transport import redis as theirs
from kombu.utils.encoding import bytes_to_str
from kombu.utils.json import dumps, loads
from redis.exceptions import NoPermissionError

from balsadb.redis.connection import Connection, SSLConnection
from balsadb.redis.settings import read_url

UNREAD_MAX: Final = 1_000
"""Maximum number of unread replies to pipelined writes; at this limit, the next write waits for them."""
TAKEN_MAX: Final = 16
"""Maximum messages per pop for a worker without a prefetch limit."""
QUICK_SECONDS: Final = 0.01
"""A worker that takes longer than this per message pops one at a time, leaving the rest to other workers."""


class QoS(theirs.Channel.QoS):
    """Tracks a worker's unacknowledged messages, and records them in the database.

    If the worker crashes, other workers find the records and redeliver the messages.
    """

    def __init__(self, *args: Any, **named: Any) -> None:
        super().__init__(*args, **named)
        self._begin()

    def _begin(self) -> None:
        """Start without a connection: initially, and after a fork, which must not reuse the parent's."""
        self._pid = os.getpid()
        self._lock = RLock()  # with a thread pool, any thread may acknowledge
        self._connection: Any = None
        self._unread = 0

    def append(self, message: Any, delivery_tag: Any) -> None:
        """Record a message as unacknowledged, along with those that were popped with it."""
        if delivery_tag in self._delivered:
            return
        times: list[Any] = []
        notes: list[Any] = []
        for one in (message, *self.channel.take_others()):
            tag, where = one.delivery_tag, one.delivery_info
            times += time(), tag
            notes += tag, dumps([one._raw, where["exchange"], where["routing_key"]])
            virtual.QoS.append(self, one, tag)
        self._write(["ZADD", self.unacked_index_key, *times], ["HSET", self.unacked_key, *notes])

    def ack(self, delivery_tag: Any) -> None:
        """Acknowledge a message by removing it from the unacknowledged messages in the database."""
        self._write(["ZREM", self.unacked_index_key, delivery_tag], ["HDEL", self.unacked_key, delivery_tag])
        virtual.QoS.ack(self, delivery_tag)

    def reject(self, delivery_tag: Any, requeue: bool = False) -> None:
        """Remove a message from the unacknowledged ones, and return it to its queue if `requeue` is set."""
        self.settle()
        super().reject(delivery_tag, requeue)

    def restore_by_tag(self, *args: Any, **named: Any) -> None:
        """Put a message back into its queue."""
        self.settle()
        super().restore_by_tag(*args, **named)

    def _write(self, *commands: list[Any]) -> None:
        if self._pid != os.getpid():
            self._begin()
        for words in commands:
            words[1] = self.channel.global_keyprefix + words[1]
        with self._lock:
            if self._connection is None:
                self._connection = self.channel.pool.make_connection()
            if self._unread >= UNREAD_MAX:
                self.settle()
            self._connection.send_packed_command(
                self._connection.pack_commands([["MULTI"], *commands, ["EXEC"]])
            )
            self._unread += len(commands) + 2

    def settle(self) -> None:
        """Wait for the replies to all pipelined writes that add or remove unacknowledged messages."""
        if self._pid != os.getpid():
            self._begin()
        with self._lock:
            while self._unread:
                self._unread -= 1
                try:
                    reply = self._connection.read_response()
                except BaseException:
                    self._unread = 0  # after an error the connection discards the remaining replies
                    raise
                for result in reply if isinstance(reply, list) else ():
                    if isinstance(result, Exception):
                        raise result

    def leave(self) -> None:
        """Close the connection that is used to record unacknowledged messages."""
        with self._lock:
            if self._connection is not None:
                self._connection.disconnect()
                self._unread = 0


class BatchedPop:
    """Connection mixin that turns kombu's BRPOP into a BLMPOP of several messages."""

    at_a_time = 1
    _is_busy: bool
    _took = False
    others: tuple[bytes, list[bytes]] | None = None
    """The name of the queue that the last BLMPOP popped from, and all popped messages but the first."""

    def send_command(self, *words: Any, **options: Any) -> None:
        """Send a command, replacing BRPOP with BLMPOP if `at_a_time` is above 1."""
        if not self._is_busy:  # the handshake commands of a reconnect must not reset `_took`
            self._took = words[0] == "BRPOP" and self.at_a_time > 1
        if self._took and words[0] == "BRPOP":
            *queues, seconds = words[1:]
            words = "BLMPOP", seconds, len(queues), *queues, "RIGHT", "COUNT", self.at_a_time
        super().send_command(*words, **options)  # type: ignore[misc]

    def read_response(self, *arguments: Any, **options: Any) -> Any:
        """Return the next reply, converting BLMPOP's into the form of BRPOP's."""
        reply = super().read_response(*arguments, **options)  # type: ignore[misc]
        if self._is_busy or not self._took or reply is None:
            return reply
        queue, (first, *others) = reply
        self.others = queue, others
        return [queue, first]


class BatchedPopConnection(BatchedPop, Connection):
    """A failover connection that can pop several messages at once."""


class BatchedPopSSLConnection(BatchedPop, SSLConnection):
    """A TLS failover connection that can pop several messages at once."""


class Channel(theirs.Channel):
    """kombu's Redis channel, with failover connections."""

    QoS = QoS
    connection_class = BatchedPopConnection
    connection_class_ssl = BatchedPopSSLConnection
    socket_timeout = 60.0
    """Timeout for a call in seconds.

    It is long because a timeout is costly: Celery resends a publish that timed out, so the task may run
    twice, and a pop that times out may lose a task.
    """
    _in_poll: Any
    _takes_one = False
    _came_at = 0.0
    """When the reply to the last pop was read, in monotonic time."""

    def __init__(self, *args: Any, **named: Any) -> None:
        self._taken: deque[tuple[Any, str]] = deque()
        """Popped messages that await delivery, each with its queue."""
        super().__init__(*args, **named)

    def _connparams(self, *args: Any, **named: Any) -> dict[str, Any]:
        options = self.connection.client.transport_options
        return {**super()._connparams(*args, **named), **options.get("connection", {})}

    def _receive(self) -> bool:
        try:
            return bool(super()._receive())
        except self.connection_errors:
            # Don't let the error propagate, or the worker would requeue its tasks and restart. After
            # `disconnect`, the event loop just reconnects and resubscribes.
            self.subclient.connection.disconnect()
            return False

    def _brpop_start(self, *timeout: float) -> None:
        if self._taken:
            return
        self.client.connection.at_a_time = self._choose_number()
        super()._brpop_start(*timeout)
        waiting, place = self.client.connection, (self, self.client, "BRPOP")
        cycle = self.connection.cycle
        if waiting.is_awaited and cycle._chan_to_sock.get(place) is not waiting._sock:
            # The connection failed over while sending, and the event loop still polls the old socket.
            self._in_poll = waiting
            cycle._register(*place)

    def _choose_number(self) -> int:
        """Return how many messages to pop next. The number doubles while the worker keeps up quickly."""
        before, loop = self.client.connection.at_a_time, self.connection.cycle.loop
        slow = monotonic() - self._came_at > QUICK_SECONDS * before
        if slow or self._takes_one or not hasattr(loop, "_waker"):
            return 1
        allowed = self.qos.can_consume_max_estimate()
        return min(2 * before, TAKEN_MAX if allowed is None else max(1, allowed))

    def _brpop_read(self, **options: Any) -> Any:
        self._came_at = monotonic()
        try:
            return super()._brpop_read(**options)
        except NoPermissionError:
            if self.client.connection.at_a_time == 1:
                raise
            self._takes_one = True  # the user has ACL permission for BRPOP but not for BLMPOP
            raise Empty from None
        finally:
            # `QoS.append` normally takes the extra messages of a batched pop and records them as
            # unacknowledged. If any are left, a crash would lose them, so stop batching.
            if self.take_others():
                self._takes_one = True

    def take_others(self) -> list[Any]:
        """Return the extra messages of the last batched pop, and queue them for later delivery."""
        connection = self.client.connection
        if connection is None or connection.others is None:
            return []
        (key, items), connection.others = connection.others, None
        queue = bytes_to_str(key).removeprefix(self.global_keyprefix).rsplit(self.sep, 1)[0]
        found = [loads(bytes_to_str(item)) for item in items]
        self._taken += [(message, queue) for message in found]
        return [self.Message(message, channel=self) for message in found]

    def deliver_next(self) -> bool:
        """Deliver one extra message of a batched pop, and tell whether there was one."""
        if not self._taken:
            return False
        self.connection._deliver(*self._taken.popleft())
        return True

    def close(self) -> None:
        """Requeue the unacknowledged messages, and close all connections."""
        qos = self._qos
        if isinstance(qos, QoS):
            with contextlib.suppress(*self.connection_errors):
                qos.settle()
        super().close()
        self._disconnect_pools()  # disconnect again, because requeueing has reopened connections
        if isinstance(qos, QoS):
            qos.leave()

    def _poll_error(self, type: str, **options: Any) -> None:
        self.handlers[type]()  # read the reply instead of discarding it, since it may carry a message


class Poller(theirs.MultiChannelPoller):
    """kombu's poller, extended to deliver a batched pop's extra messages and to read pending ack replies."""

    loop: Any = None
    """The worker's event loop, if it has one."""

    def on_poll_start(self) -> None:
        """Deliver already popped messages and request more. If there were none, call `QoS.settle`."""
        delivered = [channel.deliver_next() for channel in list(self._channels)]
        super().on_poll_start()
        if any(delivered):
            self.loop._waker.wake()  # more messages may be queued, so don't block in the poll
        else:
            self._settle()

    def get(self, *arguments: Any, **options: Any) -> Any:
        """Wait for a message, without an event loop."""
        self._settle()  # up to kombu 5.5, `get` does not call `on_poll_start`
        return super().get(*arguments, **options)

    def _settle(self) -> None:
        for channel in list(self._channels):
            if isinstance(channel.qos, QoS):  # with `ack_emulation` off, kombu uses another QoS class
                channel.qos.settle()


class Transport(theirs.Transport):
    """kombu's Redis transport, configured by `balsadb://` URLs."""

    Channel = Channel
    driver_name = "balsadb"
    can_parse_url = True

    def __init__(self, client: Any, **options: Any) -> None:
        # Parse the URL, unless `client` is a cloned kombu connection whose URL is already parsed.
        if not client.hostname or "://" in client.hostname:
            found, tls = read_url(client.hostname or None)
            client.hostname = found.pop("host")
            client.virtual_host = str(found.pop("db", 0))
            client.userid = found.pop("username", client.userid)
            client.password = found.pop("password", client.password)
            client.ssl = client.ssl or ({"ssl_check_hostname": True} if tls else None)
            client.transport_options = {**client.transport_options, "connection": found}
        super().__init__(client, **options)
        self.cycle = Poller()

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        """Let an event loop wait for messages."""
        cycle, before = self.cycle, set(loop.on_tick)
        cycle.loop = loop
        super().register_with_event_loop(connection, loop)
        ours, forget = loop.on_tick - before, cycle._on_connection_disconnect

        def disconnected(connection: Any) -> None:
            forget(connection)
            # Up to version 5.5, kombu stops polling on a disconnect, so register its callbacks again.
            loop.on_tick.update(ours)

        cycle._on_connection_disconnect = disconnected

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        """Return the URL, with the password masked unless `include_password` is set."""
        client = self.client
        password = client.password if include_password else mask
        login = f"{client.userid or ''}:{password}@" if client.password else ""
        return f"balsadb{'s' if client.ssl else ''}://{login}{client.hostname}/{client.virtual_host}"


for scheme in "balsadb", "balsadbs":
    TRANSPORT_ALIASES[scheme] = f"{__name__}:Transport"
