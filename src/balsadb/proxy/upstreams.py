"""The proxy's connections to the cluster. Each is a `Router` with its own session.

Every client has a dedicated connection, which is opened when it is first needed. Clients that send one quick
command at a time also use shared ones, so that a node gets their commands pipelined. Reads and writes don't
share one, since a node may hold writes back.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from typing import Any, Final, Protocol

from balsadb.client.core.call import Address, Call, ClerkOptions, Random
from balsadb.client.core.cluster.cluster_map import ClusterMap
from balsadb.client.core.router import Router
from balsadb.client.core.session import LONG_TIMEOUT
from balsadb.client.core.spread.whole import Whole
from balsadb.client.failover.replies import LARGE_REPLY_BYTES
from balsadb.client.failover.state import ANONYMOUS, Identity
from balsadb.client.protocol.encoding import NOTHING, Command, Kind
from balsadb.client.protocol.handshake import Handshake
from balsadb.errors import CommandError, NotApplied
from balsadb.protocol.limits import SESSION_TTL_MS_MAX

IDLE_SECONDS: Final = 30.0
"""A shared connection that was not used for this long is closed."""
LATE_BACKOFF_SECONDS: Final = 1.0
"""The backoff in a long outage, in which the attempts of all waiting clients would occupy the proxy."""
LONG_SESSION_SECONDS: Final = SESSION_TTL_MS_MAX / 1000
"""The TTL of a session that must outlast an outage. An outcome is unknown after a longer freeze."""
OWN_SECONDS: Final = 10.0
"""The timeout of the calls that the proxy makes for itself, which would otherwise pile up in an outage."""
OPTIONS: Final = ClerkOptions(fail_fast=False, backoff_max=0.25)
"""The proxy bounds the calls of each client itself."""


class Driver(Protocol):
    """Does the I/O of one core: `AsyncSockets`, or the simulator."""

    def wake(self) -> None:
        """Perform the core's actions soon."""
        ...

    def pause(self, pauses: bool) -> None:
        """Stop reading from the core's connections, or go on."""
        ...

    def stop(self) -> object:
        """Close the core and its sockets."""
        ...


class Owner(Protocol):
    """The `Call.owner` of a proxy's call: a `ProxyClient`."""

    def advance(self) -> None:
        """Pass on the replies that have arrived, and run further commands."""
        ...

    def stop_sharing(self) -> None:
        """Send the read in flight on the client's own connection, after a shared one has given it up."""
        ...


type Drive = Callable[[Router, Callable[[list[Call]], None]], Driver]
"""Makes the `Driver` of a core, which passes the finished calls to the given function after every event."""


