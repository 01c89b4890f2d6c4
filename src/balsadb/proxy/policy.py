"""How the proxy sends one client's commands, by its state: how long they wait, and how they fail."""

from __future__ import annotations

from math import inf
from typing import Any, Final, Protocol

from balsadb.client.core.call import Call
from balsadb.client.core.router import Router
from balsadb.client.core.spread.whole import limit_sending
from balsadb.client.core.waiting import NULLS
from balsadb.client.failover.errors import Loading
from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.policy import Policy
from balsadb.client.failover.replies import (
    Pending,
    failed_call,
    has_failed,
    has_met_full_disks,
    may_have_written,
)
from balsadb.client.failover.state import SUBSCRIBING, ConnectionState, Identity
from balsadb.client.protocol.encoding import Command, Kind
from balsadb.errors import NotApplied, OutcomeUnknown, SessionExpired
from balsadb.proxy.as_node import AsNode
from balsadb.proxy.clients import Clients
from balsadb.proxy.declarations import check_declaration
from balsadb.proxy.resends import RESENT, SET_UP, Departure, NewConnection
from balsadb.proxy.role import TELL_ROLE, as_primary
from balsadb.proxy.states import DISMISSED, GONE, OPEN, Event, State, following
from balsadb.proxy.upstreams import LONG_SESSION_SECONDS
from balsadb.proxy.workers import is_rq_record

LINGER_SECONDS: Final = 3.0
"""How long a command is sent after its client may have gone. A node tries for about as long."""
DEPARTED_SECONDS: Final = 2 * LINGER_SECONDS
"""The timeout of such a command, which allows for the reply to its last attempt."""
SHARED_BYTES_MAX: Final = 16 * 1024
"""A larger command never goes to a shared connection."""

_ONCE: Final = Kind.ONCE
_CONNECTING: Final = frozenset([*SET_UP, *SUBSCRIBING])


class Blocker(Protocol):
    """Runs a client's blocking commands: `proxy.waits.Waits`."""

    def run(self, argv: list[bytes], command: Command, shows: bool) -> None:
        """Start such a command."""
        ...


