"""The clients' I/O-free core. A frontend feeds it events and performs its actions.

    submit, abandon              a caller starts a call, or gives it up
    connected, connect_failed    the result of a `Connect`
    probed                       the result of a `Probe`
    received, lost               an open connection delivered bytes, or closed
    tick                         the time `wake_at()` has come
    actions() -> Connect | Send | Close | Probe, to be performed in the order returned
    finished() -> calls whose `reply` or `error` is now known

Time is an argument (seconds of any monotonic clock) and randomness is injected, so a test can play out every
race.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from math import inf
from typing import Any, Final

from balsadb.client.config.credentials import Credentials
from balsadb.client.core.call import Action, Address, Call, ClerkOptions, Listener, Random
from balsadb.client.core.cluster.cluster_map import ClusterMap, Spread
from balsadb.client.core.cluster.cursor import Cursor
from balsadb.client.core.cluster.failures import Failure
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.connection.dialect import read_rejection
from balsadb.client.core.context import Context
from balsadb.client.core.shard.client import ShardClient
from balsadb.client.core.shard.direct import DirectPath
from balsadb.client.core.spread.placement import UNSPREAD, Placement
from balsadb.client.core.spread.whole import Whole, join_finished
from balsadb.client.core.status import Status
from balsadb.client.protocol.encoding import Command, Kind, encode
from balsadb.client.protocol.handshake import Handshake
from balsadb.protocol.limits import EVICTABLE_NONCE

CATCH_UP_SECONDS: Final = 0.6
"""What a working shard's calls have left at least, after connecting to another has used up their time."""