class Upstream:
    """One connection to the cluster, which moves between nodes."""

    def __init__(self, pool: Upstreams, core: Router, client: Owner | None) -> None:
        self.core = core
        self.client = client
        """The client that this connection is dedicated to; None if it is shared."""
        self.used_at = pool.clock()
        """When a command was last submitted."""
        self.is_held_up = False
        """True while a large reply arrives on a shared connection."""
        self._pool = pool
        self._is_retired = False
        self._driver = pool.drive(core, self._deliver)

    def submit(self, command: Command, owner: Owner | None, seconds: float = OWN_SECONDS) -> Call:
        """Queue a command on a shared connection."""
        now = self.used_at = self._pool.clock()
        self._driver.wake()
        return self.core.submit(command, now + seconds, owner)

    def wake(self) -> None:
        """Let the core act, if it has been given anything to do."""
        if self.core.has_work:
            self._driver.wake()

    def pause(self, pauses: bool) -> None:
        """Leave further replies with the node, or take them again."""
        self._driver.pause(pauses)

    def retire(self) -> None:
        """Close the session and then the connection. Pending calls are given up."""
        core, self.client, self._is_retired = self.core, None, True
        core.extend_deadlines(0.0)
        self._driver.pause(False)
        if core.status.is_busy or core.end_session(self._pool.clock()) is None:
            self._stop()
        else:
            self._driver.wake()

    def _stop(self) -> None:
        self._is_retired = False
        self._pool.forget(self)
        self._driver.stop()

    def _deliver(self, finished: list[Call]) -> None:
        if self._is_retired and finished:
            self._stop()
        elif self.client is not None:
            self.client.advance()
        else:
            for call in finished:
                owner: Owner | None = call.owner
                if owner is not None:
                    owner.advance()
            behind = self.core.status.behind_large_reply(LARGE_REPLY_BYTES)
            was_held_up = self.is_held_up
            self.is_held_up = behind is not None
            if behind and not was_held_up:
                self._send_reads_elsewhere(behind)

    def _send_reads_elsewhere(self, behind: list[Call]) -> None:
        """Keep a large reply from delaying the reads behind it."""
        for call in behind:
            owner: Owner | None = None if isinstance(call.owner, Whole) else call.owner
            if owner is not None and call.kind is Kind.READ and not call.done:
                self.core.abandon(call)
                owner.stop_sharing()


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
        options: ClerkOptions = OPTIONS,
        cluster: ClusterMap | None = None,
    ) -> None:
        self.timeout = timeout
        """How long a command is retried while no node works on it, in seconds. It may be infinite."""
        self.clock = clock
        self.drive = drive
        self.cluster = cluster or ClusterMap()
        self.all: dict[Upstream, None] = {}
        self.trouble = ""
        """Why no node has answered the latest question for the members; empty if one has."""
        self._reading: dict[Identity, Upstream] = {}
        self._writing: dict[Identity, Upstream] = {}
        self._servers = servers
        self._secure = secure
        self._random = random
        self._options = options
        self._past_moves = self._past_retries = 0
        self._asks_as = ANONYMOUS
        """The latest identity, which asks for the members while no client is active."""
        self._asked_at = -inf
        self._asked: Call | None = None

    @property
    def moves(self) -> int:
        """Number of times that a connection has left its node."""
        return self._past_moves + sum([upstream.core.status.moves for upstream in self.all])

    @property
    def retries(self) -> int:
        """Number of times that a command was sent again."""
        return self._past_retries + sum([upstream.core.status.retries for upstream in self.all])

    def share(self, identity: Identity, command: Command, owner: Any, own: Router) -> Call | None:
        """Submit a command to a shared connection, unless the client's own serves it better."""
        upstream = self.shared(identity, command.kind is not Kind.READ)
        core = upstream.core
        if upstream.is_held_up:
            return None
        if (
            identity[0]
            and own.status.server is not None
            and (core.status.server is None or core.status.user != own.status.user)
        ):
            # The client is logged in, but its password may be stale, so it never waits for another login.
            # And a user that was deleted is not the one who has its name now.
            if not (core.status.server or core.status.has_calls or core.status.was_shut_out):
                upstream.submit(NOTHING, None)
            return None
        return upstream.submit(command, owner, self.timeout)

    def shorten(self, identity: Identity, call: Call, deadline: float) -> None:
        """Bring forward the deadline of a call that `share` has returned."""
        upstream = (self._reading if call.command.kind is Kind.READ else self._writing).get(identity)
        if upstream is not None:
            upstream.core.shorten(call, deadline)
            upstream.wake()

    def shared(self, identity: Identity, writes: bool = False) -> Upstream:
        """Return the shared connection for the reads or the writes of an identity."""
        by_identity = self._writing if writes else self._reading
        upstream = by_identity.get(identity)
        if upstream is None:
            upstream = by_identity[identity] = self._make(None)
            upstream.core.set_handshake(Handshake(list(identity[0]), list(identity[1]), identity[2]))
            if identity[0]:
                self._asks_as = identity
        return upstream

    def dedicated(self, client: Owner) -> Upstream:
        """Return a connection for one client."""
        return self._make(client)

    def _make(self, client: Owner | None) -> Upstream:
        core = Router(
            self._servers, self._options, self._random, secure=self._secure, cluster=self.cluster, raw=True
        )
        core.extend_deadlines(min(self.timeout, LONG_TIMEOUT))  # a departed client's call must end
        core.set_late_backoff(LATE_BACKOFF_SECONDS)
        if self.timeout > LONG_TIMEOUT:
            core.lengthen_sessions(LONG_SESSION_SECONDS)
        upstream = Upstream(self, core, client)
        self.all[upstream] = None
        return upstream

    def forget(self, upstream: Upstream) -> None:
        """Drop a closed connection."""
        del self.all[upstream]
        self._past_moves += upstream.core.status.moves
        self._past_retries += upstream.core.status.retries

    def sweep(self) -> None:
        """Close unused shared connections, and keep the member list current. Call this periodically."""
        now = self.clock()
        for by_identity in self._reading, self._writing:
            for identity, upstream in list(by_identity.items()):
                if upstream.core.status.was_shut_out and identity == self._asks_as:
                    self._asks_as = ANONYMOUS
                if now >= upstream.used_at + IDLE_SECONDS and not upstream.core.status.has_calls:
                    del by_identity[identity]
                    upstream.retire()
        asked = self._asked
        if asked is not None and asked.done:
            is_rejected = type(asked.error) is CommandError and not asked.refusal  # in the handshake
            self.trouble = str(asked.error) if is_rejected or isinstance(asked.error, NotApplied) else ""
            self._asked = None
        if now >= self._asked_at + 2 * self._options.leader_interval:
            self._asked_at = now
            # This also keeps a connection open for the first command of the next client.
            call = self.shared(self._asks_as).submit(NOTHING, None)
            self._asked = self._asked or call

    def close(self) -> None:
        """Close all connections."""
        self._reading.clear()
        self._writing.clear()
        for upstream in list(self.all):
            upstream.retire()
