"""The proxy's connections to the cluster. Each is a `ClerkCore` with its own session.

Clients with the same login, RESP version and database share a connection, so a node gets their commands
pipelined. A client that blocks, or whose connection has more state, gets a dedicated one.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from typing import Final, Protocol, TypeAlias

from balsadb.client.call import Address, Call, ClerkOptions, Random
from balsadb.client.connection_state import ConnectionState
from balsadb.client.core import ClerkCore
from balsadb.client.encoding import Command, Kind, unchecked
from balsadb.client.topology import Topology

SHARED_MAX: Final = 4
"""The most connections for one `Identity`. One is used unless a slow command holds it up."""
STALLED_SECONDS: Final = 0.1
"""A shared connection that has not answered for this long takes no further clients' commands."""
IDLE_SECONDS: Final = 30.0
"""A shared connection that was not used for this long is closed."""
OPTIONS: Final = ClerkOptions(fail_fast=False, calls_max=2**62, bytes_max=2**62, backoff_max=0.25)
"""The proxy bounds the calls of each client itself."""

Identity: TypeAlias = tuple[tuple[bytes, ...], bool, int]
"""What clients must have in common to share a connection: AUTH's arguments, RESP3 or not, and the
database."""
ANONYMOUS: Final[Identity] = (), False, 0


class Driver(Protocol):
    """Does the I/O of one core: `AsyncSockets`, or a model of the network in tests."""

    def wake(self) -> None:
        """Perform the core's actions soon."""
        ...

    def stop(self) -> object:
        """Close the core and its sockets."""
        ...


class Owner(Protocol):
    """The `Call.owner` of a proxy's call: a `ProxyClient`."""

    def advance(self) -> None:
        """Pass on the replies that have arrived, and run further commands."""
        ...


Drive: TypeAlias = Callable[[ClerkCore, Callable[[list[Call]], None]], Driver]
"""Makes the `Driver` of a core, which passes the finished calls to the given function after every event."""


class Upstream:
    """One connection to the cluster, which moves between nodes."""

    def __init__(self, pool: Upstreams, core: ClerkCore, client: Owner | None) -> None:
        self.core = core
        self.client = client
        """The client that this connection is dedicated to; None if it is shared."""
        self.progress_at = pool.clock()
        """When a call last finished, or was submitted with none pending."""
        self._pool = pool
        self._is_retired = False
        self._driver = pool.drive(core, self._deliver)

    def submit(self, command: Command, owner: Owner | None) -> Call:
        """Queue a command behind those submitted earlier."""
        now = self._pool.clock()
        if not self.core.call_queue.count:
            self.progress_at = now
        self._driver.wake()
        return self.core.submit(command, now + self._pool.timeout + command.seconds, owner, True)

    def follow(self, state: ConnectionState, pinned: bool) -> None:
        """Make the core restore `state` whenever it moves."""
        core = self.core
        core.listening, core.pinned = state.listens, pinned or state.watched is not None
        core.set_handshake(state.handshake())
        self._driver.wake()

    def retire(self) -> None:
        """Close the session and then the connection. Pending calls are given up."""
        core, self.client, self._is_retired = self.core, None, True
        core.listening, core.listener = False, None
        if core.call_queue.count or core.end_session(self._pool.clock()) is None:
            self._stop()
        else:
            self._driver.wake()

    def _stop(self) -> None:
        self._is_retired = False
        self._pool.forget(self)
        self._driver.stop()

    def _deliver(self, finished: list[Call]) -> None:
        if finished:
            self.progress_at = self._pool.clock()
        if self._is_retired and finished:
            self._stop()
        elif self.client is not None:
            self.client.advance()
        else:
            previous: Owner | None = None
            for call in finished:
                owner: Owner | None = call.owner
                if owner is not None and owner is not previous:
                    previous = owner
                    owner.advance()


class Upstreams:
    """All connections of a proxy to its cluster."""

    def __init__(
        self,
        servers: Sequence[Address],
        timeout: float,
        secure: bool,
        random: Random,
        clock: Callable[[], float],
        drive: Drive,
    ) -> None:
        self.timeout = timeout
        """How long a command is retried while no node works on it, in seconds."""
        self.clock = clock
        self.drive = drive
        self.topology = Topology()
        self.all: dict[Upstream, None] = {}
        self._shared: dict[Identity, list[Upstream]] = {}
        self._servers = servers
        self._secure = secure
        self._random = random
        self._past_moves = self._past_retries = 0
        self._asks_as = ANONYMOUS
        """An identity that may ask for the members while no client is active."""
        self._asked_at = -inf

    @property
    def moves(self) -> int:
        """Number of times that a connection has left its node."""
        return self._past_moves + sum([upstream.core.moves for upstream in self.all])

    @property
    def retries(self) -> int:
        """Number of times that a command was sent again."""
        return self._past_retries + sum([upstream.core.retries for upstream in self.all])

    def shared(self, identity: Identity) -> Upstream:
        """Return a shared connection, if possible one that no slow command holds up."""
        lanes = self._shared.get(identity)
        if lanes is None:
            lanes = self._shared[identity] = []
        for upstream in lanes:
            if not upstream.core.call_queue.count or self.clock() < upstream.progress_at + STALLED_SECONDS:
                return upstream
        if len(lanes) == SHARED_MAX:
            return max(lanes, key=lambda upstream: upstream.progress_at)
        state = ConnectionState()
        state.login, state.resp3, state.database = identity
        lanes.append(self._make(state, None))
        return lanes[-1]

    def dedicated(self, state: ConnectionState, client: Owner) -> Upstream:
        """Return a new connection for one client."""
        return self._make(state, client)

    def _make(self, state: ConnectionState, client: Owner | None) -> Upstream:
        core = ClerkCore(
            self._servers,
            OPTIONS,
            self._random,
            secure=self._secure,
            topology=self.topology,
            single=client is not None,
            raw=True,
        )
        core.extension = self.timeout
        core.set_handshake(state.handshake())
        upstream = Upstream(self, core, client)
        self.all[upstream] = None
        return upstream

    def forget(self, upstream: Upstream) -> None:
        """Drop a closed connection."""
        del self.all[upstream]
        self._past_moves += upstream.core.moves
        self._past_retries += upstream.core.retries

    def logged_in(self, login: tuple[bytes, ...]) -> None:
        """Note a login that the cluster has accepted."""
        self._asks_as = login, False, 0

    def sweep(self) -> None:
        """Close unused shared connections, and keep the member list current. Call this periodically."""
        now = self.clock()
        for identity, lanes in list(self._shared.items()):
            for upstream in list(lanes):
                core = upstream.core
                if core.call_queue.count:
                    continue
                if core.was_shut_out and identity == self._asks_as:
                    self._asks_as = ANONYMOUS
                if core.was_shut_out or now >= upstream.progress_at + IDLE_SECONDS:
                    lanes.remove(upstream)
                    upstream.retire()
            if not lanes:
                del self._shared[identity]
        if now >= max(self._asked_at, self.topology.asked_at) + 2 * OPTIONS.leader_interval:
            self._asked_at = now
            # The core asks for the members along with any command.
            self.shared(self._asks_as).submit(unchecked(Kind.READ, [b"PING"]), None)

    def close(self) -> None:
        """Close all connections."""
        self._shared.clear()
        for upstream in list(self.all):
            upstream.retire()
