"""Whether a new connection may be used, what its end means, and when to stop trying the servers."""

from __future__ import annotations

from balsadb.client.core.call import SPEAKS_TLS, Address
from balsadb.client.core.cluster.cursor import Cursor
from balsadb.client.core.cluster.failures import Failure
from balsadb.client.core.cluster.hello import Hello
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.connection.events import (
    HandshakeReply,
    Identified,
    LoginDemanded,
    Rejected,
    Restored,
)
from balsadb.client.core.connection.states import State
from balsadb.client.core.context import Context
from balsadb.client.core.shard.call_queue import CallQueue
from balsadb.client.core.shard.connections import Connections
from balsadb.client.core.shard.retry_rule import RetryRule
from balsadb.client.protocol.handshake import (
    ASK_FOR_HEARTBEATS,
    ASK_FOR_LEASES,
    ASK_FOR_POSITIONS,
    ASK_FOR_TAG,
    Handshake,
)
from balsadb.util.address import format_address


class Connector:
    """Has the handshake of a shard's client, and judges how each server answers it."""

    def __init__(
        self, context: Context, cursor: Cursor, queue: CallQueue, rule: RetryRule, connections: Connections
    ) -> None:
        self.handshake = Handshake([], [])
        """The commands that give a new connection its state. No call is sent until they succeed."""
        self.was_shut_out = False
        """True if the servers rejected the handshake, and none has accepted it since."""
        self._context = context
        self._cursor = cursor
        self._queue = queue
        self._rule = rule
        self._connections = connections
        self._asks = [ASK_FOR_TAG]
        if context.options.heartbeat_timeout is not None:
            self._asks.append(ASK_FOR_HEARTBEATS)
        if context.options.read_leases:
            self._asks.append(ASK_FOR_LEASES)
        self._not_resumed: list[Address] = []  # each time that a server has refused a subscriber's position
        self._speaks_tls: dict[Address, bool] = {}  # the results of probes
        self._closed_by: Address | None = None  # the server that has just closed a listener's connection

    def set_handshake(self, handshake: Handshake, in_state: Connection | None) -> None:
        """Replace the handshake, and close all connections but the one that is in the new state."""
        has_logged_in = handshake.logins != self.handshake.logins
        self.handshake = handshake
        for connection in self._connections.all:
            is_idle = connection.state is State.OPEN and not connection.sent
            if connection is not in_state or (has_logged_in and not is_idle):
                self._connections.close(connection, "the connection's state has changed")
            elif has_logged_in:
                connection.logged_in(self._all_asks())

    def _all_asks(self) -> list[bytes]:
        may_subscribe = self._connections.listener is not None and ASK_FOR_HEARTBEATS in self._asks
        return [*self._asks, ASK_FOR_POSITIONS] if may_subscribe else self._asks

    # ------------------------------------------------------------------ the handshake

    def connected(self, connection: Connection) -> None:
        """Begin the handshake."""
        listener = self._connections.listener if connection is self._connections.current else None
        last = None if listener is None else listener.connected(self._context.now)
        connection.begin_handshake(self.handshake, self._all_asks(), last)

    def take(self, connection: Connection, event: HandshakeReply) -> None:
        """Act on the reply to a command of the handshake."""
        listener = self._connections.listener
        if isinstance(event, Identified):
            self._admit(connection, event.hello)
        elif isinstance(event, Rejected):
            self.rejected(connection, event)
        elif isinstance(event, LoginDemanded) and self._cursor.shard.doubt_lock(connection.address):
            self.failed(connection, Failure.TEMPORARY, _about(connection, "demands a password"))
        elif isinstance(event, Restored) and listener is not None:
            listener.restored(event.reply)
        if not connection.greetings and connection.state is not State.CLOSED:
            self._succeeded(connection)

    def _admit(self, connection: Connection, hello: Hello) -> None:
        # A subscribed connection can't ask for the members later.
        shard = self._cursor.admit(connection.address, hello, refresh=self._connections.listens)
        if shard is None:
            self.failed(connection, Failure.FOREIGN, _about(connection, "does not belong to this cluster"))
        elif not self._connections.change_shard() and shard is not self._cursor.shard:
            self.failed(connection, Failure.OTHER_SHARD, _about(connection, "belongs to another shard"))
        else:
            connection.accept(shard.history)
            if not self.handshake.logins:
                shard.needs_no_login()

    def _succeeded(self, connection: Connection) -> None:
        self.was_shut_out = False
        self._not_resumed = []
        self._cursor.reached(connection.address)
        self._connections.opened(connection)
        has_dropped_listener = connection.address == self._closed_by
        self._closed_by = None
        if has_dropped_listener and self._connections.listener is not None:
            self._connections.listener.closed_by_node(False)

    def rejected(self, connection: Connection, event: Rejected, is_gone: bool = False) -> None:
        """Try the other servers before failing: during a password rotation, some may accept this password."""
        if event.error is not None:
            self._connections.rejections[connection.address] = event.error
            self._not_resumed += [connection.address] * event.is_of_resumption
        self.failed(connection, Failure.TEMPORARY, event.reason, is_gone)

    def failed(self, connection: Connection, failure: Failure, reason: str, is_gone: bool = False) -> None:
        """Close a connection that could not be opened. With `is_gone` the frontend has no socket for it."""
        cursor = self._cursor
        if not connection.received_bytes:
            self._closed_by = None  # its server may be down
        cursor.not_reached(connection.address, failure, reason)
        self._connections.fail(connection, reason, is_gone)
        if cursor.failures.have_all_failed(cursor.servers) and (self._shut_out() or self._fail_fast()):
            cursor.failures.begin_round()

    def _shut_out(self) -> bool:
        """Fail the calls if the servers reject the handshake, and tell whether they do."""
        rejections = self._connections.rejections
        # A few servers that reject the login may be of another cluster.
        are_few = self._cursor.shard.is_minority(frozenset(rejections))
        # A subscriber tries the others once more, and does not wait for servers that may never answer.
        are_few = are_few and len(self._not_resumed) == len(set(self._not_resumed))
        if not rejections or (are_few and not self._context.options.fail_fast):
            return False
        self._rule.shut_out(next(iter(rejections.values())))
        is_not_kept, self._not_resumed = bool(self._not_resumed), []
        rejections.clear()
        self.was_shut_out = True
        if self._connections.listener is not None:
            self._connections.listener.shut_out(is_not_kept)
        return True

    def _fail_fast(self) -> bool:
        """Fail the calls if `ClerkOptions.fail_fast` says so, and tell whether it does."""
        cursor = self._cursor
        option = self._context.options.fail_fast
        is_known = cursor.has_contact or bool(cursor.shard.members)
        is_wrong_address = option is None and not is_known and cursor.failures.are_all_lasting(cursor.servers)
        if self._connections.all or not (option or is_wrong_address):
            return False
        self._rule.give_up(endless=bool(option))
        return True

    # ------------------------------------------------------------------ the end of a connection

    def ended(self, connection: Connection, reason: str, is_gone: bool, again: bool = False) -> None:
        """Close a connection that has failed, during its handshake or later."""
        if connection.is_open or connection.sent:
            self._connections.fail(connection, reason, is_gone, again)
        else:
            self.failed(connection, Failure.TEMPORARY, reason, is_gone)

    def lost(self, connection: Connection, reason: str, has_served: bool) -> None:
        """Handle a connection that the other side has closed."""
        if connection.state is State.PROBING:
            return
        is_idle = connection.is_open and not connection.sent
        may_be_tls = not (connection.received_bytes or self._context.is_secure or is_idle)
        if may_be_tls and connection.address not in self._speaks_tls:
            connection.probe(reason)
        elif may_be_tls and self._speaks_tls[connection.address]:
            self.met_tls(connection, is_gone=True)
        else:
            # A proxy or firewall may have cut a working connection, so its server is tried again. A dead one
            # refuses. One that accepts has dropped a listener, as for reading too slowly.
            has_listened = self._connections.listens and connection.is_open
            if has_listened and connection is self._connections.current:
                self._closed_by = connection.address
            self.ended(connection, reason, is_gone=True, again=has_served or has_listened)

    def probed(self, connection: Connection, speaks_tls: bool) -> None:
        """Handle the result of a probe."""
        self._speaks_tls[connection.address] = speaks_tls
        if speaks_tls:
            self.met_tls(connection, is_gone=True)
        else:
            self.ended(connection, connection.lost_for, is_gone=True)

    def met_tls(self, connection: Connection, is_gone: bool) -> None:
        """Requeue the calls sent in plaintext to a TLS server, which can't have run any of them."""
        self._queue.requeue(connection.take_calls())
        self.failed(connection, Failure.LASTING, SPEAKS_TLS, is_gone)

    def check_silence(self, connection: Connection) -> None:
        """Close a connection whose time to be checked has come, unless it gets a grace period."""
        if connection.state is State.PROBING:
            self.ended(connection, connection.lost_for, is_gone=True)
            return
        seconds = connection.silence_limit(self._cursor, self._connections.listens)
        if connection.confirm_silence(seconds):
            self._cursor.fell_silent(connection.address)
            self.ended(connection, f"no answer within {seconds:g} s", is_gone=False)


def _about(connection: Connection, text: str) -> str:
    """Word a refused server for the caller, who may look for the error code, as the command line does."""
    return f"ELSEWHERE {format_address(*connection.address)} {text}"
