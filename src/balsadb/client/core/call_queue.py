"""The calls of a Clerk between their submission and their result, and the session in which its writes run.

A call is either in one of the two queues here, or in flight on a connection of `ClerkCore`. `CallQueue` knows
nothing of connections. It decides which calls can be sent, handles the result of each attempt, and decides
what the caller is told (rule S3, see `clerk_core.py`).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from math import inf
from typing import Any, Final

from balsadb.client.core.call import Call, ClerkOptions, Random
from balsadb.client.core.server_selector import ServerSelector
from balsadb.client.core.session import RENEWALS, Session
from balsadb.client.protocol.encoding import Command, Kind, command
from balsadb.client.protocol.error_classes import ErrorClass, judge, judge_tagged, may_be_a_refusal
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
from balsadb.kv.protocol.reply import OK, QUEUED, ErrorReply

_QUEUEING: Final[tuple[object, ...]] = OK, QUEUED, b"+OK\r\n", b"+QUEUED\r\n"
"""The replies to MULTI and to a queued command, decoded and raw."""
_LARGE_BYTES: Final = 64 * 1024
_LARGE_ITEMS: Final = 256
"""A reply with a string of `_LARGE_BYTES`, or a list of this many items, is acknowledged soon."""
_REJECTED_UNRUN: Final = frozenset((ErrorClass.REFUSED, ErrorClass.NOT_LOGGED_IN, ErrorClass.EXPIRED))
_NO_EFFECT: Final = command(Kind.ONCE, b"OBJECT", b"HELP")
"""Uses up a sequence number, in any shard. It does so even if its user may not run it."""
_CREDITED_LOSSES: Final = 2
"""A call keeps the time that a server has worked on it through this many lost connections."""


class CallQueue:
    """Queues a Clerk's calls, numbers its writes within a session, and settles each call's result."""

    def __init__(self, options: ClerkOptions, random: Random, server_selector: ServerSelector) -> None:
        self.options = options
        self.session: Session | None = None
        """The session for new writes. If None, the next write opens one."""
        self.closed = False
        self.count = 0
        """Number of pending calls."""
        self.first_deadline = inf
        """A lower bound on the deadlines of all pending calls."""
        self.busy_until = -inf
        """No call times out before this time, because a server works on the oldest."""
        self.has_news = False
        """True if a call has failed unsent since the last tick, which its frontend may not have seen."""
        self.timeouts = 0
        self.blocked = 0
        """Number of pending calls that may block."""
        self._random = random
        self._server_selector = server_selector
        self._waiting: deque[Call] = deque()  # calls that can be sent once there is a connection
        # Writes that still need a sequence number, and calls that must be sent after them.
        self._held: deque[Call] = deque()
        self._finished: list[Call] = []
        self._bytes = 0
        self._serials = 0
        self._session_trouble = ""  # why no session could be opened
        self._now = -inf  # when `tick` or `take` was last called

    # ------------------------------------------------------------------ what callers want

    def submit(
        self, command: Command, deadline: float, owner: Any = None, ordered: bool = False, once: bool = False
    ) -> Call:
        """Queue a call. Raises `NotApplied` if too many calls or bytes are pending.

        An `ordered` call is not sent before the calls submitted earlier. With `once` a read runs in the
        session if there is one, so that a retry gets the first reply.
        """
        if self.closed:
            raise NotApplied("this Clerk is closed")
        size = command.size
        if self.count and (
            self.count >= self.options.calls_max or self._bytes + size > self.options.bytes_max
        ):
            raise NotApplied(f"{self.count:,} calls with {self._bytes:,} bytes are already in flight")
        kind = command.kind
        if once:
            kind = Kind.ONCE
        elif kind is Kind.ONCE and not self.options.sessions:
            kind = Kind.PLAIN
        call = Call(command, kind, deadline, owner)
        call.ordered = ordered
        if call.wait is not None:
            self.blocked += 1
        held = kind is Kind.ONCE or (ordered and self._held)
        self._admit(call, self._held if held else self._waiting)
        return call

    def _admit(self, call: Call, queue: deque[Call]) -> None:
        self.count += 1
        self._serials += 1
        call.serial = self._serials
        self._bytes += call.command.size
        queue.append(call)
        if call.deadline < self.first_deadline:
            self.first_deadline = call.deadline

    def abandon(self, call: Call) -> None:
        """Drop a call whose caller has given up. If it was not sent yet, it won't be."""
        if not call.done:
            self._release(call)

    def end_session(self, now: float, owner: Any = None) -> Call | None:
        """Close the session on the servers, if it is open and idle.

        Returns the SESSION CLOSE call, if any, to wait for before `close()`. An unclosed session expires
        after its TTL.
        """
        session = self.session
        if self.closed or session is None or not session.id or not session.is_idle:
            return None
        session.is_over, self.session = True, None
        # Kind.PLAIN keeps SESSION CLOSE from being retried after a lost reply; the session expires anyway.
        closing = command(Kind.PLAIN, b"SESSION", b"CLOSE", session.id)
        call = Call(closing, Kind.PLAIN, now + self.options.close_timeout, owner)
        self._admit(call, self._waiting)
        return call

    @property
    def is_empty(self) -> bool:
        """Tell whether nothing waits to be sent."""
        return not (self._waiting or self._held)

    def finished(self) -> list[Call]:
        """Return the calls that have finished since this method was last called."""
        finished, self._finished = self._finished, []
        return finished

    def give_up(self, why: str = "", endless: bool = True) -> None:
        """Fail the queued calls: all of them if `endless` is True, otherwise only those with a deadline."""
        for call in self.queued():
            if not call.done and (endless or call.deadline < inf):
                self.fail(call, self._gave_up(call, why))
        self._drop_ended()

    def _drop_ended(self) -> None:
        self._waiting = deque(call for call in self._waiting if not call.done)
        self._held = deque(call for call in self._held if not call.done)

    def shut_out(self, refusal: CommandError) -> None:
        """Fail all queued calls with `refusal`, because every server rejects the handshake."""
        text = str(refusal)
        for call in self.queued():
            if not call.done:
                may_have_run = call.is_open and call.command.kind is not Kind.READ
                self.fail(call, self._unanswered(call, text) if may_have_run else type(refusal)(text))
        self._waiting.clear()
        self._held.clear()
        if self.session is not None and self.session.is_idle:
            self._expired(self.session)  # its renewals would try a wrong password again and again

    # ------------------------------------------------------------------ time

    def wake_at(self) -> float:
        """Return the latest time at which `tick` must be called; infinity for never."""
        if self.has_news:
            return max(self._now, 0.0)
        when = max(self.first_deadline, self.busy_until) if self.count else inf
        session = self.session
        if session is not None and session.id and not (session.renewing or self.closed or self.blocked):
            when = min(when, session.renew_at())
        return when

    def shorten(self, call: Call, deadline: float) -> None:
        """Bring a call's deadline forward."""
        call.deadline = min(call.deadline, deadline)
        self.first_deadline = min(self.first_deadline, deadline)

    def tick(self, now: float, in_flight: Callable[[], Iterable[tuple[Call, str]]]) -> None:
        """End the calls whose deadline has come, and keep the session alive.

        `in_flight` returns the calls in flight, each with its server's address.
        """
        self._now = now
        self.has_news = False
        if now >= self.first_deadline and now >= self.busy_until:
            # Time out the calls in flight first: if one is SESSION OPEN, its failure explains why queued
            # writes time out.
            for call, where in list(in_flight()):
                if not call.done and now >= call.deadline:
                    self.timeouts += call.then is None
                    self.fail(call, self._unanswered(call, _too_late(call, where)))
            for call in self.queued():
                if not call.done and now >= call.deadline:
                    self.timeouts += call.then is None
                    self.fail(call, self._gave_up(call))
            self._drop_ended()
            open_calls = [*self.queued(), *(call for call, _ in in_flight() if not call.done)]
            self.first_deadline = min((call.deadline for call in open_calls), default=inf)
        session = self.session
        # A renewal would wait behind a blocked command, whose node renews the session itself.
        if session is not None and session.id and not (self.closed or self.blocked):
            self._keep_alive(session, now)

    # ------------------------------------------------------------------ the session

    def _keep_alive(self, session: Session, now: float) -> None:
        """Renew the session when due, or drop an idle one that may have expired."""
        if session.is_idle and session.may_be_over(now) and not session.renewing:
            self._expired(session)
        elif now >= session.renew_at() and not session.renewing:
            session.renewing = True
            renewal = session.renewal()
            deadline = max(now + self.options.answer_timeout, session.renewed_at + session.ttl)
            self._admit(
                Call(renewal, Kind.READ, deadline, then=partial(self._renewed, session)), self._waiting
            )

    def _renewed(self, session: Session, call: Call) -> None:
        session.renewing = False
        if call.error is None:
            session.renewed_at = max(session.renewed_at, call.first_sent)
        elif isinstance(call.error, CommandError) and call.error.code == "SESSIONEXPIRED":
            self._expired(session)
        else:
            # The renewal failed, probably because there is no leader, so retry a little later.
            session.retry_at = self._now + session.ttl / (4 * RENEWALS)

    def _open_session(self) -> None:
        """Send SESSION OPEN, unless it is already in flight."""
        if self.session is None:
            nonce = b"%032x" % self._random.getrandbits(128)
            self.session = Session(nonce, self.options.session_ttl)
        session = self.session
        if not session.renewing:
            session.renewing = True
            ttl_ms = max(1, round(session.ttl * 1000))
            opening = command(Kind.READ, b"SESSION", b"OPEN", session.nonce, ttl_ms)
            deadline = self._held[0].deadline
            self._admit(
                Call(opening, Kind.READ, deadline, then=partial(self._opened, session)), self._waiting
            )

    def _opened(self, session: Session, call: Call) -> None:
        session.renewing = False
        if isinstance(call.reply, bytes) and call.error is None:
            session.opened(call.reply, session.asked_at or call.first_sent)
            self._session_trouble = ""
            return
        # SESSION OPEN failed. The retry reuses its nonce, from which the session id is derived, so a delayed
        # copy of the failed attempt can't open a second session.
        session.asked_at = session.asked_at or call.first_sent
        if call.error is None:
            call.error = CommandError(f"ERR the server answered {call.reply!r} to SESSION OPEN")
        self._session_trouble = f"no session could be opened: {call.reason or call.error}"
        if isinstance(call.error, CommandError):
            self.session = None
            # The server rejected SESSION OPEN, so fail the writes that wait for a session. Reads need none.
            held, self._held = self._held, deque()
            for waiting in held:
                if waiting.command.kind is not Kind.ONCE:
                    waiting.kind = waiting.command.kind
                    self._waiting.append(waiting)
                elif not waiting.done:
                    self.fail(waiting, type(call.error)(str(call.error)))

    def _expired(self, session: Session) -> None:
        """Record that a session has expired. Nothing sent in it can run from now on."""
        session.is_over = True
        if self.session is session:
            self.session = None

    def _detach_from_session(self, call: Call) -> bool:
        """Detach a write from its expired session, and return whether it may be resent in a new one.

        If an earlier attempt has an unknown outcome, the write fails with `SessionExpired` instead.
        """
        if call.is_open:
            text = "the session ended before the outcome could be learned; the write may have happened"
            self.fail(call, SessionExpired(f"{text}: {call.reason}"))
            return False
        call.session, call.sequence = None, 0
        return True

    # ------------------------------------------------------------------ attempts

    def take(self, now: float) -> list[Call]:
        """Return the calls that can be sent now, assigning sequence numbers to writes."""
        self._now = now
        calls: list[Call] = []
        detached: list[Call] = []
        for call in self._waiting:
            if call.done:
                continue
            if call.session is None and call.ordered and detached:
                detached.append(call)
            elif call.session is None or not call.session.is_over:
                calls.append(call)
            elif self._detach_from_session(call):
                detached.append(call)
        self._waiting.clear()
        if detached:
            self._held = _in_order([*detached, *self._held])
        held = self._held
        if held:
            session = self.session
            if session is not None and session.id and session.is_idle and session.may_be_over(self._now):
                self._expired(session)
            if self.session is None or not self.session.id:
                self._open_session()
            calls += self._waiting
            self._waiting.clear()
            self._take_held(calls)
        return calls

    def _take_held(self, calls: list[Call]) -> None:
        held, session = self._held, self.session
        while held:
            call = held[0]
            if not call.done and _needs_number(call):
                if session is None or not session.id or not session.has_room:
                    return
                call.session, call.sequence = session, session.next_number()
            held.popleft()
            if not call.done:
                calls.append(call)

    def may_send(self, call: Call, history: History | None) -> bool:
        """Tell whether a call may go to a server of `history` now. If not, fail it."""
        pin = call.command.pin
        if call.send_by < self._now:
            self.fail(call, self._gave_up(call, "its client has left, or is about to"))
        elif pin is not None and pin.is_broken:
            call.refusal = REPLACED.encode()
            may_have_run = call.is_open and call.command.kind is not Kind.READ
            self.fail(call, self._unanswered(call, REPLACED) if may_have_run else CommandError(REPLACED))
        elif pin is not None:
            pin.history = history
        self.has_news |= call.done
        return not call.done

    def succeed(self, call: Call, reply: Any) -> None:
        """Complete a call with its successful reply."""
        call.reply = reply
        session = call.session
        if session is not None and call.first_sent > session.renewed_at:
            session.renewed_at = call.first_sent  # every write renews the session
        if session is not None and _is_large(reply):
            session.note_large(call.sequence, self._now)
        self._end(call)

    def fail(self, call: Call, error: ClientError) -> None:
        """Complete a call with an error."""
        call.error = error
        self._end(call)

    def _end(self, call: Call) -> None:
        self._release(call)
        if call.then is None:
            self._finished.append(call)
        else:
            call.then(call)

    def _release(self, call: Call) -> None:
        call.done = True
        self.count -= 1
        self._bytes -= call.command.size
        if call.wait is not None:
            self.blocked -= 1
        if call.session is not None:
            call.session.answered(call.sequence)

    def refused(self, call: Call, error: ErrorReply, has_tags: bool, again: list[Call]) -> ErrorClass:
        """Handle an error reply to a call, and return its classification. A call to retry joins `again`.

        `has_tags` says whether the server tags its own errors.
        """
        call.refusal = error.text
        if call.early and (not has_tags or error.text.startswith(b"EXECABORT")):
            error = ErrorReply(call.early, error.by_node)
        call.reason = error.text.decode(errors="replace")
        error_class = judge_tagged(error) if has_tags else _judge_untagged(call, error.text)
        if (
            has_tags
            and error_class is ErrorClass.REFUSED
            and call.is_open
            and call.session
            and call.then is None
        ):
            self._use_up_number(call)
            return error_class
        self._act_on(error_class, call, call.reason)
        if not call.done:
            again.append(call)
        return error_class

    def _use_up_number(self, call: Call) -> None:
        """Find out whether an earlier attempt of a rejected write has run, and keep it from running later."""
        other = Call(_NO_EFFECT, Kind.ONCE, call.deadline, then=partial(self._used_up, call))
        other.session, other.sequence, other.is_open = call.session, call.sequence, True
        self._admit(other, self._waiting)

    def _used_up(self, call: Call, other: Call) -> None:
        if not call.done:
            call.is_open = not (other.error is None or isinstance(other.error, CommandError))
            self._act_on(ErrorClass.REFUSED, call, call.reason)

    def _act_on(self, error_class: ErrorClass, call: Call, words: str) -> None:
        """End a call whose attempt got an error, unless it can be retried."""
        match error_class:
            case ErrorClass.NOT_APPLIED:
                return
            case ErrorClass.OPEN if call.kind is Kind.PLAIN:
                self.fail(call, OutcomeUnknown(words))
                return
            case ErrorClass.OPEN:
                call.is_open = True
                return
            case ErrorClass.EXPIRED if call.session is not None:
                self._expired(call.session)
                self._detach_from_session(call)
                return
        if error_class is ErrorClass.DONE:
            self.fail(call, ReplyLost(words))
        elif error_class in _REJECTED_UNRUN and call.is_open and call.command.kind is not Kind.READ:
            # This attempt was rejected, but an earlier one may have taken effect (rule S3).
            self.fail(call, OutcomeUnknown(f"an attempt got no answer, and a later one was refused: {words}"))
        elif error_class is ErrorClass.NOT_LOGGED_IN:
            self.fail(call, AuthenticationError(words))
        else:
            self.fail(call, CommandError(words))

    def take_before(self, call: Call, reply: Any) -> bool:
        """Handle a reply that is not a call's last. Return False if a transaction never gets such a reply."""
        assert call.before is not None
        call.before.append(reply)
        if not call.command.is_transaction or reply in _QUEUEING:
            return True
        if isinstance(reply, ErrorReply):
            call.early = call.early or reply.text
            return True
        if not call.done:
            # After an unexpected reply, the commands may have run outside the transaction and its session.
            self.fail(call, OutcomeUnknown(f"the server answered {reply!r} inside a transaction"))
        return False

    def unanswered(self, calls: Iterable[Call], reason: str) -> None:
        """Fail or requeue calls that were sent and will never get a reply."""
        again: list[Call] = []
        credit = -inf
        for call in calls:
            if call.done:
                continue
            call.reason, call.is_open = reason, True
            call.losses += 1
            if call.losses <= _CREDITED_LOSSES and self.busy_until < inf:
                credit = self.busy_until
                call.deadline = max(call.deadline, credit)
            if call.kind is Kind.PLAIN or self.closed:
                self.fail(call, self._unanswered(call, reason))
            else:
                again.append(call)
        for call in self.queued() if credit > -inf else []:
            call.deadline = max(call.deadline, credit)
        self.requeue(again)

    def requeue(self, again: Iterable[Call]) -> None:
        """Put calls back into their queues, in the order of their submission."""
        again = [call for call in again if not call.done]
        if not again:
            return
        held = list(self._held)
        first_held = min([call.serial for call in [*again, *held] if _needs_number(call)], default=inf)
        waiting: list[Call] = []
        for call in [*again, *self._waiting]:
            follows = call.ordered and call.session is None and call.serial > first_held
            (held if follows or _needs_number(call) else waiting).append(call)
        self._waiting, self._held = _in_order(waiting), _in_order(held)

    def queued(self) -> list[Call]:
        """Return the calls that wait to be sent."""
        return [*self._waiting, *self._held]

    def _unanswered(self, call: Call, reason: str) -> ClientError:
        """Return the error for a call that was sent and got no reply."""
        reason = self._explain(reason)
        if call.kind is Kind.READ:
            return NotApplied(f"no answer: {reason}")
        reason = reason.replace("; nothing was done", "")  # that speaks only for the last attempt
        return OutcomeUnknown(f"the write was sent and may have happened, or may happen yet: {reason}")

    def _gave_up(self, call: Call, why: str = "") -> ClientError:
        """Return the error for a queued call that will not be tried again (rule S3)."""
        if call.is_open:
            return self._unanswered(call, why or call.reason)
        if why:
            return NotApplied(why)
        reason = call.reason or (self._session_trouble if call.kind is Kind.ONCE else "")
        if self._server_selector.is_out_of_reach() or not (
            reason or self._server_selector.describe_minority()
        ):
            return NoServer(self._server_selector.describe())
        return NotApplied(f"gave up: {self._explain(reason)}")

    def _explain(self, reason: str) -> str:
        """Prefix `reason` with a diagnosis if only a minority of the servers is reachable."""
        minority = "" if self.closed else self._server_selector.describe_minority()
        if not minority or minority in reason:
            return reason
        return f"{minority}. Last attempt: {reason}" if reason else minority


def _too_late(call: Call, where: str) -> str:
    """Explain a timeout in flight. The attempt may have had only a moment, so name the previous failure."""
    late = f"{where} did not answer in time"
    return f"{late}. The attempt before: {call.reason}" if call.reason else late


def _judge_untagged(call: Call, text: bytes) -> ErrorClass:
    """Classify an error of an older node. A script may have imitated it, and then has run."""
    if not call.command.runs_script:
        return judge(text)
    if not may_be_a_refusal(text):
        return ErrorClass.ANSWERED
    error_class = judge(text)
    if error_class is ErrorClass.EXPIRED:
        call.is_open = True
    return ErrorClass.OPEN if error_class is ErrorClass.NOT_APPLIED else error_class


def _is_large(reply: object) -> bool:
    if isinstance(reply, bytes):
        return len(reply) >= _LARGE_BYTES
    return isinstance(reply, list) and (len(reply) >= _LARGE_ITEMS or any(_is_large(item) for item in reply))


def _needs_number(call: Call) -> bool:
    return call.kind is Kind.ONCE and call.session is None


def _in_order(calls: list[Call]) -> deque[Call]:
    return deque(sorted(calls, key=lambda call: call.serial))
