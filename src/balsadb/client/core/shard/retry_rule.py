"""Whether a failed attempt is retried, and what the caller is told if not (rule S3).

A call that was never sent, or that a server definitely rejected, is retried elsewhere until its deadline;
after that it fails with `NotApplied`. A *read* has no effect, so it is simply sent again. A *write* whose
connection broke, whose reply timed out, or that was answered `-UNKNOWN` has an unknown outcome. In a session
it is resent with the same sequence number, and the session reveals the outcome. If the deadline passes or the
session expires first, it fails with `OutcomeUnknown`, whatever other attempts returned.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.core.cluster.cursor import Cursor
from balsadb.client.core.connection.connection import Connection
from balsadb.client.core.connection.events import Refusal
from balsadb.client.core.context import Context
from balsadb.client.core.session import Session
from balsadb.client.core.shard.call_queue import CallQueue
from balsadb.client.core.shard.session_keeper import SessionKeeper
from balsadb.client.core.shard.wrong_shard import check_shard
from balsadb.client.protocol.administration import ShardPin
from balsadb.client.protocol.encoding import Kind, command
from balsadb.client.protocol.error_classes import ErrorClass, is_of_used_number, without_denial
from balsadb.client.protocol.history import REPLACED, History
from balsadb.errors import (
    AuthenticationError,
    ClientError,
    CommandError,
    NoServer,
    NotApplied,
    OutcomeUnknown,
    ReplyLost,
    SessionExpired,
)
from balsadb.util.address import format_address

_REJECTED_UNRUN: Final = frozenset((ErrorClass.REFUSED, ErrorClass.NOT_LOGGED_IN, ErrorClass.EXPIRED))
_NO_EFFECT: Final = command(Kind.ONCE, b"OBJECT", b"HELP")
"""Uses up a sequence number, in any shard. It does so even if its user may not run it."""
_CREDITED_LOSSES: Final = 2
"""A call keeps the time that a server has worked on it through this many lost connections."""


class RetryRule:
    """Requeues or fails the calls that have got no successful reply."""

    def __init__(self, context: Context, queue: CallQueue, keeper: SessionKeeper, cursor: Cursor) -> None:
        self.busy_until = -inf
        """No call times out before this time, because a server works on the oldest."""
        self._context = context
        self._queue = queue
        self._keeper = keeper
        self._cursor = cursor

    # ------------------------------------------------------------------ attempts

    def may_send(self, call: Call, history: History | None) -> bool:
        """Tell whether a call may go to a server of `history` now. If not, end it."""
        pin = call.command.pin
        refusal = ""
        if isinstance(pin, ShardPin):
            refusal = check_shard(pin.commands, self._cursor)
            pin = pin.inner
        if pin is not None and not pin.is_broken:
            pin.follow(history, self._cursor.cluster.version)
        if call.send_by < self._context.now:
            self._withdraw(call)
            self._context.has_news = True
            return False
        if pin is not None and pin.is_broken:
            call.refusal = REPLACED.encode()
            self._reject(call, CommandError(REPLACED))
        elif refusal:
            call.refusal = refusal.encode()
            self._reject(call, CommandError(refusal))
        self._context.has_news |= call.done
        return not call.done

    def _withdraw(self, call: Call) -> None:
        """Fail a call that must not run any more. A pop that has run still gets its reply."""
        if call.wait is not None and call.is_open and call.session is not None:
            self._use_up_number(call, self._withdrawn)
        else:
            self._queue.fail(call, self._gave_up(call, "its client has left, or is about to"))

    def _withdrawn(self, call: Call, other: Call) -> None:
        if call.done:
            return
        if _has_used_up(other):
            call.is_open = False
            self._withdraw(call)
        elif call.session is not None and is_of_used_number(other.refusal):
            call.send_by = inf  # the session answers, and nothing runs
            self._resume(call, call.session)
        elif call.session is not None and self._context.now >= other.deadline and not self._runs_out(call):
            self._resume(call, call.session)
        else:
            self._queue.fail(call, self._gave_up(call))

    def _resume(self, call: Call, session: Session) -> None:
        """Queue a call again that has waited outside the queue, where a spread could not move it."""
        session.expect(call.sequence)
        self._queue.requeue([call])
        self._context.is_settling = True

    def refused(self, refusal: Refusal, error_class: ErrorClass) -> bool:
        """Handle an error reply that counts as of `error_class`, and tell whether to send its call again."""
        call = refusal.call
        call.refusal = refusal.text
        call.reason = refusal.reason
        call.is_answered = error_class is ErrorClass.ANSWERED
        is_open_write = call.is_open and call.session is not None and call.then is None
        if is_open_write and error_class is ErrorClass.REFUSED:
            self._use_up_number(call, self._used_up)
            return False
        self._act_on(error_class, call)
        return not call.done

    def _use_up_number(self, call: Call, then: Callable[[Call, Call], None]) -> None:
        """Find out whether an earlier attempt of a write has run, and keep it from running later."""
        other = Call(_NO_EFFECT, Kind.ONCE, call.deadline, then=partial(then, call))
        other.session = call.session
        other.sequence = call.sequence
        other.is_open = True
        self._queue.add(other)

    def _used_up(self, call: Call, other: Call) -> None:
        if call.done:
            return
        if isinstance(other.error, SessionExpired):
            self._act_on(ErrorClass.EXPIRED, call)
        else:
            call.is_open = not _has_used_up(other)
            self._act_on(ErrorClass.REFUSED, call)

    def _act_on(self, error_class: ErrorClass, call: Call) -> None:
        """End a call whose attempt got an error, unless it can be retried."""
        if error_class is ErrorClass.OPEN and call.kind is not Kind.PLAIN:
            call.is_open = True
        elif error_class is ErrorClass.EXPIRED and call.session is not None:
            self._keeper.expired(call.session)
            self._queue.detach(call)
        elif error_class is not ErrorClass.NOT_APPLIED:
            self._queue.fail(call, _final_error(error_class, call))

    def unanswered(self, calls: list[Call], reason: str) -> None:
        """Fail or requeue calls that were sent and will never get a reply."""
        again: list[Call] = []
        credit = -inf
        for call in calls:
            if call.done:
                continue
            call.reason = reason
            call.is_open = True
            call.losses += 1
            if call.losses <= _CREDITED_LOSSES and self._context.paused_at is None:
                credit = self.busy_until
                call.deadline = max(call.deadline, credit)
            if call.kind is Kind.PLAIN or self._context.is_closed:
                self._queue.fail(call, self._no_reply(call, reason))
            else:
                again.append(call)
        for call in self._queue.queued() if credit > -inf else []:
            call.deadline = max(call.deadline, credit)
        self._queue.requeue(again)
        if calls:
            self.work_stopped()

    # ------------------------------------------------------------------ deadlines

    def worked_on(self, call: Call) -> None:
        """Extend the deadlines, because a heartbeat shows that a server works on this call."""
        if self._context.extension:
            self.busy_until = max(self.busy_until, self._context.now + self._context.extension)
        if (
            call.wait is not None
            and self._context.now >= call.wait.sent_at + self._context.options.answer_timeout
        ):
            call.reason = ""  # it blocks again, since a refusal would have come by now
        self.waited(call)

    def waited(self, call: Call) -> None:
        """Give a blocking call the time back that it has been blocked."""
        if call.wait is not None:
            options = self._context.options
            interval = options.first_wait(call.command)
            earned = call.wait.earned(self._context.now, options.answer_timeout, interval)
            call.deadline = max(call.deadline, earned)

    def work_stopped(self) -> None:
        """Let the deadlines count again, because no server works on a call."""
        self.busy_until = -inf

    def time_out(self, connections: list[Connection]) -> bool:
        """Fail the calls whose deadline has come, and tell whether one of them was a caller's."""
        has_failed = False
        session = self._keeper.session
        is_window_full = session is not None and bool(session.id) and not session.has_room
        # The calls in flight come first: if one is SESSION OPEN, it explains why queued writes time out.
        for connection in connections:
            for call in connection.calls():
                if not call.done and self._runs_out(call):
                    has_failed |= call.then is None
                    self._queue.fail(call, self._no_reply(call, _too_late(call, connection)))
        for call in self._queue.take_if(self._runs_out):
            has_failed |= call.then is None
            if is_window_full and not call.reason:
                call.reason = "the timeout passed while it waited behind earlier writes"
            self._queue.fail(call, self._gave_up(call))
        self._queue.find_first_deadline([call for one in connections for call in one.calls()])
        return has_failed

    def _runs_out(self, call: Call) -> bool:
        """Tell whether a call's time is over. One that was sent begins its overtime first, if it has any."""
        now = self._context.now
        if now < call.deadline:
            return False
        wait = call.wait
        if wait is None or not (wait.overtime and call.first_sent) or wait.has_timed_out:
            return True
        wait.has_timed_out = True
        wait.end()
        call.send_by = -inf
        call.deadline = now + wait.overtime
        return False

    # ------------------------------------------------------------------ giving up

    def give_up(self, why: str = "", endless: bool = True) -> None:
        """Fail the queued calls: all of them if `endless` is True, otherwise only those with a deadline."""
        for call in self._queue.take_if(lambda one: endless or one.deadline < inf):
            self._queue.fail(call, self._gave_up(call, why))

    def shut_out(self, error: CommandError) -> None:
        """Fail all queued calls with `error`, because every server rejects the handshake."""
        for call in self._queue.take_if(lambda one: True):
            self._reject(call, type(error)(str(error)))
        session = self._keeper.session
        if session is not None and session.is_idle:
            self._keeper.expired(session)  # its renewals would try a wrong password again and again

    def _reject(self, call: Call, error: CommandError) -> None:
        self._queue.fail(call, self._no_reply(call, str(error)) if _may_have_run(call) else error)

    def _no_reply(self, call: Call, reason: str) -> ClientError:
        """Return the error for a call that was sent and got no reply."""
        reason = self._explain(reason)
        if call.kind is Kind.READ:
            return NotApplied(f"no answer: {reason}")
        reason = without_denial(reason)
        return OutcomeUnknown(f"the write was sent and may have happened, or may happen yet: {reason}")

    def _gave_up(self, call: Call, why: str = "") -> ClientError:
        """Return the error for a queued call that will not be tried again."""
        if call.is_open:
            return self._no_reply(call, why or call.reason)
        if why:
            return NotApplied(why)
        failures = self._cursor.failures
        servers = self._cursor.servers
        reason = call.reason or (self._keeper.trouble if call.kind is Kind.ONCE else "")
        if failures.have_all_failed(servers) or not (reason or failures.describe_minority(servers)):
            return NoServer(failures.describe(servers))
        return NotApplied(f"gave up: {self._explain(reason)}")

    def _explain(self, reason: str) -> str:
        """Prefix `reason` with a diagnosis if only a minority of the servers is reachable."""
        cursor = self._cursor
        minority = "" if self._context.is_closed else cursor.failures.describe_minority(cursor.servers)
        if not minority or minority in reason:
            return reason
        return f"{minority}. Last attempt: {reason}" if reason else minority


def _final_error(error_class: ErrorClass, call: Call) -> ClientError:
    if error_class is ErrorClass.OPEN:
        return OutcomeUnknown(call.reason)
    if error_class is ErrorClass.DONE:
        return ReplyLost(call.reason)
    if error_class in _REJECTED_UNRUN and _may_have_run(call):
        return OutcomeUnknown(f"an attempt got no answer, and a later one was refused: {call.reason}")
    if error_class is ErrorClass.NOT_LOGGED_IN:
        return AuthenticationError(call.reason)
    return CommandError(call.reason)


def _has_used_up(other: Call) -> bool:
    return other.error is None or isinstance(other.error, CommandError)


def _may_have_run(call: Call) -> bool:
    return call.is_open and call.command.kind is not Kind.READ


def _too_late(call: Call, connection: Connection) -> str:
    """Explain a timeout in flight. The attempt may have had only a moment, so name the previous failure."""
    late = f"{format_address(*connection.address)} did not answer in time"
    return f"{late}. The attempt before: {call.reason}" if call.reason else late
