"""A transport for kombu and Celery: `broker_transport = "balsadb.redis.kombu:Transport"`.

Importing this package also registers it for `balsadb://` URLs.

It is kombu's Redis transport with failover connections, and with the same keys and records. Messages are
taken (`take.py`) and requeued (`unacked.py`) atomically. `poller.py` lets a worker wait.
`send.py` queues a message at most once.
"""

from __future__ import annotations

from functools import cached_property
from importlib.util import find_spec
from typing import Any
from urllib.parse import quote

import kombu
from kombu.transport import TRANSPORT_ALIASES
from kombu.transport import redis as theirs

from balsadb.redis import connection as ours
from balsadb.redis.kombu.bindings import Binding
from balsadb.redis.kombu.delivery import Delivery
from balsadb.redis.kombu.limits import ALLOW_OOM, Exempting, despite_limits
from balsadb.redis.kombu.poller import Poller
from balsadb.redis.kombu.send import Sending, ensure
from balsadb.redis.kombu.settings import DRIVER, OPTIONS, OWN_SCHEMES, configure, load_provider, switch
from balsadb.redis.kombu.take import Taking
from balsadb.redis.kombu.timeouts import SOCKET_TIMEOUT, timed
from balsadb.redis.kombu.unacked import QoS
from balsadb.redis.shared_topology import SharedTopology


class Connection(Exempting, ours.Connection):
    """A connection of the transport."""


class SSLConnection(Exempting, ours.SSLConnection):
    """A TLS connection of the transport."""


class Channel(Sending, Taking, Binding):
    """kombu's Redis channel, with failover connections."""

    QoS = QoS
    connection_class = Connection
    connection_class_ssl = SSLConnection
    socket_timeout = SOCKET_TIMEOUT

    @cached_property
    def _refresh_binding(self) -> Any:
        """The script with which kombu 5.7 binds a queue that expires, such as a worker's control queue."""
        script = super()._refresh_binding
        return script.registered_client.register_script(ALLOW_OOM + script.script)

    def _restore(self, message: Any, leftmost: bool = False) -> None:
        if self.ack_emulation:
            self.qos.restore_by_tag(message.delivery_tag, leftmost=leftmost)
        else:
            self._restore_unrecorded(message)

    @despite_limits
    def _restore_unrecorded(self, message: Any) -> None:
        if isinstance(message._raw, Delivery):
            self._put(message._raw.queue, {**message.serializable(), "redelivered": True})
        else:
            super()._restore(message)

    def _connparams(self, asynchronous: bool = False) -> dict[str, Any]:
        options = self.connection.client.transport_options
        params = {**super()._connparams(asynchronous), **options.get(OPTIONS, {})}
        load_provider(params)
        params["connection_class"] = timed(params["connection_class"], self.may_wait)
        if asynchronous:
            poller, kind = self.connection.cycle, params["connection_class"]

            class Polled(kind):  # type: ignore[valid-type, misc]
                def disconnect(self, *args: Any, **named: Any) -> None:
                    poller.forget(self)
                    super().disconnect(*args, **named)

            params["connection_class"] = Polled
        return params

    def _on_connection_disconnect(self, connection: Any) -> None:
        """Note that a wait has ended, unless the connection only moves to another server."""
        if self._in_poll is connection and not connection.is_awaited:
            self._in_poll = None

    def _receive(self) -> bool:
        try:
            return bool(super()._receive())
        except self.connection_errors:
            # Don't let the error propagate, or the worker would requeue its tasks and restart. After
            # `disconnect`, the event loop just reconnects and resubscribes.
            self.subclient.connection.disconnect()
            return False

    def close(self) -> None:
        """Requeue the unacknowledged messages, and close all connections."""
        super().close()
        self._disconnect_pools()  # disconnect again, because requeueing has reopened connections


class Transport(theirs.Transport):
    """kombu's Redis transport, for a URL that may name several servers."""

    Channel = Channel
    driver_name = DRIVER
    can_parse_url = True

    def __init__(self, client: Any, **options: Any) -> None:
        configure(client)
        super().__init__(client, **options)
        self.cycle = Poller()
        self.bound_at = SharedTopology.moves
        """The number of moves at which the cluster was known to have all declared bindings."""

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        """Let an event loop wait for messages."""
        super().register_with_event_loop(connection, loop)
        self.cycle.attach(loop)

    def _deliver(self, message: Any, queue: str) -> None:
        """Deliver a message. One that kombu's own command has popped gets its tag here."""
        is_broadcast = any(queue in channel.active_fanout_queues for channel in self.channels)
        if not (is_broadcast or isinstance(message, Delivery)):
            message = Delivery(message, queue)
        super()._deliver(message, queue)

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        """Return the URL, with the password masked unless `include_password` is set."""
        client = self.client
        password = quote(client.password or "", safe="") if include_password else mask
        login = f"{quote(client.userid or '', safe='')}:{password}@" if client.password else ""
        scheme = "balsadb" if client.transport_cls in OWN_SCHEMES else "redis"  # Flower reads this URL
        return f"{scheme}{'s' if client.ssl else ''}://{login}{client.hostname}/{client.virtual_host}"


kombu.Connection.ensure = ensure
kombu.Connection.switch = switch
for scheme in OWN_SCHEMES:
    TRANSPORT_ALIASES[scheme] = f"{__name__}:Transport"
if find_spec("celery"):  # an application may name only the transport, and its workers must wait in an outage
    import balsadb.redis.celery  # noqa: F401
