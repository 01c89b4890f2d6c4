"""kombu's transport for `balsadb://`, which this module makes known to it when it is imported.

It is kombu's own for Redis, with three differences:

* A worker waits for the sockets of its connections in an event loop. A connection here may have another
  socket after a call, so that has to be told to the loop.
* For each message a worker writes three times: it takes it, notes that it has it, and removes that note. It
  waits for the first of these, and for the other two only when it has nothing else to do.
* A worker whose tasks take milliseconds takes several messages at a time, as many as it may have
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
"""This many answers may wait to be read; then a note waits for those before it."""
TAKEN_MAX: Final = 16
"""Messages that are taken at a time where a worker may have any number."""
QUICK_SECONDS: Final = 0.01
"""A worker that takes longer for a message takes one at a time, and leaves the others to other workers."""


class QoS(theirs.Channel.QoS):
    """What a worker has taken and not acknowledged, which is also noted in the database.

    After a crash of the worker others find the note and take the message again.
    """

    def __init__(self, *args: Any, **named: Any) -> None:
        super().__init__(*args, **named)
        self._begin()

    def _begin(self) -> None:
        """Have no connection, as at first and after a fork: its socket and its answers are the parent's."""
        self._pid = os.getpid()
        self._lock = RLock()  # pools of threads acknowledge in any of them
        self._connection: Any = None
        self._unread = 0

    def append(self, message: Any, delivery_tag: Any) -> None:
        """Note that this worker has a message, and those that came with it."""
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
        """Remove that note."""
        self._write(["ZREM", self.unacked_index_key, delivery_tag], ["HDEL", self.unacked_key, delivery_tag])
        virtual.QoS.ack(self, delivery_tag)

    def reject(self, delivery_tag: Any, requeue: bool = False) -> None:
        """Remove the note of a message that the consumer refuses, or put the message back into its queue."""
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
        """Wait until all notes are in the database."""
        if self._pid != os.getpid():
            self._begin()
        with self._lock:
            while self._unread:
                self._unread -= 1
                try:
                    reply = self._connection.read_response()
                except BaseException:
                    self._unread = 0  # the connection has forgotten the others
                    raise
                for result in reply if isinstance(reply, list) else ():
                    if isinstance(result, Exception):
                        raise result

    def leave(self) -> None:
        """Close the connection."""
        with self._lock:
            if self._connection is not None:
                self._connection.disconnect()
                self._unread = 0


class BatchedPop:
    """Has a connection take several messages where kombu asks for one."""

    at_a_time = 1
    _is_busy: bool
    _took = False
    others: tuple[bytes, list[bytes]] | None = None
    """The queue, and what came with the message that was read last."""

    def send_command(self, *words: Any, **options: Any) -> None:
        """Send a command."""
        if not self._is_busy:  # it may have to connect again before it can read the answer
            self._took = words[0] == "BRPOP" and self.at_a_time > 1
        if self._took and words[0] == "BRPOP":
            *queues, seconds = words[1:]
            words = "BLMPOP", seconds, len(queues), *queues, "RIGHT", "COUNT", self.at_a_time
        super().send_command(*words, **options)  # type: ignore[misc]

    def read_response(self, *arguments: Any, **options: Any) -> Any:
        """Return an answer, as to BRPOP."""
        reply = super().read_response(*arguments, **options)  # type: ignore[misc]
        if self._is_busy or not self._took or reply is None:
            return reply
        queue, (first, *others) = reply
        self.others = queue, others
        return [queue, first]


class SeveralConnection(BatchedPop, Connection):
    """A connection that can take several messages."""


class SeveralSSLConnection(BatchedPop, SSLConnection):
    """The same with TLS."""


