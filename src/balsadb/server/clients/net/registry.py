"""All client connections of a node: their limits, their requests, and one write to each in a turn."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from balsadb.kv.protocol.errors import CommandFailed
from balsadb.kv.protocol.reply import ErrorReply, Reply
from balsadb.replica.refusals import removed_refusal
from balsadb.replica.replica import Replica
from balsadb.replica.request import Request
from balsadb.resp.encode import encode_reply
from balsadb.server import sockets
from balsadb.server.auth.logins import Logins
from balsadb.server.auth.passwords import DEFAULT, NO_USER
from balsadb.server.clients.commands.connection import TOO_MANY_CLIENTS
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.memory_limit import ClientMemoryLimit
from balsadb.server.clients.net.preauth_limit import PreAuthConnections
from balsadb.server.clients.net.scheduler import HELD_BYTES_HIGH, Scheduler
from balsadb.server.clients.net.timeouts import Sweeper
from balsadb.server.clients.services.hotkeys import KeyFrequency
from balsadb.server.clients.services.monitors import Monitors
from balsadb.server.clients.services.pause import Pause
from balsadb.server.clients.services.read_barrier import ReadBarrier
from balsadb.server.clients.services.slow_log import SlowLog
from balsadb.server.clients.services.subscriptions import Subscriptions
from balsadb.server.clients.services.tracking import Tracking
from balsadb.server.runtime.clock import Clock
from balsadb.server.runtime.driver import Driver
from balsadb.server.telemetry.counters import CommandCounts

DEFAULT_SHARE: Final = 16
"""A sixteenth of the places, and one more, are for `default` alone: the operator gets in however many
connections the users hold."""


class ClientRegistry:
    """Knows the connected clients, brings their requests to the driver, and the answers back."""

    begin_again: Callable[[asyncio.Transport, bytes, bool], None]
    """Takes over a client that has logged out. Given by the `Listener`."""

    def __init__(
        self,
        driver: Driver,
        view: NodeView,
        clock: Clock,
        clients_max: int,
        clients_per_address_max: int = 0,
        idle_ms_max: int = 0,
        logins: Logins | None = None,
    ) -> None:
        """`clients_max` clients at once; one more is told so and closed, as Redis does.

        The same for those of one address, unless that bound is 0. A client that is silent for `idle_ms_max`
        is closed; 0: none is. Without `logins` every client may do everything.
        """
        self.view = view
        self.logins = logins
        if logins is not None:
            logins.confirm = self.confirm
        self.strangers = PreAuthConnections(clients_max)
        self.clients_max = clients_max
        self._clients_per_address_max = clients_per_address_max
        self._users_max = max(1, clients_max - clients_max // DEFAULT_SHARE - 1)
        self._of_users: set[Client] = set()
        """Connections of users other than `default`."""
        self._by_address: Counter[str] = Counter()
        """Clients of each address; only kept where it matters."""
        self.connections_received = self.connections_refused = 0
        self.counts = CommandCounts()
        self._driver = driver
        self._replica: Replica = driver.replica
        self._clock = clock
        self._connections: dict[int, Client] = {}
        self.scheduler = Scheduler(driver)
        self.buffers = ClientMemoryLimit(self._connections, self.scheduler)
        self.sweeper: Sweeper = Sweeper(
            self._connections, self.buffers, self.scheduler, self._replica, idle_ms_max
        )
        self._inquiries: list[ReadBarrier] = []
        """Questions of the node itself that this turn has answered."""
        self._marked: list[Client] = []
        self._time_due = True
        """Whether the next request has to tell the replica the time."""
        driver.on_finished = self.finished
        self.subscriptions = Subscriptions(self._push, self._may_hear, self._replica.listen)
        driver.on_published = self.subscriptions.publish
        driver.on_missed = self._drop_subscribers
        self.tracking = Tracking(self._push, self._find, self._may_see, self._replica.track)
        driver.on_touched = self.tracking.tell
        self.monitors = Monitors(self._push, self._may_hear, self.may_give, clock.wall_us)
        self.uses = KeyFrequency()
        self.slow_log: SlowLog = SlowLog(clock.wall_ms, self._replica.time_commands)
        self.pause = Pause(self._replica)
        driver.on_turn_end = self.flush

    def close(self) -> None:
        """Close every client after writing what is ready."""
        for connection in list(self._connections.values()):
            connection.flush()
            if connection.transport is not None:
                connection.transport.close()
        self.strangers.close()

    # ---------------------------------------------------- for the connections

    @property
    def now_ms(self) -> int:
        """Monotonic time of the current turn."""
        return self._replica.now_ms

    @property
    def wall_ms(self) -> int:
        """Wall clock of the current turn."""
        return self._replica.wall_ms

    @property
    def room(self) -> int:
        """How many more connections there may be."""
        return self.clients_max - len(self._connections) - len(self.strangers)

    def admits(self, user: bytes, connection: Client | None = None) -> bool:
        """Tell whether there is a place for a user; `connection` may have one already."""
        return user == DEFAULT or connection in self._of_users or len(self._of_users) < self._users_max

    def user_changed(self, connection: Client) -> None:
        """Note whose connection it is now."""
        if connection.state.user in (DEFAULT, NO_USER):
            self._of_users.discard(connection)
        else:
            self._of_users.add(connection)

    def confirm(self, done: Callable[[ErrorReply | None], None]) -> None:
        """Call back when this node's state is at least as new as now, or with a refusal when it can't be."""
        inquiry = ReadBarrier(done)
        self._replica.submit(inquiry.request, self._clock.monotonic_ms())
        self._driver.wake()

    def opened(self, connection: Client) -> bool:
        """Register a new client; False when there are too many and it was closed."""
        transport = connection.transport
        assert transport is not None
        address = sockets.remote(transport) or ""
        if self.room <= 0 or not self._admit_address(address):
            self.connections_refused += 1
            transport.write(encode_reply(TOO_MANY_CLIENTS, False))
            transport.close()
            return False
        self.connections_received += 1
        connection.state = ClientState(
            self.connections_received,
            address,
            local_address=sockets.local(transport) or "",
            created_ms=self._clock.wall_ms(),
        )
        self._connections[self.connections_received] = connection
        return True

    def closed(self, connection: Client) -> None:
        """Forget a client."""
        self.buffers.forget(connection)
        self._of_users.discard(connection)
        if self._connections.pop(connection.state.id, None) is not None and self._clients_per_address_max:
            host = _host(connection.state.address)
            self._by_address[host] -= 1
            if not self._by_address[host]:
                del self._by_address[host]

    def _admit_address(self, address: str) -> bool:
        """Count one more client of an address, unless it has too many."""
        if not self._clients_per_address_max:
            return True
        host = _host(address)
        if self._by_address[host] >= self._clients_per_address_max:
            return False
        self._by_address[host] += 1
        return True

    def submit(self, request: Request) -> None:
        """Bring a request to the replica, in the turn that follows."""
        now_ms = 0
        if self._time_due:  # once a turn: the replica keeps the latest
            self._time_due = False
            now_ms = self._clock.monotonic_ms()
        if not (self.pause.active and self.pause.takes(request)):
            self._replica.submit(request, now_ms)
        if self._replica.requests.held_bytes > HELD_BYTES_HIGH:  # as `Scheduler.overloaded`, without a call
            connection: Client = request.order.owner
            connection.throttle()
            self.scheduler.go_on_later(connection)
        self._driver.wake()

    def resume(self) -> None:
        """End a pause."""
        self.pause.end()
        self._driver.wake()

    def mark(self, connection: Client) -> None:
        """Flush a connection at the end of the turn."""
        self._marked.append(connection)
        self._driver.wake_to_end()

    def clients(self) -> Sequence[ClientState]:
        """Return the open client connections, oldest first."""
        return [connection.state for connection in self._connections.values()]

    def _may_hear(self, client: ClientState, argv: list[bytes]) -> bool:
        """Tell whether a client still has the right to what it listens to; else it loses the connection."""
        if self.may_give(client, argv):
            return True
        connection = self._connections.get(client.id)
        if connection is not None:
            connection.drop()
        return False

    def _find(self, client: int) -> ClientState | None:
        connection = self._connections.get(client)
        return None if connection is None else connection.state

    def may_give(self, client: ClientState, argv: list[bytes]) -> bool:
        """Tell whether a client has the right to a command."""
        if client.user == DEFAULT or self.logins is None:
            return True
        return self.logins.accounts.refuse((client.user, client.born), argv) is None

    def has_user(self, name: bytes) -> bool:
        """Tell whether there is such a user."""
        return name == DEFAULT or (
            self.logins is not None and self.logins.accounts.users.get(name) is not None
        )

    def _may_see(self, client: ClientState, key: bytes) -> bool:
        """Tell whether a client may know of a key that it has not read."""
        return self.may_give(client, [b"EXISTS", key])

    def _push(self, client: ClientState, data: bytes) -> None:
        """Send a client what it has subscribed to."""
        connection = self._connections.get(client.id)
        if connection is not None:
            connection.push(data)

    def _drop_subscribers(self) -> None:
        """Close clients that have missed messages: a connection that stays hears them all."""
        if self._replica.removed:
            self.subscriptions.refusal = removed_refusal(self._replica.node.id)
        for connection in list(self._connections.values()):
            if any(connection.state.subscribed.values()):
                connection.drop()

    def forget(self, client: ClientState) -> None:
        """Send a client nothing any more that it has not asked for."""
        self.subscriptions.forget(client)
        self.tracking.end(client)
        self.monitors.forget(client)

    def kill(self, clients: Iterable[ClientState], asker: ClientState) -> None:
        """Close connections; that of the client that asks for it as soon as it has its answer."""
        for client in clients:
            connection = self._connections.get(client.id)
            if connection is not None and client is asker:
                connection.close_after_replies()
            elif connection is not None:
                connection.drop()

    def unblock(self, request: Request, refusal: ErrorReply | None) -> bool:
        """End the wait of a command; tell whether it waited."""
        waited = self._replica.unblock(request, refusal)
        self._driver.wake()
        return waited

    def unblock_client(self, client: int, refusal: ErrorReply | None) -> bool:
        """End the wait of a client's command; tell whether it waited."""
        connection = self._connections.get(client)
        return connection is not None and connection.unblock(refusal)

    def count_copies(self, client: int, argv: list[bytes]) -> Reply:
        """Answer a WAIT or WAITAOF of a client at once."""
        connection = self._connections.get(client)
        index = 0 if connection is None else connection.written
        try:
            return self._replica.durability.count(argv, index)
        except CommandFailed as refused:
            return refused.refusal

    # --------------------------------------------------------- for the driver

    def finished(self, requests: list[Request]) -> None:
        """Take the answered requests of a turn."""
        marked = self._marked
        if self.slow_log.stopwatch.slow:
            self.slow_log.look(requests)
        if self.tracking.clients:
            self.tracking.remember(requests)
        for request in requests:
            owner = request.order.owner
            if not isinstance(owner, Client):
                self._inquiries.append(owner)
            elif not owner.marked:
                owner.marked = True
                marked.append(owner)

    def flush(self) -> None:
        """Write every reply that is ready: one write per connection and turn. Then let waiting clients go
        on."""
        self._time_due = True
        if self.slow_log.stopwatch.slow:
            self.slow_log.look()  # of clients of other nodes
        if self.pause.active and self.pause.is_over:
            self.resume()
        while self._inquiries:
            self._inquiries.pop(0).flush()
        marked, self._marked = self._marked, []
        self.sweeper.lively.update(marked)
        for connection in marked:
            try:
                connection.flush()
            except Exception as error:
                connection.fail(error)
        self.scheduler.end_turn()


def _host(address: str) -> str:
    return address.rpartition(":")[0]