class Router:
    """Passes each call and event to the client of its shard. Not thread-safe.

    The main client follows the selected database, and has the connection's state and subscriptions. A spread
    database gets a further client for each shard that a call needs (rule D9).
    """

    def __init__(
        self,
        servers: Sequence[Address],
        options: ClerkOptions,
        random: Random,
        credentials: Credentials | None = None,
        secure: bool = False,
        database: int = 0,
        cluster: ClusterMap | None = None,
        single: bool = False,
        raw: bool = False,
        breaker: bool = False,
    ) -> None:
        """Create a router. `secure` is True if the connections use TLS. Routers may share a `cluster`.

        With `single` it moves to a leader only between calls, without opening a second connection.
        With `raw` a call's reply is its bytes as received.
        With `breaker` calls fail at once while their shard is known to be down.
        """
        self.options = options
        self.cluster = cluster or ClusterMap()
        self.has_work = False
        """True if the caller has asked for something that the next `actions` or `wake_at` may show."""
        self._servers = servers
        self._context = Context(options, random, secure, single, raw, breaker)
        self._connections: dict[int, Connection] = {}
        self._clients: list[ShardClient] = []
        self._main = self._add_client()
        self._spreads: dict[int, Spread] | None = None  # the value in the map that was last followed
        self._placement: Placement | None = None  # None until a database of this router is spread
        self.status = Status(self._context, self._clients, self._connections)
        logins = [] if credentials is None else [credentials.encoded()]
        state = [encode("SELECT", database)] if database else []
        self._main.set_handshake(Handshake(logins, state, database))

    def _add_client(self) -> ShardClient:
        cursor = Cursor(self._context, self.cluster, self._servers)
        self._clients.append(ShardClient(self._context, cursor, len(self._clients), self._connections))
        return self._clients[-1]

    # ------------------------------------------------------------------ calls

    def submit(
        self, command: Command, deadline: float, owner: Any = None, ordered: bool = False, once: bool = False
    ) -> Call:
        """Queue a call. Raises `NotApplied` if too many calls or bytes are pending.

        An `ordered` call is not sent before the calls submitted earlier. With `once` a read runs in the
        session if there is one, so that a retry gets the first reply.
        """
        self.has_work = True
        if self.cluster.spreads is not self._spreads:
            self._follow_spreads()
        if self._placement is None:
            return self._main.queue.submit(command, deadline, owner, ordered, once)
        return self._placement.submit(command, deadline, owner, ordered, once)

    def direct_path(self, now: float) -> DirectPath | None:
        """Return a shortcut if the router is idle. If not, submit the commands now."""
        context = self._context
        context.now = now
        if self._placement is not None or self.cluster.spreads is not self._spreads:
            return None
        connection = self._main.idle_connection()
        return None if connection is None or context.actions else DirectPath(context, self._main, connection)

    def end_wait(self, call: Call, deadline: float) -> None:
        """Make a blocking call finish as if its timeout had passed. It is not retried after `deadline`."""
        if call.wait is not None and not call.done:
            self.has_work = True
            call.wait.end()
            (call.holder or self._main).queue.shorten(call, deadline)

    def shorten(self, call: Call, deadline: float) -> None:
        """Bring the deadline of a call forward."""
        if isinstance(call.holder, Whole):
            for part in call.holder.parts:
                self.shorten(part, deadline)
        elif not call.done:
            self.has_work = True
            (call.holder or self._main).queue.shorten(call, deadline)

    def abandon(self, call: Call) -> None:
        """Drop a call whose caller has given up. If it was not sent yet, it won't be."""
        if isinstance(call.holder, Whole):
            call.done = True
            for part in call.holder.parts:
                self.abandon(part)
        elif not call.done:
            (call.holder or self._main).queue.abandon(call)

    def stop_abandoned_reads(self) -> None:
        """Stop the long reads of abandoned calls now, and not at the next heartbeat."""
        for client in self._clients:
            client.abandoned.stop_all()

    def leave(self, now: float, linger: float) -> None:
        """Report that a proxy's client may be gone. Its long reads go on for at most `linger` seconds."""
        self._context.left_at = min(self._context.left_at, now)
        self._context.linger = min(self._context.linger, linger)

    def finished(self) -> list[Call]:
        """Return the calls that have finished since this method was last called."""
        calls = self._context.finished
        self._context.finished = []
        return calls if self._placement is None else join_finished(calls, self._context)

    def extend_deadlines(self, seconds: float) -> None:
        """Let no call time out until `seconds` after a heartbeat for a call in flight.

        A refusal takes that time back, since the node has not worked on the call.
        """
        self._context.extension = seconds

    def set_late_backoff(self, seconds: float) -> None:
        """Back off for this long once more rounds have failed than in any failover."""
        self._context.late_backoff = seconds

    def lengthen_sessions(self, seconds: float) -> None:
        """Give new sessions this TTL, and let the servers evict them, since nobody may close them."""
        self._context.nonce_prefix = EVICTABLE_NONCE
        self.options = replace(self.options, session_ttl=seconds)
        self._context.options = self.options

    def end_session(self, now: float, owner: Any = None) -> Call | None:
        """Close the idle sessions that have an open connection. The others expire after their TTL.

        Returns the call to wait for before `close`, if any.
        """
        self._context.now = now
        parts: list[Call] = []
        for client in self._clients:
            if (part := client.end_session(owner)) is not None:
                part.holder = client
                parts.append(part)
        if len(parts) < 2:
            return parts[0] if parts else None
        return Whole(Call(parts[0].command, Kind.PLAIN, parts[0].deadline, owner), parts, list).call

    def stop_waiting(self, now: float) -> None:
        """Report that the frontend is about to give up all connections, so that their silence is not lost."""
        self._context.now = now
        for connection in list(self._connections.values()):
            if not (connection.is_open or connection.received_bytes):
                self._clients[connection.shard].cursor.waited_in_vain(connection.address, connection.began_at)

    def close(self) -> None:
        """Fail all pending calls, and close all connections."""
        self.has_work = True
        self._context.is_closed = True
        self.listen(False)
        for client in self._clients:
            client.stop("the Clerk was closed")

    # ------------------------------------------------------------------ the state of a Redis connection

    def set_handshake(self, handshake: Handshake) -> None:
        """Replace the commands that give a new connection its state.

        Call this when a command that changed the state has finished, and no other call is in flight.
        """
        self.has_work |= (
            bool(self._connections or self._main.followers.links) or self._main.connections.listens
        )
        if handshake.logins != self._main.connector.handshake.logins:
            for client in self._clients[1:]:
                self.has_work = True
                client.stop("the connection has another user")
        self._main.set_handshake(handshake)
        self._spreads = None

    def set_listener(self, listener: Listener | None) -> None:
        """Let `listener` see each reply of the main client first, and take the pushes."""
        self._main.connections.set_listener(listener)

    def listen(self, listens: bool) -> None:
        """Stay connected and expect heartbeats, because the client awaits pushes; or stop that."""
        self._main.connections.listen(listens)

    def listen_at(self, slot: int) -> None:
        """Go to the shard that has a slot, for a subscription. No call may be in flight."""
        self._main.connections.aim(self._main.cursor.database, slot)

    def allow_any_shard(self, allows: bool) -> None:
        """Say whether any shard can answer the next command. That holds until `set_handshake`."""
        self._main.cursor.allow_any_shard(allows)

    def pin(self, is_pinned: bool) -> None:
        """Say whether moving to the leader would lose something, such as a WATCH."""
        self._main.connections.pin(is_pinned)

    def disconnect(self, reason: str, drop_session: bool = False) -> None:
        """Close all connections. The next call opens another, with `drop_session` in a new session."""
        self.has_work = True
        if drop_session:
            self._main.keeper.drop()
        for client in self._clients:
            client.connections.close_all(reason)
        self._main.followers.close()

    # ------------------------------------------------------------------ what connections report

    def _find(self, number: int, now: float) -> Connection | None:
        """Return a connection that has ended or failed. One to a follower is dealt with here."""
        self._context.now = now
        if number in self._main.followers.links:
            self._main.followers.gone(number)
        return self._connections.get(number)

    def connected(self, number: int, now: float) -> None:
        """Report that connection `number` is established."""
        self._context.now = now
        if (connection := self._connections.get(number)) is not None:
            self._clients[connection.shard].connector.connected(connection)
        elif number in self._main.followers.links:
            self._main.followers.connected(number)

    def connect_failed(self, number: int, reason: str, now: float, lasting: bool = False) -> None:
        """Report that a connection could not be made; `reason` is a short phrase for error messages.

        `lasting` marks a failure that is unlikely to go away soon, such as a wrong port.
        """
        if (connection := self._find(number, now)) is not None:
            failure = Failure.LASTING if lasting else Failure.TEMPORARY
            self._clients[connection.shard].connector.failed(connection, failure, reason, is_gone=True)

    def turned_away(self, number: int, text: bytes, now: float) -> None:
        """Report a rejected login, for a frontend that sends AUTH on its own; `text` is the error reply."""
        if (connection := self._find(number, now)) is not None:
            rejected = read_rejection(text, of_login=True)
            self._clients[connection.shard].connector.rejected(connection, rejected, is_gone=True)

    def login_timed_out(self, number: int, now: float) -> None:
        """Report that such a login got no answer, before `connect_failed`."""
        if (connection := self._find(number, now)) is not None:
            cursor = self._clients[connection.shard].cursor
            cursor.waited_in_vain(connection.address, connection.began_at)
            cursor.fell_silent(connection.address)

    def received(self, number: int, data: bytes, now: float) -> None:
        """Report bytes received on connection `number`."""
        self._context.now = now
        if (connection := self._connections.get(number)) is not None:
            self._clients[connection.shard].received(connection, data)
        elif number in self._main.followers.links:
            self._main.followers.received(number, data, now)

    def lost(self, number: int, reason: str, now: float) -> None:
        """Report that an established connection has closed."""
        if (connection := self._find(number, now)) is not None:
            self._clients[connection.shard].lost(connection, reason)

    def left(self, number: int, reason: str, now: float) -> None:
        """Report that the frontend closed a connection itself, which does not count as a server failure."""
        if (connection := self._find(number, now)) is not None:
            self._clients[connection.shard].connections.close(connection, reason, is_gone=True)

    def probed(self, number: int, speaks_tls: bool, now: float) -> None:
        """Report the result of a `Probe`: whether the server of a lost connection requires TLS."""
        if (connection := self._find(number, now)) is not None:
            self._clients[connection.shard].connector.probed(connection, speaks_tls)

    # ------------------------------------------------------------------ time and actions

    def pause(self, now: float) -> None:
        """Report that the frontend has stopped reading replies. Nothing times out until `resume`."""
        if self._context.paused_at is None:
            self._context.paused_at = now

    def resume(self, now: float) -> None:
        """Report that the frontend reads replies again."""
        since = self._context.paused_at
        self._context.paused_at = None
        self._context.now = now
        if since is not None:
            for client in self._clients:
                client.postpone(now - since)

    def was_connecting(self, shard: int, since: float, now: float) -> None:
        """Report that the frontend read no other shard's replies while it performed a `Connect`."""
        self._context.now = now
        for client in self._clients:
            if (shard < 0 or client is not self._clients[shard]) and self._context.paused_at is None:
                client.postpone(now - since, -inf if client.cursor.has_failed else now + CATCH_UP_SECONDS)

    def wake_at(self) -> float | None:
        """Return the latest time at which `tick` must be called; None for never."""
        if self._context.has_news:
            return max(self._context.now, 0.0)
        when = inf
        for client in self._clients:
            due = client.wake_at()
            if due < when:
                when = due
        return None if when == inf else when

    def tick(self, now: float) -> None:
        """Time out connections and calls, and keep the sessions alive."""
        context = self._context
        context.now = now
        context.has_news = False
        for client in self._clients:
            client.tick()
            # Such a frontend connects inline, so a frozen shard would delay the calls for all others.
            if context.is_single and len(self._clients) > 1:
                client.drop_unconnected_session()

    def actions(self, now: float) -> list[Action]:
        """Return the actions that the frontend must perform now, in order."""
        context = self._context
        context.now = now
        self.has_work = False
        if self.cluster.spreads is not self._spreads:
            self._follow_spreads()
        if self._placement is not None and context.is_settling:
            self._placement.settle()
        for client in self._clients:
            client.send()
        actions = context.actions
        context.actions = []
        return actions

    def _follow_spreads(self) -> None:
        spreads = self.cluster.spreads
        self._spreads = spreads
        spread = spreads.get(self._main.cursor.database, UNSPREAD)
        if self._placement is None and spread is not UNSPREAD:
            self._placement = Placement(self._context, self._main, self._add_client)
        if self._placement is not None:
            self._placement.follow(spread)