class Channel(theirs.Channel):
    """kombu's, with our connections."""

    QoS = QoS
    connection_class = SeveralConnection
    connection_class_ssl = SeveralSSLConnection
    socket_timeout = 60.0
    """Seconds for a call. Celery sends again what has failed, and the task runs twice; and a worker that gets
    no answer may have lost one."""
    _in_poll: Any
    _takes_one = False
    _came_at = 0.0
    """When messages were last taken."""

    def __init__(self, *args: Any, **named: Any) -> None:
        self._taken: deque[tuple[Any, str]] = deque()
        """Messages that wait for their turn, each with its queue."""
        super().__init__(*args, **named)

    def _connparams(self, *args: Any, **named: Any) -> dict[str, Any]:
        options = self.connection.client.transport_options
        return {**super()._connparams(*args, **named), **options.get("connection", {})}

    def _receive(self) -> bool:
        try:
            return bool(super()._receive())
        except self.connection_errors:
            # Told of it, the worker would give back its tasks and begin anew. This way the event loop has the
            # connection made again, and subscribes.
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
            # It went to another server to send this, and the event loop knows the old socket.
            self._in_poll = waiting
            cycle._register(*place)

    def _choose_number(self) -> int:
        """Return how many messages to take next: ever more while they are dealt with quickly."""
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
            self._takes_one = True  # this user may use BRPOP and not BLMPOP
            raise Empty from None
        finally:
            if self.take_others():  # the consumer makes no notes, so a crash would lose the others
                self._takes_one = True

    def take_others(self) -> list[Any]:
        """Return what came with the last message. It is delivered in the next rounds of the loop."""
        connection = self.client.connection
        if connection is None or connection.others is None:
            return []
        (key, items), connection.others = connection.others, None
        queue = bytes_to_str(key).removeprefix(self.global_keyprefix).rsplit(self.sep, 1)[0]
        found = [loads(bytes_to_str(item)) for item in items]
        self._taken += [(message, queue) for message in found]
        return [self.Message(message, channel=self) for message in found]

    def deliver_next(self) -> bool:
        """Deliver a message that was taken with others, and tell whether there was one."""
        if not self._taken:
            return False
        self.connection._deliver(*self._taken.popleft())
        return True

    def close(self) -> None:
        """Give back what is not acknowledged, and close all connections."""
        qos = self._qos
        if isinstance(qos, QoS):
            with contextlib.suppress(*self.connection_errors):
                qos.settle()
        super().close()
        self._disconnect_pools()  # again, since messages were given back after the first time
        if isinstance(qos, QoS):
            qos.leave()

    def _poll_error(self, type: str, **options: Any) -> None:
        self.handlers[type]()  # what is read must not be thrown away: there may be a message


class Poller(theirs.MultiChannelPoller):
    """kombu's, which is asked to wait when a worker has nothing else to do."""

    loop: Any = None
    """The event loop that asks, if one does."""

    def on_poll_start(self) -> None:
        """Ask for the next messages, and wait for the notes of the last ones meanwhile."""
        delivered = [channel.deliver_next() for channel in list(self._channels)]
        super().on_poll_start()
        if any(delivered):
            self.loop._waker.wake()  # there is more to do than to wait for sockets
        else:
            self._settle()

    def get(self, *arguments: Any, **options: Any) -> Any:
        """Wait for a message, without an event loop."""
        self._settle()  # up to 5.5 kombu does not call the method above here
        return super().get(*arguments, **options)

    def _settle(self) -> None:
        for channel in list(self._channels):
            if isinstance(channel.qos, QoS):  # `ack_emulation` may be off
                channel.qos.settle()


class Transport(theirs.Transport):
    """kombu's, which finds its servers by our URLs."""

    Channel = Channel
    driver_name = "balsadb"
    can_parse_url = True

    def __init__(self, client: Any, **options: Any) -> None:
        if not client.hostname or "://" in client.hostname:  # otherwise it is a copy of one that was here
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
            loop.on_tick.update(ours)  # up to 5.5 kombu waits for nothing more, since its Celery begins anew

        cycle._on_connection_disconnect = disconnected

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        """Return the URL as it may be shown."""
        client = self.client
        password = client.password if include_password else mask
        login = f"{client.userid or ''}:{password}@" if client.password else ""
        return f"balsadb{'s' if client.ssl else ''}://{login}{client.hostname}/{client.virtual_host}"


for scheme in "balsadb", "balsadbs":
    TRANSPORT_ALIASES[scheme] = f"{__name__}:Transport"
