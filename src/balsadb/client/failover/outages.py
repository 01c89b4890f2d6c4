"""What a client of the proxy does in an outage: it gives up, leaves, reconnects and resends."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import inf
from typing import Final, TypeAlias

from balsadb.client.core.call import Call
from balsadb.client.core.spread.whole import limit_sending
from balsadb.client.core.waiting import NULLS
from balsadb.client.failover.errors import Loading
from balsadb.client.failover.replies import Replies, failed_call, has_failed, may_have_written
from balsadb.client.failover.resends import BACKOFF_SECONDS, RESENT, WAITED_SECONDS, Departure, Resends
from balsadb.client.failover.state import SUBSCRIBING, ConnectionState
from balsadb.client.failover.workers import PATIENCE_SECONDS, Workers, WorkerSigns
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
PART_BYTES_MIN: Final = 4096
PART_SECONDS: Final = 1.0
"""Libraries send a large pipeline in parts of at least that size, with at most this time between them."""
SENDING_SHARE: Final = 0.75
"""A returning worker's write is sent only in this part of its timeout, so that the reply has time to come."""

_ANY_DATABASE: Final = -1
_ONCE: Final = Kind.ONCE
_SET_UP: Final = frozenset([b"AUTH", b"CLIENT", b"HELLO", b"PING", b"SELECT", *SUBSCRIBING])

LostPop: TypeAlias = Callable[[int, str], None]
"""Takes the database of a pop whose elements may be lost, and the reason."""


class Outage:
    """What the clients of one proxy have met."""

    def __init__(self, all_are_workers: bool = False, on_lost_pop: LostPop | None = None) -> None:
        self.on_lost_pop = on_lost_pop
        self.workers = Workers(all_are_workers)
        self.resends = Resends()
        self.failures = 0
        """Number of commands that the cluster did not answer in time."""
        self.set_up_failed_at: dict[int, float] = {}
        """By database, since each may be in another shard."""
        self.worker_failed_at = -inf
        self.awake_from = -inf
        self.awake_until = inf
        """Input that is read outside this time may have waited for the proxy itself."""
        self._awake_at = inf
        self._stalled_at = inf

    def note_awake(self, now: float, interval: float) -> None:
        """Record that the proxy runs. Unless it stalls, it does so again within `interval`."""
        if now > self.awake_until:
            self.awake_from = now + WAITED_SECONDS
            self._stalled_at = self._awake_at
            self.resends.note_wait(self._stalled_at, now)
        self._awake_at = now
        self.awake_until = now + interval + WAITED_SECONDS

    def earliest_sending(self, read_at: float) -> float:
        """Return when input may have been sent that the proxy has read at this time."""
        if read_at > self.awake_until:
            return self._awake_at
        return min(read_at, self._stalled_at) if read_at < self.awake_from else read_at

    def note_set_up(self, database: int, is_failure: bool, now: float) -> None:
        """Record how a command that sets a connection up has ended."""
        self.set_up_failed_at[database] = now if is_failure else -inf

    def note_failure(self) -> None:
        """Record a command that got no reply."""
        self.failures += 1

    def expect_worker(self, now: float) -> None:
        """Record that a worker has met a connection error, and so will connect again."""
        self.worker_failed_at = now


