"""All client connections of a node: enforces limits, submits requests and flushes replies."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from balsadb.daemon import sockets
from balsadb.kv.state.cluster_settings import DEFAULT_SETTINGS
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.reply import ErrorReply, Publication, Reply
from balsadb.raft.types import NodeId
from balsadb.replica.messages import SubscriberReport
from balsadb.replica.replica import Replica
from balsadb.replica.requests.refusals import removed_refusal
from balsadb.replica.requests.request import Request
from balsadb.resp.encode import encode_reply
from balsadb.server.auth.logins import Logins
from balsadb.server.auth.passwords import DEFAULT, NO_USER
from balsadb.server.clients.commands.client import describe
from balsadb.server.clients.commands.connection import TOO_MANY_CLIENTS
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.login import Login
from balsadb.server.clients.net.base import Client
from balsadb.server.clients.net.cut_off import CutOffClients
from balsadb.server.clients.net.heartbeats import Heartbeats
from balsadb.server.clients.net.memory_limit import ClientMemoryLimit
from balsadb.server.clients.net.preauth_limit import PreAuthConnections
from balsadb.server.clients.net.scheduler import HELD_BYTES_HIGH, Scheduler
from balsadb.server.clients.net.timeouts import Sweeper
from balsadb.server.clients.services.acl_log import AclLog
from balsadb.server.clients.services.fan_out import Unencoded
from balsadb.server.clients.services.hotkeys import KeyFrequency
from balsadb.server.clients.services.monitors import Monitors
from balsadb.server.clients.services.pause import Pause
from balsadb.server.clients.services.positions import Positions
from balsadb.server.clients.services.read_barrier import ReadBarrier
from balsadb.server.clients.services.slow_log import SlowLog
from balsadb.server.clients.services.subscriber_counts import STEP_SECONDS, SubscriberCounts
from balsadb.server.clients.services.subscriptions import Subscriptions
from balsadb.server.clients.services.tracking import Changes, Tracking
from balsadb.server.runtime.clock import Clock
from balsadb.server.runtime.driver import Driver
from balsadb.server.runtime.periodic import Periodic
from balsadb.server.telemetry.counters import CommandCounts

DEFAULT_SHARE: Final = 16
"""A sixteenth of `maxclients`, plus one, is reserved for the user `default`, so that other users can't lock
the operator out by taking all connections."""
TURN_FLUSHES_MAX: Final = 512
"""Limit on the connections that are flushed in one turn, since each takes a system call. The others are first
in the next turn, so that a message for thousands of subscribers does not hold up those of peers."""


class ClientRegistry:
    """Tracks the connected clients, submits their requests to the replica, and flushes the replies."""

    begin_again: Callable[[asyncio.Transport, bytes, bool], None]
    """Hands the transport of a client that RESET has logged out to a new protocol object. Set by
    `Listener`."""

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
        """Accept up to `clients_max` clients; further ones get an error and are closed, as in Redis.

        `clients_per_address_max` limits the clients of one address, and a client that is idle for
        `idle_ms_max` is closed; 0 disables the respective limit. Without `logins` there is no authentication
        and no ACL check.
        """
        self.view = view
        self.is_closed = False
        """True after `close`. The event loop may still report a connection that it has accepted before."""
        self.logins = logins
        if logins is not None:
            logins.confirm = self.confirm
        self.preauth = PreAuthConnections(clients_max)
        self.clients_max = clients_max
        self._clients_per_address_max = clients_per_address_max
        self._of_users: set[Client] = set()
        """Connections of users other than `default`."""
        self._by_address: Counter[str] = Counter()
        """Number of clients per IP address; maintained only if `clients_per_address_max` is set."""
        self.connections_received = self.connections_refused = 0
        self.counts = CommandCounts()
        self._driver = driver
        self.replica: Replica = driver.replica
        self.clock = clock
        self._connections: dict[int, Client] = {}
        self.scheduler = Scheduler(driver)
        self.buffers = ClientMemoryLimit(self._connections, self.scheduler)
        self.sweeper: Sweeper = Sweeper(
            self._connections, self.buffers, self.scheduler, self.replica, idle_ms_max
        )
        self.heartbeats: Heartbeats = Heartbeats(self._connections)
        self.cut_off = CutOffClients(self._connections, self.heartbeats, self.replica)
        self._barriers: list[ReadBarrier] = []
        """The node's own read barriers that completed in this turn."""
        self._to_flush: list[Client] = []
        self._time_due = True
        """True until the first request of a turn has passed the current time to the replica."""
        self.subscriptions = Subscriptions(self._push, self._may_hear, self.replica.listen)
        self.positions = Positions(self.subscriptions, self.replica, self._push)
        self.subscribers = SubscriberCounts(
            self.subscriptions, self.replica.view.id, self.replica.boot, self._counting_peers, self._report
        )
        self._reporting = Periodic(
            "reporting subscribers", STEP_SECONDS, self.subscribers.step, self.subscribers.is_settled
        )
        driver.on_subscribers = self.subscribers.take
        driver.on_peer_lost = self.subscribers.forget
        self.tracking = Tracking(self._push, self.find, self._may_see, self.replica.track)
        driver.on_touched = self.tracking.tell
        self.monitors = Monitors(self._push, self._may_hear, self.may_run, clock.wall_us)
        self.key_frequency = KeyFrequency()
        self._policies = DEFAULT_SETTINGS.memory.policies
        """The cluster's eviction policies, as `key_frequency` was last told them."""
        self.slow_log: SlowLog = SlowLog(clock.wall_ms, self.replica.time_commands)
        self.acl_log = AclLog(clock.wall_ms, describe)
        self.pause = Pause(self.replica, clock.monotonic_ms)
        self.has_leases = False
        """The setting `read-leases`, as of the last answered request."""
        driver.clients = self
        driver.ticker.needs_turns = lambda: self.pause.active or self.scheduler.has_clients

    @property
    def periodic(self) -> list[Periodic]:
        """The periodic tasks, besides the sweeper's, that run while the client port is open."""
        return [self.heartbeats.sweeping, self.cut_off.sweeping, self._reporting]

    def close(self) -> None:
        """Send the replies that are ready, and close all client connections."""
        self.is_closed = True
        for connection in list(self._connections.values()):
            connection.flush()
            if connection.transport is not None:
                connection.transport.close()
        self.preauth.close()

    # ---------------------------------------------------- for the connections

    @property
    def now_ms(self) -> int:
        """Monotonic time of the current turn."""
        return self.replica.now_ms

    @property
    def room(self) -> int:
        """How many more connections `maxclients` allows."""
        return self.clients_max - len(self._connections) - len(self.preauth)

    def scan_cursor(self, key: bytes) -> int:
        """Return the cursor with which a SCAN on this node begins at `key`."""
        return self.replica.view.scan_cursor(key)

    def admits(self, user: bytes, connection: Client | None = None) -> bool:
        """Return whether `maxclients` leaves a slot for this user; `connection` may already hold one."""
        users_max = max(1, self.clients_max - self.clients_max // DEFAULT_SHARE - 1)
        return user == DEFAULT or connection in self._of_users or len(self._of_users) < users_max

    def user_changed(self, connection: Client) -> None:
        """Update the count of connections of users other than `default`, after a change of user."""
        if connection.state.user in (DEFAULT, NO_USER):
            self._of_users.discard(connection)
        else:
            self._of_users.add(connection)

    def confirm(self, done: Callable[[ErrorReply | None], None]) -> None:
        """Run a read barrier: call `done` with None once this node has applied all entries committed so far.

        If the read fails, `done` gets the error reply instead.
        """
        barrier = ReadBarrier(done)
        self.replica.submit(barrier.request, self.clock.monotonic_ms())
        self._driver.wake()

    def opened(self, connection: Client) -> bool:
        """Register a new client. If there are too many or the node has stopped, close it and return False."""
        transport = connection.transport
        assert transport is not None
        if self.is_closed:
            transport.close()
            return False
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
            created_ms=self.clock.wall_ms(),
        )
        connection.state.opened_ms = self.clock.monotonic_ms()
        self._connections[self.connections_received] = connection
        return True

    def introduce(self, client: ClientState, transport: asyncio.Transport) -> None:
        """Fill in what ACL LOG shows of a connection that has not logged in."""
        client.address, client.local_address = sockets.remote(transport) or "", sockets.local(transport) or ""
        client.last_command_ms = self.clock.wall_ms()
        client.created_ms = client.created_ms or client.last_command_ms

    def deny_login(self, client: ClientState, login: Login) -> None:
        """Record a wrong password for ACL LOG."""
        self.acl_log.add_login(client, login.argv[0], login.user if self.has_user(login.user) else None)

    def closed(self, connection: Client) -> None:
        """Unregister a client whose connection has closed."""
        self.buffers.forget(connection)
        self._of_users.discard(connection)
        if self._connections.pop(connection.state.id, None) is not None and self._clients_per_address_max:
            host = _host(connection.state.address)
            self._by_address[host] -= 1
            if not self._by_address[host]:
                del self._by_address[host]

    def _admit_address(self, address: str) -> bool:
        """Count one more client from an address; return False if that address has reached its limit."""
        if not self._clients_per_address_max:
            return True
        host = _host(address)
        if self._by_address[host] >= self._clients_per_address_max:
            return False
        self._by_address[host] += 1
        return True

    def submit(self, request: Request) -> None:
        """Submit a request to the replica for the next turn."""
        now_ms = 0
        if self._time_due:  # read the clock only once per turn: the replica remembers the time
            self._time_due = False
            now_ms = self.clock.monotonic_ms()
        if not (self.pause.active and self.pause.takes(request)):
            self.replica.submit(request, now_ms)
        if self.replica.requests.held_bytes > HELD_BYTES_HIGH:  # `Scheduler.overloaded`, inlined for speed
            self.scheduler.throttle(request.order)
        self._driver.wake()

    def resume(self) -> None:
        """End a CLIENT PAUSE."""
        self.pause.end()
        self._driver.wake()

    def flush_later(self, connection: Client) -> None:
        """Flush a connection at the end of the turn."""
        self._to_flush.append(connection)
        self._driver.wake_to_end()

    def clients(self) -> Sequence[ClientState]:
        """Return the open client connections, oldest first."""
        return [connection.state for connection in self._connections.values()]

    def _may_hear(self, client: ClientState, argv: list[bytes]) -> bool:
        """Return whether the ACL still permits a subscription or MONITOR; if not, close the client."""
        if self.may_run(client, argv):
            return True
        connection = self._connections.get(client.id)
        if connection is not None:
            connection.drop()
        return False

    def find(self, client: int) -> ClientState | None:
        """Return the client with this ID, or None."""
        connection = self._connections.get(client)
        return None if connection is None else connection.state

    def may_run(self, client: ClientState, argv: list[bytes]) -> bool:
        """Return whether a client has permission to run a command, whichever database it is in."""
        if client.user == DEFAULT or self.logins is None:
            return True
        return self.logins.accounts.refuse((client.user, client.born), argv) is None

    def has_user(self, name: bytes) -> bool:
        """Tell whether an ACL user of this name exists."""
        return name == DEFAULT or (
            self.logins is not None and self.logins.accounts.users.get(name) is not None
        )

    def _may_see(self, client: ClientState, key: bytes, name: bytes) -> bool:
        """Return whether the ACL lets a client see a key, with its storage key, in a BCAST invalidation."""
        if client.user == DEFAULT or self.logins is None:
            return True
        database = self.replica.view.statistics.database_of(name)
        who = client.user, client.born
        return database is not None and self.logins.accounts.refuse(who, [b"EXISTS", key], database) is None

    def _push(self, client: ClientState, data: bytes | Unencoded, changes: Changes | None = None) -> None:
        """Send a client a push message, which may be the invalidation of `changes`."""
        connection = self._connections.get(client.id)
        if connection is not None:
            connection.push(data, changes)

    def publish(self, messages: Sequence[Publication]) -> None:
        """Deliver Pub/Sub messages, and count their receivers."""
        self.subscriptions.publish(messages)
        self.subscribers.count_receivers(messages)

    def _counting_peers(self) -> list[NodeId]:
        """Return the nodes with which subscriber counts are exchanged."""
        replica = self.replica
        if replica.removed:
            return []
        return [node for node in replica.configuration.everyone() if node != replica.view.id]

    def _report(self, report: SubscriberReport) -> None:
        if self._driver.peers is not None:
            self._driver.peers.send(report.target, [report])

    def drop_subscribers(self) -> None:
        """Disconnect all subscribers after this node has missed Pub/Sub messages, so they notice the gap."""
        if self.replica.removed:
            self.subscriptions.refusal = removed_refusal(self.replica.view.id)
        for connection in list(self._connections.values()):
            if any(connection.state.subscribed.values()):
                connection.drop()

    def forget(self, client: ClientState) -> None:
        """End a client's subscriptions, key tracking, MONITOR and heartbeats."""
        self.heartbeats.forget(client)
        self.subscriptions.forget(client)
        self.tracking.end(client)
        self.monitors.forget(client)

    def kill(self, clients: Iterable[ClientState], asker: ClientState) -> None:
        """Close connections for CLIENT KILL. The calling client is closed only after its reply is sent."""
        for client in clients:
            connection = self._connections.get(client.id)
            if connection is not None and client is asker:
                connection.close_after_replies()
            elif connection is not None and not connection.say_goodbye(b"killed"):
                connection.drop()

    def unblock(self, request: Request, refusal: ErrorReply | None) -> bool:
        """Unblock a blocking command; return whether it was blocked."""
        waited = self.replica.queues.unblock(request, refusal)
        self._driver.wake()
        return waited

    def is_blocked(self, request: Request) -> bool:
        """Tell whether a blocking command has found nothing and waits."""
        return self.replica.queues.is_blocked(request)

    def unblock_client(self, client: int, refusal: ErrorReply | None) -> bool:
        """Unblock the command of the client with this ID; return whether it was blocked."""
        connection = self._connections.get(client)
        return connection is not None and connection.unblock(refusal)

    def count_copies(self, client: int, argv: list[bytes]) -> Reply:
        """Answer a client's WAIT or WAITAOF without blocking."""
        connection = self._connections.get(client)
        index = 0 if connection is None else connection.written
        try:
            return self.replica.queues.waits.count(argv, index)
        except CommandFailed as refused:
            return refused.refusal

    # --------------------------------------------------------- for the driver

    def finished(self, requests: list[Request]) -> None:
        """Schedule a flush for the connections whose requests were answered in this turn."""
        settings = self.replica.view.settings
        self.has_leases = settings.read_leases
        policies = settings.memory.policies
        if policies != self._policies:
            self._policies = policies
            self.key_frequency.choose(policies)
        to_flush = self._to_flush
        if self.slow_log.stopwatch.slow:
            self.slow_log.look(requests)
        if self.tracking.clients:
            self.tracking.remember(requests)
        for request in requests:
            owner = request.order.owner
            if not isinstance(owner, Client):
                self._barriers.append(owner)
            elif not owner.flush_pending:
                owner.flush_pending = True
                to_flush.append(owner)

    def flush(self) -> None:
        """Send the ready replies, in one write per connection; then serve clients still queued for a turn."""
        self._time_due = True
        if self.slow_log.stopwatch.slow:
            # `finished` has logged the slow commands of the answered requests. The remaining slow commands,
            # such as writes from other nodes, are recorded for LATENCY but not for SLOWLOG.
            self.slow_log.look()
        if self.pause.active and self.pause.is_over:
            self.resume()
        while self._barriers:
            self._barriers.pop(0).flush()
        if self.subscriptions.held:
            self.subscriptions.release()
        if self.subscriptions.changed:
            self.subscribers.flush()
        to_flush, self._to_flush = self._to_flush, []
        if len(to_flush) > TURN_FLUSHES_MAX:
            to_flush, self._to_flush = to_flush[:TURN_FLUSHES_MAX], to_flush[TURN_FLUSHES_MAX:]
            self._driver.wake_to_end()
        self.sweeper.active.update(to_flush)
        for connection in to_flush:
            try:
                connection.flush()
            except Exception as error:
                connection.fail(error)
        self.scheduler.end_turn()


def _host(address: str) -> str:
    return address.rpartition(":")[0]