class ClientPolicy(Policy):
    """The policy for a client whose own timeout and retries the proxy does not know.

    `has_written` is set while unanswered commands were sent before the reply to a write that may have run.
    """

    pipeline: Pipeline
    blocker: Blocker

    def __init__(self, clients: Clients, core: Router, settings: ConnectionState, owner: Any) -> None:
        super().__init__(core, clients.upstreams.timeout, owner)
        self.edited = TELL_ROLE
        self.state: State = OPEN
        self.is_worker = clients.for_workers
        self.answered_at = 0.0
        """When one of its commands last finished; 0 if none has."""
        self.restores = clients.upstreams.cluster.replacements
        """The cluster's count of restores when it first answered the client."""
        self.departure: Departure | None = None
        self.as_node: AsNode | None = None
        """Set once the client has sent CLERK HELLO."""
        self._clients = clients
        self._settings = settings
        self._identity: Identity | None = None
        self._has_blocked = False
        self._new: NewConnection | None = None
        self._may_share = True
        if clients.resends is not None and clients.resends.departures:
            self._new = NewConnection(clients.resends, settings)

    def attach(self, pipeline: Pipeline, blocker: Blocker) -> None:
        """Take the parts that are made with this policy."""
        self.pipeline = pipeline
        self.blocker = blocker

    def on(self, event: Event) -> bool:
        """Follow an event, and tell whether it has changed the state."""
        former = self.state
        self.state = following(former, event)
        self.is_held = self.is_held or not self.state.starts_commands
        if self.state.has_left:
            self.timeout = min(self.timeout, DEPARTED_SECONDS)
            self.stop_sharing()
        return self.state is not former

    def become_worker(self) -> None:
        """Let further writes wait for room on full disks."""
        self.is_worker = True

    def lengthen_sessions(self) -> None:
        """Send further writes in a session that outlasts a long outage."""
        self.core.lengthen_sessions(LONG_SESSION_SECONDS)
        self.core.end_session(self.now)

    def linger(self, calls: list[Call], since: float) -> None:
        """Limit the calls in flight, now that the client has left. `Waits` ends those that block."""
        for call in calls:
            limit_sending(call, min(call.send_by, (self.now if call.wait else since) + LINGER_SECONDS))
            if call.wait is None:
                self._shorten(call, self.now + DEPARTED_SECONDS)

    def give_up_shared(self) -> None:
        """End the call that a closed client has on a shared connection, which outlives the client."""
        replies = self.pipeline.replies
        if replies.is_shared:
            limit_sending(replies.due[0].call, -inf)
            self._shorten(replies.due[0].call, self._clients.upstreams.clock() + LINGER_SECONDS)

    def _shorten(self, call: Call, deadline: float) -> None:
        if self._identity is not None and self.pipeline.replies.is_shared:
            self._clients.upstreams.shorten(self._identity, call, deadline)
        else:
            self.core.shorten(call, deadline)

    def may_have_written(self) -> bool:
        """Tell whether a write of the unfinished pipeline may have run."""
        return self.has_written or any(may_have_written(one.call) for one in self.pipeline.replies.due)

    # ------------------------------------------------------------------ `Policy`

    @property
    def outlives_kill(self) -> bool:
        """False: the client is disconnected, as by a node."""
        return False

    @property
    def is_as_node(self) -> bool:
        """Whether the client has sent CLERK HELLO."""
        return self.as_node is not None

    def submit(self, command: Command, once: bool = False) -> Call:
        """Send a command on the client's own connection, unless it is a resend."""
        if self._new is not None and self._is_resend(self._new, command):
            return failed_call(command, OutcomeUnknown(RESENT), self.now)
        seconds = self.timeout + (command.seconds and self.core.options.first_wait(command))
        call = self.core.submit(command, self.now + seconds, self.owner, True, once)
        if self.state.has_left:
            limit_sending(call, self.now + LINGER_SECONDS)
            if self.departure is not None:
                self.departure.add(call)
        return call

    def _is_resend(self, connection: NewConnection, command: Command) -> bool:
        is_resend = connection.is_resend(command, self.now)
        if connection.is_over:
            self._new = None
        if is_resend:
            self._clients.refused_resends += 1
            self._clients.warn("resend-refused", self._settings.database, RESENT)
        return is_resend

    def share(self, command: Command) -> Call | None:
        """Send a command on a shared connection, if the client can't tell that from its own."""
        if self._identity is None or self._new is not None or command.size > SHARED_BYTES_MAX:
            return None
        return self._clients.upstreams.share(self._identity, command, self.owner, self.core)

    def block(self, argv: list[bytes], command: Command, shows: bool) -> bool:
        """Take over a command that may block."""
        self._has_blocked = True
        self.blocker.run(argv, command, shows)
        return True

    def run_of_nodes(self, argv: list[bytes]) -> bytes:
        """Answer one of our own clients."""
        if self.as_node is None and argv == [b"CLERK", b"HELLO"]:
            self.as_node = AsNode()
        return b"" if self.as_node is None else self.as_node.run(argv)

    def note_state(self) -> None:
        """Find out which shared connection can stand for the client's."""
        self._identity = self._settings.identity() if self._may_share else None
        self.shares = self._identity is not None

    def stop_sharing(self) -> None:
        """Send all further commands on the client's own connection."""
        self._may_share = False
        self.shares = False

    def note_finished(self, calls: list[Call], has_more: bool) -> bool:
        """Note finished calls. A failure or a late reply ends a client that has left."""
        call = calls[-1]
        if not self.answered_at:
            self.restores = self._clients.upstreams.cluster.replacements
        self.answered_at = self.now
        is_failure = call.error is not None and has_failed(call)
        if is_failure and self.state is not DISMISSED:
            self._note_failure(call)
        if has_more or self.pipeline.replies.due:
            self.has_written = self.has_written or any(_may_have_changed(one) for one in calls)
        else:
            self.has_written = False
        if not self.state.has_left:
            return not (is_failure and self.is_as_node)  # no later command may overtake its retry (rule P9)
        return not (is_failure or (self.state is GONE and self.now > call.send_by))

    def _note_failure(self, call: Call) -> None:
        """Choose the error of a call that got no reply. Consumers exit at any but a connection error."""
        if str(call.error) != RESENT:
            self._clients.failures += 1
        reconnects = self._has_blocked or call.command.name in _CONNECTING
        # A connection error makes a library send the whole pipeline again.
        if reconnects and isinstance(call.error, NotApplied) and not self.may_have_written():
            call.error = Loading(str(call.error))

    def repeat_seconds(self, call: Call) -> float:
        """A worker's write waits for room on the disks. RQ's records are stored again after a restore."""
        if has_met_full_disks(call):
            return self.timeout if self.is_worker else 0.0
        # Once the session has expired, the first attempt can't run after the second.
        return self.timeout if isinstance(call.error, SessionExpired) and is_rq_record(call.command) else 0.0

    def ends_at(self, call: Call) -> bool:
        """Return False: the client gets the error."""
        return False

    def answer(self, finished: Pending, replies: list[bytes]) -> list[bytes]:
        """Return what the client gets for a call."""
        call = finished.call
        if call.error is not None:
            replies = check_declaration(self.pipeline, finished, replies, self.become_worker)
        elif replies and not call.command.is_transaction and call.command.name in TELL_ROLE:
            return [as_primary(call.command.name, call.reply)]
        return replies if self.as_node is None else self.as_node.answer(call, replies)


def _may_have_changed(call: Call) -> bool:
    found_nothing = call.wait is not None and call.error is None and call.reply in NULLS
    return call.command.kind is _ONCE and may_have_written(call) and not found_nothing
