"""Lets kombu poll the sockets of failover connections.

kombu takes a readable socket for a reply, and a quiet one for a wait. With failover neither holds: the socket
also carries heartbeats, its node may be gone, and the connection may replace it. So the connections are asked
instead, whenever a socket is readable and also by a timer.
"""

from __future__ import annotations

import contextlib
import logging
import socket
from collections.abc import Iterator
from math import inf
from queue import Empty
from time import monotonic
from typing import Any, Final

from kombu.transport.redis import MultiChannelPoller
from kombu.utils.eventio import READ
from redis import ResponseError

from balsadb.redis.errors import NotApplied, OutcomeUnknown

CHECK_SECONDS: Final = 0.1
"""How often a waiting worker lets its connections check for silence and send their retries."""

type Place = tuple[Any, Any, str]
"""kombu's key for a polled connection: its channel, its client, and "BRPOP" or "LISTEN"."""

_log: Final = logging.getLogger(__name__)


def _waits(client: Any) -> bool:
    connection = getattr(client, "connection", None)
    return connection is not None and (connection.is_awaited or connection.is_listening)


class Poller(MultiChannelPoller):
    """kombu's poller of the connections that wait for a pop or for broadcasts."""

    poller: Any
    loop: Any = None
    """The worker's event loop, if it has one."""
    _timer: Any = None
    _bell: socket.socket | None = None
    """A socket that is always readable. Polling it keeps the event loop from waiting."""
    _is_ringing = False

    def __init__(self) -> None:
        super().__init__()
        self.poller = ReplyPoller(self.poller, self)

    def attach(self, loop: Any) -> None:
        """Check the connections regularly in an event loop."""
        self._stop_timer()
        self._ring(False)
        self.loop, self._timer = loop, loop.call_repeatedly(CHECK_SECONDS, self._deliver_ready)

    def close(self) -> None:
        """Stop polling."""
        self._stop_timer()
        self._ring(False)
        if self._bell is not None:
            self._bell.close()
            self._bell = None
        super().close()

    def on_poll_start(self) -> None:
        """Before each poll: ask for messages, or have one delivered that is taken already."""
        super().on_poll_start()
        self._ring(any(channel.taken and channel.qos.can_consume() for channel in self._channels))

    def _ring(self, is_wanted: bool) -> None:
        if is_wanted:
            if self._bell is None:
                self._bell, other = socket.socketpair()
                with other:
                    other.send(b"!")
            if not self._is_ringing or self._bell.fileno() not in self.loop.readers:
                self.loop.add_reader(self._bell.fileno(), self._deliver_taken)
        elif self._is_ringing and self._bell is not None:
            self.loop.remove(self._bell.fileno())
        self._is_ringing = is_wanted

    def _deliver_taken(self) -> None:
        for channel in list(self._channels):
            if channel.taken and channel.qos.can_consume():
                channel.deliver_taken()

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _deliver_ready(self) -> None:
        for channel in self._channels:
            channel.acks.collect()
        for channel, _, kind in self.find_ready():
            with contextlib.suppress(Empty):
                channel.handlers[kind]()

    def find_ready(self) -> Iterator[Place]:
        """Let each waiting connection proceed, and yield those whose reply can be handled."""
        for channel in list(self._channels):
            with contextlib.suppress(NotApplied, OutcomeUnknown):  # the next check tries again
                channel.renew_bindings()
            for name, kind in ("client", "BRPOP"), ("subclient", "LISTEN"):
                client = vars(channel).get(name)  # both are created on first use
                if _waits(client) and self._has_reply(channel, client, kind):
                    yield channel, client, kind

    def _has_reply(self, channel: Any, client: Any, kind: str) -> bool:
        found: bool = client.connection.can_read(timeout=0)
        self.follow(channel, client, kind)
        return found and channel.qos.can_consume()

    def follow(self, channel: Any, client: Any, kind: str) -> None:
        """Poll a connection's socket, if it has a new one."""
        if client.connection._sock is not None and (channel, client, kind) not in self._chan_to_sock:
            self._register(channel, client, kind)

    def forget(self, connection: Any) -> None:
        """Stop polling a socket before it is closed. Later a forked child's copy would keep it in epoll."""
        for place, sock in list(self._chan_to_sock.items()):
            if sock is connection._sock:
                del self._chan_to_sock[place]
                self._fd_to_chan.pop(sock.fileno(), None)
                if self.loop is None:
                    self.poller.unregister(sock)
                else:
                    self.loop.remove(sock)

    def on_readable(self, fileno: int) -> None:
        """Handle the reply on a socket. Raises `Empty` if there is none, as after a heartbeat."""
        for (channel, client, kind), sock in self._chan_to_sock.items():
            if sock.fileno() == fileno:
                if self._has_reply(channel, client, kind):
                    channel.handlers[kind]()
                    return
                break
        raise Empty

    def handle_event(self, source: int | Place, event: int) -> bool:
        """Handle an event of `ReplyPoller`, or of an event loop's poller."""
        if isinstance(source, int):
            self.on_readable(source)
        else:
            channel, _, kind = source
            try:
                channel.handlers[kind]()
            except Empty:
                self._restore_while_idle()
                raise
        return True

    def _restore_while_idle(self) -> None:
        """Requeue the messages of dead workers, without an event loop.

        kombu does so only if a poll times out. Celery's polls are longer than a wait for a message, whose
        empty reply ends them first.
        """
        try:
            self.maybe_restore_messages()
        except ResponseError as error:
            _log.warning("The messages of dead workers can't be requeued: %s", error)

    def _register_BRPOP(self, channel: Any) -> None:
        if channel.taken:
            return
        if not _waits(channel.client):  # otherwise kombu would start a second pop
            super()._register_BRPOP(channel)
        self.follow(channel, channel.client, "BRPOP")

    def _register_LISTEN(self, channel: Any) -> None:
        if not (_waits(channel.subclient) and channel._in_listen):
            super()._register_LISTEN(channel)
        self.follow(channel, channel.subclient, "LISTEN")

    def _update_brpop_polling(self) -> None:
        """Keep polling while the channel can't consume, since the connection holds the reply meanwhile."""

    def maybe_check_brpop_health(self) -> None:
        """Do nothing: kombu would abandon a pop during an outage, and with it a message."""


class ReplyPoller:
    """Wraps a socket poller for a consumer without an event loop, and reports only whole replies."""

    def __init__(self, sockets: Any, connections: Poller) -> None:
        self._sockets, self._connections = sockets, connections
        self.register, self.unregister, self.close = sockets.register, sockets.unregister, sockets.close

    def poll(self, timeout: float | None) -> list[tuple[Place, int]]:
        """Wait up to `timeout` seconds for a reply."""
        end = monotonic() + (inf if timeout is None else timeout)
        while not (ready := next(self._connections.find_ready(), None)) and (left := end - monotonic()) > 0:
            self._sockets.poll(min(left, CHECK_SECONDS))
        return [(ready, READ)] if ready else []
