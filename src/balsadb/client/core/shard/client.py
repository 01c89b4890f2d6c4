"""The client of one shard: it sends the queued calls, and acts on the events of its connections."""

from __future__ import annotations

from math import inf
from typing import Any, Final

from balsadb.client.core.call import Call
from balsadb.client.core.cluster.cursor import Cursor
from balsadb.client.core.cluster.hello import Hello, ShardRow
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.connection.events import (
    Cause,
    Event,
    Goodbye,
    HandshakeReply,
    Heartbeat,
    LoggedOut,
    Members,
    Position,
    Refusal,
    Unexpected,
)
from balsadb.client.core.connection.states import State
from balsadb.client.core.context import Context
from balsadb.client.core.shard.abandoned_reads import LONG_SECONDS, AbandonedReads
from balsadb.client.core.shard.call_queue import CallQueue
from balsadb.client.core.shard.connections import Connections
from balsadb.client.core.shard.connector import Connector
from balsadb.client.core.shard.followers import Followers
from balsadb.client.core.shard.retry_rule import RetryRule
from balsadb.client.core.shard.session_keeper import SessionKeeper
from balsadb.client.core.spread.division import slots_named
from balsadb.client.core.waiting import NULLS
from balsadb.client.protocol.encoding import Kind
from balsadb.client.protocol.error_classes import TEMPORARY, ErrorClass
from balsadb.client.protocol.handshake import Handshake
from balsadb.errors import OutcomeUnknown, ProtocolError
from balsadb.protocol.command_slots import NO_SLOT

TLS_ALERT: Final = b"\x15\x03"
"""The first bytes of a TLS alert, which a TLS server may send in reply to plaintext."""
FORMING: Final = (
    "CLUSTERDOWN no leader has given this node a cluster id: the cluster is still forming, or the node is "
    "not a member of the cluster yet; nothing was done"
)

_SERVES: Final = 1
_FAILS: Final = 2
"""Flags for what the replies of one read say about their node."""
_REFUSED: Final = State.REFUSED
_CLOSED: Final = State.CLOSED


