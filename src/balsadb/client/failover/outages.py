"""What a client of the proxy does in an outage: it gives up, leaves, reconnects and resends."""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.failover.errors import Loading
from balsadb.client.failover.replies import Replies, has_failed, may_have_written
from balsadb.client.failover.resends import RESENT, WAITED_SECONDS, Departure, Resends
from balsadb.client.failover.state import SUBSCRIBING, ConnectionState
from balsadb.client.protocol.encoding import Command, Kind
from balsadb.errors import NotApplied, OutcomeUnknown

LINGER_SECONDS: Final = 3.0
"""How long a command is sent after its client may have gone. A node tries for about as long."""
RECONNECT_SECONDS: Final = 1.0
"""The timeout of a connection's set-up after another has just failed, since clients repeat it many times."""
RETURN_SECONDS: Final = 90.0
"""A worker reconnects within this time. RQ pauses for up to 60 s."""
OVERDUE_SECONDS: Final = 20.0
"""A blocking command is not sent this long after its timeout. kombu leaves soon, and would lose a pop."""
ANSWERED_MAX: Final = 16_384
"""How many answered writes of an unfinished pipeline are remembered."""

_ONCE: Final = Kind.ONCE
_SET_UP: Final = frozenset([b"AUTH", b"CLIENT", b"HELLO", b"PING", b"SELECT", *SUBSCRIBING])


class Outage:
    """What the clients of one proxy have met."""

    def __init__(self) -> None:
        self.resends = Resends()
        self.failures = 0
        """Number of commands that the cluster did not answer in time."""
        self.set_up_failed_at = -inf
        self.worker_failed_at = -inf

    def note_set_up(self, is_failure: bool, now: float) -> None:
        """Record how a command that sets a connection up has ended."""
        self.set_up_failed_at = now if is_failure else -inf

    def note_failure(self, is_of_worker: bool, now: float) -> None:
        """Record a command that got no reply."""
        self.failures += 1
        if is_of_worker:
            self.worker_failed_at = now


class RemoteClient:
    """A client whose own timeout and retries the proxy does not know."""

    def __init__(self, outage: Outage, state: ConnectionState, replies: Replies) -> None:
        self.sent_at = 0.0
        """When the client last sent anything."""
        self.answered_at = 0.0
        """When one of its commands last finished."""
        self.has_left = False
        """True after the end of its input. It may still read."""
        self.is_worker = False
        """True once it has sent a blocking command."""
        self.answered: deque[int] = deque(maxlen=ANSWERED_MAX)
        """The fingerprints of the finished writes of an unfinished pipeline, which a resend repeats too."""
        self.resends = outage.resends
        self._returns_until = outage.worker_failed_at + RETURN_SECONDS
        """Until this time the client may be a worker that has failed, and has connected again."""
        self.departure: Departure | None = None
        """Set once the client has given up."""
        self._outage = outage
        self._state = state
        self._replies = replies

    def may_share(self, command: Command) -> bool:
        """Tell whether its command may go to a shared connection.

        A worker that reconnects needs a definite error. Its own connection has no session, so sends no write.
        """
        if self.resends.writes and self._fingerprint(command) in self.resends.writes:
            return False
        return not (self.has_left or self.sent_at < self._returns_until)

    def _fingerprint(self, command: Command) -> int:
        return hash((self._state.login, self._state.database, command.lead, command.body))

    def refuse_resend(self, command: Command, now: float) -> Call | None:
        """Return a failed call if the command must not be sent."""
        if self.has_left or not _is_guarded(command):
            return None
        if not self.resends.is_resend(self._fingerprint(command), now):
            return None
        call = Call(command, command.kind, now)
        call.done = True
        call.first_sent = now
        call.error = OutcomeUnknown(RESENT)
        return call

    def timeout_of_set_up(self, timeout: float, now: float) -> float:
        """Return how long a command that sets the connection up may wait."""
        return min(timeout, RECONNECT_SECONDS) if now < self._outage.set_up_failed_at + timeout else timeout

    def note_set_up(self, is_failure: bool, now: float) -> None:
        """Record how such a command has ended."""
        self._outage.note_set_up(is_failure, now)

    def note_input(self, now: float) -> None:
        """Record that the client has sent something."""
        self.sent_at = now

    def note_blocking(self) -> None:
        """Record that the client has sent a blocking command."""
        self.is_worker = True

    def note_finished(self, call: Call, now: float, has_queued: bool) -> bool:
        """Record a finished call. Tell whether the commands that are not sent yet may still run."""
        if self.resends.writes and call.wait is None:
            self.resends.note_wait(self.sent_at, now)
        self.answered_at = now
        if call.error is not None and has_failed(call):
            self._note_failed(call, now)
        if has_queued or self._replies.due:
            if _is_guarded(call.command) and may_have_written(call):
                self.answered.append(self._fingerprint(call.command))
        elif self.answered and not (call.wait and call.error):
            self.answered.clear()
        return not (
            self.has_left and (has_failed(call) or (self.departure is not None and self.departure.is_resent))
        )

    def _note_failed(self, call: Call, now: float) -> None:
        """Choose the error of a call that got no reply. Workers exit at any but a connection error."""
        is_worker = self.is_worker or self.sent_at < self._returns_until
        self._outage.note_failure(is_worker, now)
        if not (isinstance(call.error, NotApplied) and (is_worker or call.command.name in _SET_UP)):
            return
        # A connection error makes a library send the whole pipeline again.
        if not (self.answered or any(may_have_written(one.call) for one in self._replies.due)):
            call.error = Loading(str(call.error))
        elif call.command.name in _SET_UP and call.command.name != b"PING":
            self.expect_resend(now)  # the client is closed, which is a connection error too

    def leave(self, now: float) -> bool:
        """Note the end of the input. Tell whether the client has given up on a cluster that is down."""
        calls = [pending.call for pending in self._replies.due]
        has_left = self.has_left
        self.has_left = True
        if has_left or not calls:
            return False
        is_unserved = bool(calls[0].reason) or not calls[0].first_sent
        if now >= self.sent_at + WAITED_SECONDS:
            if is_unserved or calls[0].wait is None:
                self.resends.note_wait(self.sent_at, now)
            self.expect_resend(now)
        for call in calls:
            self._linger(call, max(self.sent_at, self.answered_at), now)
        return self.departure is not None and is_unserved

    def expect_resend(self, now: float) -> None:
        """Note that the client is likely to send its whole pipeline again."""
        departure = self.departure = self.departure or self.resends.depart(now)
        while self.answered:
            self.resends.abandon(departure, self.answered.popleft(), None, now)

    def limit_attempts(self, call: Call, now: float) -> None:
        """Limit the attempts of a new call that blocks, or whose client has left."""
        if self.has_left:
            self._linger(call, now, now)
        else:
            call.send_by = now + call.command.seconds + OVERDUE_SECONDS

    def _linger(self, call: Call, since: float, now: float) -> None:
        """Limit the attempts of a call after `leave`."""
        call.send_by = (since if call.wait is None else now) + LINGER_SECONDS
        if self.departure is not None and _is_guarded(call.command):
            self.resends.abandon(self.departure, self._fingerprint(call.command), call, now)


def _is_guarded(command: Command) -> bool:
    """Tell whether a resend of a command does harm. A worker must repeat its blocking pop."""
    return command.kind is _ONCE and not command.seconds