class RemoteClient:
    """A client whose own timeout and retries the proxy does not know."""

    def __init__(self, outage: Outage, state: ConnectionState, replies: Replies) -> None:
        self.sent_at = 0.0
        """When the client last sent anything, apart from input while it waited for a reply."""
        self._awaits_reply = False
        self.answered_at = 0.0
        """When one of its commands last finished."""
        self.has_left = False
        """True after the end of its input. It may still read."""
        self.is_gone = False
        """True if it has left while the cluster kept it waiting, so that nothing may be popped for it."""
        self.is_dismissed = False
        """True if the proxy has disconnected it, and awaits the outcome of its pop alone."""
        self.is_behind_write = False
        """True if its unanswered commands were sent before the reply to a write that may have run."""
        self.signs = WorkerSigns(outage.workers, state)
        self.is_returning = False
        """True while the client may be a worker that has failed, and has connected again."""
        self._has_blocked = False
        self._continues_until = 0.0
        """Input before this time may be the rest of a pipeline; 0 if the last input has ended one."""
        self.answered: deque[int] = deque(maxlen=ANSWERED_MAX)
        """The fingerprints of the finished writes of an unfinished pipeline, which a resend repeats too."""
        self._late: list[int] | None = None
        """Those of the last pipeline, if its last reply was so late that the client may have timed out."""
        self.has_late_end = False
        """True if that reply was followed only by commands without a call, such as QUIT."""
        self.resends = outage.resends
        self._returns_until = outage.worker_failed_at + RETURN_SECONDS
        self.departure: Departure | None = None
        """Set once the client has given up."""
        self._served_by = inf
        """If it has given up on a call that ends after this time, its further commands are dropped."""
        self._exempt: Call | None = None
        self._outage = outage
        self._state = state
        self._replies = replies

    def is_worker(self) -> bool:
        """Tell whether the client's commands wait for the end of an outage."""
        return self.signs.patience > 0

    def may_share(self, command: Command, now: float) -> bool:
        """Tell whether its command may go to a shared connection.

        A worker that reconnects needs a definite error. Its own connection has no session, so sends no write.
        """
        if self.resends.writes and self.resends.expects(self._fingerprint(command), now):
            return False
        return not (self.has_left or self.is_returning or self.signs.patience)

    def _fingerprint(self, command: Command) -> int:
        return hash((self._state.login, self._state.database, command.lead, command.body))

    def refuse_resend(self, command: Command, now: float) -> Call | None:
        """Return a failed call if the command must not be sent."""
        if self.has_left:
            return None
        fingerprint = self._fingerprint(command)
        self.resends.note_sent(fingerprint, now)
        if not (_is_guarded(command) and self.resends.is_resend(fingerprint, now)):
            return None
        return failed_call(command, OutcomeUnknown(RESENT), now)

    def timeout_of_set_up(self, argv: list[bytes], timeout: float, now: float) -> float:
        """Return how long a command that sets the connection up may wait."""
        failed_at = self._outage.set_up_failed_at.get(self._database_of(argv), -inf)
        return min(timeout, RECONNECT_SECONDS) if now < failed_at + timeout else timeout

    def note_set_up(self, argv: list[bytes], is_failure: bool, now: float) -> None:
        """Record how such a command has ended, before the state follows it."""
        self._outage.note_set_up(self._database_of(argv), is_failure, now)

    def _database_of(self, argv: list[bytes]) -> int:
        return _ANY_DATABASE if self._state.suits_any_shard(argv) else self._state.database

    def note_input(self, now: float, size: int, is_cut: bool) -> None:
        """Record that the client has sent something. With `is_cut` it ends inside a command."""
        if not (self._awaits_reply and self._replies.due):
            self.sent_at = now
        self._awaits_reply = True
        self._late = None
        self.has_late_end = False
        self.is_returning = now < self._returns_until
        if not (self._continues_until or is_cut or size >= PART_BYTES_MIN):
            return
        if 0 < self._continues_until < now and not self._replies.due:
            self.answered.clear()
        is_part = size >= PART_BYTES_MIN or self._continues_until == inf
        self._continues_until = inf if is_cut else now + PART_SECONDS if is_part else 0.0

    def is_sending_parts(self, now: float) -> bool:
        """Tell whether the latest input looks like a part of a large pipeline."""
        return now < self._continues_until

    def note_blocking(self) -> None:
        """Record that the client has sent a blocking command."""
        self._has_blocked = True
        self.signs.note_blocking()

    def note_finished(self, calls: list[Call], now: float, has_queued: bool) -> bool:
        """Record any one call, or several plain successes. Tell whether further commands may still run."""
        call = calls[-1]
        if self.resends.writes and call.wait is None:
            self.resends.note_wait(self.sent_at, now)
        self.answered_at = now
        self._awaits_reply = False
        if call.error is not None and has_failed(call) and not self.is_dismissed:
            self._note_failed(call, now)
        has_more = has_queued or len(self._replies.due) > 0
        self.is_behind_write = has_more and (
            self.is_behind_write or any(_may_have_changed(one) for one in calls)
        )
        if not (has_more or self.has_left) and self.has_waited(now):
            self._late = [*self.answered, *self._writes_of(calls)]
        if has_more or self._continues_until:
            self.answered.extend(self._writes_of(calls))
        elif self.answered and not (call.wait and call.error):
            self.answered.clear()
        if not self.has_left:
            return True
        is_resent = self.departure is not None and self.departure.is_resent
        is_late = now > self._served_by
        self._served_by = inf
        return not (has_failed(call) or is_resent or is_late)

    def note_end_without_call(self, now: float) -> None:
        """Record that the commands behind a write are answered, and that the last needed no node."""
        self.is_behind_write = False
        if self.answered and not self.has_left and self.has_waited(now):
            self._late = list(self.answered)
            self.has_late_end = True
        if not self._continues_until:
            self.answered.clear()

    def has_waited(self, now: float) -> bool:
        """Tell whether the client may have timed out."""
        outage = self._outage
        sent_at = self.sent_at
        return now >= sent_at + WAITED_SECONDS or not outage.awake_from <= sent_at <= outage.awake_until

    def _writes_of(self, calls: list[Call]) -> list[int]:
        return [
            self._fingerprint(one.command)
            for one in calls
            if _is_guarded(one.command) and may_have_written(one)
        ]

    def _note_failed(self, call: Call, now: float) -> None:
        """Choose the error of a call that got no reply. Workers exit at any but a connection error."""
        self._outage.note_failure()
        is_worker = self._has_blocked or self.is_returning
        if is_worker:
            self._outage.expect_worker(now)
        if not (isinstance(call.error, NotApplied) and (is_worker or call.command.name in _SET_UP)):
            return
        # A connection error makes a library send the whole pipeline again.
        if not self.has_written():
            call.error = Loading(str(call.error))
        elif call.command.name in _SET_UP and call.command.name != b"PING":
            self.expect_resend(now)  # the client is closed, which is a connection error too

    def has_written(self) -> bool:
        """Tell whether a write of the unfinished pipeline may have run."""
        if self.answered or self.is_behind_write:
            return True
        return any(may_have_written(one.call) for one in self._replies.due)

    def report_lost_pop(self, reason: str) -> None:
        """Report that a pop's elements may neither have reached the client nor have been put back."""
        if self._outage.on_lost_pop is not None:
            self._outage.on_lost_pop(self._state.database, reason)

    def dismiss(self, now: float) -> None:
        """Note that the proxy disconnects the client, because its pop has timed out or the proxy stops."""
        self.is_dismissed = True
        self.has_left = True
        self._outage.note_failure()
        self.expect_resend(now)
        self._note_gone(self._replies.due[0].call, now)

    def leave(self, now: float) -> bool:
        """Note the end of the input. Tell whether the commands that are not sent yet must be dropped."""
        calls = [pending.call for pending in self._replies.due]
        has_left = self.has_left
        self.has_left = True
        if has_left or not calls:
            return False
        first = calls[0]
        is_unserved = _is_unserved(first) or _is_overdue(first, now)
        if self.has_waited(now):
            if is_unserved or first.wait is None:
                self.resends.note_wait(self.sent_at, now)
            self.expect_resend(now)
        for call in calls:
            self._linger(call, max(self.sent_at, self.answered_at), now)
        if self.departure is None or not (is_unserved or first.wait is None):
            return False
        # The client may only have half-closed in a failover. Its commands go on unless it sends them again.
        self.resends.expect(self.departure, self._fingerprint(first.command), now)
        if is_unserved:
            self._note_gone(first, now)
        # But the resend of a blocking command or a dry run may not be recognized.
        return first.wait is not None or (first.command.is_transaction and first.command.kind is not _ONCE)

    def _note_gone(self, first: Call, now: float) -> None:
        self.is_gone = True
        self._served_by = now + BACKOFF_SECONDS
        if first.wait is not None:
            limit_sending(first, -inf)
        if first.wait is not None or self.is_worker():
            self._outage.expect_worker(now)

    def await_outcome(self, pop: Call, now: float) -> None:
        """Keep the pop of a client that has left, until a node tells whether it has taken anything."""
        self._exempt = pop
        pop.deadline = max(pop.deadline, now + PATIENCE_SECONDS)

    def is_forsaken(self, now: float) -> bool:
        """Tell whether a worker has left behind a call that is not sent again, and would wait for long."""
        if not (self.has_left and self._replies.due):
            return False
        call = self._replies.due[0].call
        if call is self._exempt and call.first_sent:
            return False
        return self.is_worker() and now > call.send_by + LINGER_SECONDS and _is_unserved(call)

    def expect_resend(self, now: float) -> None:
        """Note that the client is likely to send its whole pipeline again."""
        departure = self.departure = self.departure or self.resends.depart(now)
        while self.answered:
            self.resends.abandon(departure, self.answered.popleft(), None, now)

    def may_have_timed_out(self, now: float, timeout_min: float) -> bool:
        """Tell whether a client that leaves now may have timed out just as the reply to a write arrived."""
        if not self._late or self.answered_at < self._outage.earliest_sending(self.sent_at) + timeout_min:
            return False
        return now < self.answered_at + BACKOFF_SECONDS

    def expect_resend_if(self, is_unread: Callable[[], bool], now: float) -> None:
        """Note that such a client has left. It sends its pipeline again if it has not read that reply."""
        departure = self.resends.depart(now, is_unread)
        for fingerprint in self._late or ():
            self.resends.abandon(departure, fingerprint, None, now)
        self._late = None

    def limit_attempts(self, call: Call, now: float) -> None:
        """Limit the attempts of a new call that blocks, or whose client has left or is returning."""
        if self.has_left:
            self._linger(call, now, now)
        elif call.command.seconds:
            limit_sending(call, now + call.command.seconds + OVERDUE_SECONDS)
        elif call.command.kind is _ONCE:
            limit_sending(call, now + SENDING_SHARE * (call.deadline - now))

    def exempt(self, call: Call) -> None:
        """Let the attempts of a call go on after the client has left."""
        self._exempt = call

    def _linger(self, call: Call, since: float, now: float) -> None:
        """Limit the attempts of a call after `leave`."""
        if call is self._exempt:
            return
        limit_sending(call, (since if call.wait is None else now) + LINGER_SECONDS)
        if self.departure is not None and _is_guarded(call.command):
            self.resends.abandon(self.departure, self._fingerprint(call.command), call, now)


def _is_unserved(call: Call) -> bool:
    return bool(call.reason) or not call.first_sent


def _is_overdue(call: Call, now: float) -> bool:
    return call.wait is not None and now >= call.first_sent + call.command.seconds + WAITED_SECONDS


def _may_have_changed(call: Call) -> bool:
    found_nothing = call.wait is not None and call.error is None and call.reply in NULLS
    return call.command.kind is _ONCE and may_have_written(call) and not found_nothing


def _is_guarded(command: Command) -> bool:
    """Tell whether a resend of a command does harm. A worker must repeat its blocking pop."""
    return command.kind is _ONCE and not command.seconds