class ShardClient:
    """Has one queue, one session and the rule for retries. It knows no other shard's client."""

    def __init__(
        self, context: Context, cursor: Cursor, index: int, by_number: dict[int, Connection]
    ) -> None:
        """`index` is that of this client in its router, and `by_number` has the connections of all."""
        self.cursor = cursor
        self.queue = CallQueue(context)
        self.keeper = SessionKeeper(context, self.queue)
        self.rule = RetryRule(context, self.queue, self.keeper, cursor)
        self.connections = Connections(context, cursor, self.keeper, self.rule, index, by_number)
        self.connector = Connector(context, cursor, self.queue, self.rule, self.connections)
        self.abandoned = AbandonedReads(context, self.queue, self.connections)
        self.followers = Followers(context, cursor, self.queue)
        self._context = context
        self._answering: Connection | None = None  # the connection that has last answered a call
        self._only: set[Call] | None = None

    def set_handshake(self, handshake: Handshake) -> None:
        """See `Router.set_handshake`."""
        self.cursor.allow_any_shard(False)
        self.connections.aim(handshake.database, handshake.slot)
        self.connector.set_handshake(handshake, self._answering)
        self.followers.set_logins(handshake.logins)

    def restrict(self, only: set[Call] | None) -> None:
        """Send only these calls and those about the session; with None, send all again."""
        self._only = only

    def pending(self) -> list[Call]:
        """Return the calls in flight, oldest first, and then those that wait to be sent."""
        return self.connections.in_flight() + self.queue.queued()

    def end_session(self, owner: Any) -> Call | None:
        """Close the session if it is idle and a connection is open, and return the call that does so."""
        connection = self.connections.current
        return self.keeper.close(owner) if connection is not None and connection.is_open else None

    def drop_unconnected_session(self) -> None:
        """Let an idle session expire, if only its renewal needs a new connection."""
        session = self.keeper.session
        if self.connections.all or self.connections.listens or session is None or not session.is_idle:
            return
        queued = self.queue.queued()
        if queued and all(call.then is not None for call in queued):
            self.stop("the session was dropped")

    def stop(self, reason: str) -> None:
        """Leave the session, close the connections, and fail all pending calls."""
        self.keeper.drop()
        self.connections.close_all(reason)
        self.followers.close()
        self.rule.give_up(reason)

    # ------------------------------------------------------------------ sending

    def send(self) -> None:
        """Connect if there is a need, and send the calls that can be sent."""
        context = self._context
        connections = self.connections
        listens = connections.listens
        if not (self.queue.ready or self.queue.held or listens):
            return
        if connections.draining is not None or context.is_closed or self.followers.hold_back(connections.all):
            return
        connections.follow_map()
        if context.has_breaker and context.now < self.cursor.shard.down_until and not listens:
            self.rule.give_up("the cluster is down, and circuit_breaker fails calls until it is back")
            context.has_news = True
            return
        connection = connections.choose()
        if connection is None or (connection.is_forming and self._leave_forming(connection)):
            return
        calls: list[Call] = []
        for call in self._take_calls() if self._only is None else self._take_only(self._only):
            is_unbound = call.command.pin is None and context.now <= call.send_by
            if is_unbound or self.rule.may_send(call, connection.history):
                calls.append(call)
        if calls:
            asks = not (listens or connection.dialect.needs_login) and self.cursor.claim_refresh()
            if asks or listens or not self.followers.send(calls[0], connection):
                connection.send(calls, asks, listens)

    def idle_connection(self) -> Connection | None:
        """Return the connection that would take a call at once, if it has served and nothing else goes on."""
        connections = self.connections
        connection = self._answering
        if connection is None or not connection.is_at_rest or connection.is_forming or connections.listens:
            return None
        session = self.keeper.session
        if self.queue.count or not (session is None or (session.id and session.is_idle)):
            return None
        if self._context.has_breaker and self._context.now < self.cursor.shard.down_until:
            return None
        connections.follow_map()
        return connection if connections.choose() is connection and len(connections.all) == 1 else None

    def _take_calls(self) -> list[Call]:
        queue = self.queue
        calls = queue.take_ready() if queue.ready else []
        if queue.held:
            session = self.keeper.open()
            if queue.ready:
                calls += queue.take_ready()
            queue.take_held(session, calls)
        return calls

    def _take_only(self, only: set[Call]) -> list[Call]:
        return self.queue.take_if(lambda call: call.then is not None or call in only)

    def _leave_forming(self, connection: Connection) -> bool:
        """Keep data away from a node without a cluster id, whose cluster could not be recognized later."""
        calls = [call for call in self.queue.queued() if not call.done]
        if not any(call.command.touches_data for call in calls):
            return False
        for call in calls:
            call.reason = FORMING
        self.connections.move_on(connection.address)
        return True

    # ------------------------------------------------------------------ receiving

    def received(self, connection: Connection, data: bytes) -> None:
        """Complete or requeue the calls that these bytes answer."""
        connections = self.connections
        if not connection.received_bytes:
            if data.startswith(TLS_ALERT):
                self.connector.met_tls(connection, is_gone=False)
                return
            self.cursor.heard(connection.address)
        try:
            replies = connection.parse(data)
        except ProtocolError as error:
            self.connector.ended(connection, f"nonsense from the server ({error})", is_gone=False)
            return
        again: list[Call] = []
        verdict = 0
        listener = connections.listener
        for reply in replies:
            event = connection.read(reply, listener)
            if isinstance(event, Call):
                verdict |= self._answered(connection, event, reply, again)
            elif event is not None:
                verdict |= self._handle(connection, event, again)
            if connection.state is _CLOSED:
                break
        if again:
            self.queue.requeue(again)
            connections.drain(connection)
        if verdict & _SERVES:
            self.cursor.succeeded(connection.address)
        if verdict & _FAILS:
            self.rule.work_stopped()
            if connection is connections.current:
                connections.move_on(connection.address)
        if connection.is_open and not connection.sent:
            connections.drained(connection)
        elif (first := connection.first_call()) is not None and first.done:
            self.abandoned.stop(connection, LONG_SECONDS)

    def lost(self, connection: Connection, reason: str) -> None:
        """Handle a connection that the other side has closed."""
        self.connector.lost(connection, reason, has_served=connection is self._answering)

    def _answered(self, connection: Connection, call: Call, reply: Any, again: list[Call]) -> int:
        """Handle a successful reply. A call to retry joins `again`."""
        self._answering = connection
        if call.done:
            return 0
        if (again or connection.state is _REFUSED) and _must_follow_retry(connection, call):
            again.append(call)
            return 0
        if call.header and not self.followers.has_confirmed:
            self.followers.hold(call, reply)
            return _SERVES
        if call.session is not None:
            if call.is_open and call.wait is not None and not call.wait.is_last and reply in NULLS:
                # The session has not stored this reply, so an earlier attempt may have popped an element, or
                # may yet.
                call.wait.end()
                again.append(call)
                return 0
            call.session.note_reply(call.sequence, reply, call.first_sent, self._context.now)
        self.queue.finish(call, reply if call.then is None else connection.decode(reply))
        return _SERVES

    def _handle(self, connection: Connection, event: Event, again: list[Call]) -> int:
        if isinstance(event, Refusal):
            return self._refused(connection, event, again)
        if isinstance(event, Heartbeat):
            return self._beat(connection)
        if isinstance(event, HandshakeReply):
            self.connector.take(connection, event)
        elif isinstance(event, Position):
            if self.connections.listener is not None:
                self.connections.listener.take_position(event.text)
        elif isinstance(event, Members):
            self._take_members(connection, event.hello)
        elif isinstance(event, Goodbye):
            self._take_goodbye(connection, event)
        elif isinstance(event, LoggedOut):
            self.connections.close(connection)
            for refusal in event.refusals:
                if not refusal.call.done:
                    self.rule.refused(refusal, refusal.error_class)
        elif isinstance(event, Unexpected):
            self._take_unexpected(connection, event)
        return 0

    def _refused(self, connection: Connection, refusal: Refusal, again: list[Call]) -> int:
        self._answering = connection
        call = refusal.call
        if call.done:
            return 0
        if (again or connection.state is _REFUSED) and _must_follow_retry(connection, call):
            again.append(call)
            return 0
        error_class = self._classify(connection, refusal)
        if (call.header and error_class not in TEMPORARY) or self.rule.refused(refusal, error_class):
            again.append(call)
        if error_class in TEMPORARY:
            self._learn(connection, refusal.cause, refusal.redirect)
        return _FAILS if error_class in TEMPORARY else _SERVES

    def _classify(self, connection: Connection, refusal: Refusal) -> ErrorClass:
        """Return what an error means, given what this client knows besides."""
        call = refusal.call
        if refusal.cause is Cause.CROSS_SLOT:
            call.is_open = False  # the session has no reply, and no attempt can run from now on
            if call.command.slot >= NO_SLOT and slots_named(call.command) is None:
                return ErrorClass.ANSWERED  # the router has nothing to learn
        # A node that shows its cluster id only after a login may be foreign, so each server gets an attempt.
        may_be_foreign = refusal.cause is Cause.WRONG_PASSWORD and connection.dialect.needs_login
        if may_be_foreign and call.losses + 1 < len(self.cursor.servers):
            call.losses += 1
            return ErrorClass.NOT_APPLIED
        return refusal.error_class

    def _learn(self, connection: Connection, cause: Cause, redirect: ShardRow | None) -> None:
        """Enter into the map why a node has sent this client away."""
        if redirect is not None:
            self.cursor.cluster.learn_shard(redirect)
        elif cause is Cause.REMOVED:
            self.cursor.removed(connection.address)
        elif cause is Cause.CUT_OFF and connection.dialect.heartbeat:
            # The server may not receive anything, so its idle connections would only be silent.
            self.cursor.cluster.fell_silent(connection.address, self._context.now)

    def _beat(self, connection: Connection) -> int:
        calls = connection.calls()
        if not calls:
            return _SERVES if connection.is_open and not connection.sent else 0
        if all(call.done for call in calls) or (calls[0].done and calls[0].command.seconds):
            # Nobody waits for what holds the server up, and other calls would queue behind it.
            self.connections.fail(connection, "no answer in time")
        else:
            self.rule.worked_on(calls[0])
            if self._context.left_at < inf:
                self.abandoned.follow_departure(connection)
            self.abandoned.stop(connection, LONG_SECONDS)
        return 0

    def _take_members(self, connection: Connection, hello: Hello) -> None:
        self._answering = connection
        self.cursor.refresh(hello)
        if connection is self.connections.current:
            self.connections.follow_map()

    def _take_goodbye(self, connection: Connection, goodbye: Goodbye) -> None:
        self._learn(connection, goodbye.cause, goodbye.redirect)
        self.connections.fail(connection, f"the server closed the connection: {goodbye.reason}")
        is_killed = goodbye.cause not in (Cause.CUT_OFF, Cause.DATABASE_MOVED, Cause.SLOT_MOVED)
        if is_killed and self.connections.listener is not None:
            self.connections.listener.closed_by_node(True)

    def _take_unexpected(self, connection: Connection, event: Unexpected) -> None:
        call = event.transaction
        if call is not None and not call.done:  # its commands may have run outside it and its session
            self.queue.fail(call, OutcomeUnknown(f"the server answered {event.reply!r} inside a transaction"))
        reason = "an answer to no question" if call is None else "an answer that a transaction never gets"
        self.connections.fail(connection, reason)

    # ------------------------------------------------------------------ time

    def wake_at(self) -> float:
        """Return the latest time at which `tick` must be called."""
        queue = self.queue
        connections = self.connections
        when = inf if self.keeper.session is None else self.keeper.renew_at()
        when = min(when, self.followers.due_at)
        is_unconnected = connections.current is None and connections.draining is None
        if is_unconnected and (queue.ready or queue.held or connections.listens):
            when = min(when, self.cursor.paused_until)
        if self._context.paused_at is not None:
            return when
        if queue.count and queue.first_deadline < when:
            when = min(when, max(queue.first_deadline, self.rule.busy_until))
        for connection in connections.all:
            due = connection.check_at(self.cursor, connections.listens)
            if due < when:
                when = due
            if queue.blocked:
                when = min(when, connection.interrupt_at())
        return when

    def tick(self) -> None:
        """Time out connections and calls, and keep the session alive."""
        now = self._context.now
        connections = self.connections
        if now >= self.followers.due_at:
            self.followers.tick(now)
        if self._context.paused_at is None:
            for connection in connections.all:
                if self.queue.blocked and now >= connection.interrupt_at():
                    self._interrupt(connection)
                is_due = now >= connection.check_at(self.cursor, connections.listens)
                if is_due and connection.state is not _CLOSED:
                    self.connector.check_silence(connection)
            is_due = now >= self.queue.first_deadline and now >= self.rule.busy_until
            if is_due and self.rule.time_out(connections.all):
                self.abandoned.stop_all()
                if self._context.has_breaker:
                    self.cursor.shard.open_breaker(now)
        if self.keeper.session is not None and now >= self.keeper.renew_at():
            self.keeper.renew()

    def _interrupt(self, connection: Connection) -> None:
        call = connection.first_call()
        if call is None or call.wait is None or connection.interrupt(call.wait):
            return
        self.rule.waited(call)
        if not call.wait.has_last:
            call.kind = Kind.PLAIN  # a retry would block again
        self.connections.close(connection, "a blocked command was interrupted")

    def postpone(self, seconds: float, until: float = inf) -> None:
        """Don't count the last `seconds`, in which the frontend has read no replies.

        No call's deadline is moved beyond `until`.
        """
        self.rule.work_stopped()
        for call in self.pending():
            call.deadline = max(call.deadline, min(call.deadline + seconds, until))
            if call.wait is not None:
                call.wait.sent_at += seconds
        for connection in self.connections.all:
            connection.postpone(seconds)


def _must_follow_retry(connection: Connection, call: Call) -> bool:
    """Tell whether a call is a read that must see an earlier call, which is still to be retried."""
    return connection.dialect.keeps_order and call.ordered and call.kind is Kind.READ
