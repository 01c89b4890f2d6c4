"""The calls of a shard's client between their submission and their result, and the order of sending them.

A pending call is either queued here, or in flight on a connection.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from math import inf
from typing import Any, Final

from balsadb.client.core.call import Call
from balsadb.client.core.context import Context
from balsadb.client.core.session import Session
from balsadb.client.protocol.encoding import Command, Kind
from balsadb.errors import ClientError, NotApplied, SessionExpired

_ONCE: Final = Kind.ONCE


class CallQueue:
    """Counts and bounds the pending calls, and keeps those that wait to be sent."""

    def __init__(self, context: Context) -> None:
        self.ready: list[Call] = []
        """The calls that can be sent once there is a connection."""
        self.held: deque[Call] = deque()
        """The writes that still need a sequence number, and the calls that must be sent after them."""
        self.count = 0
        """Number of pending calls."""
        self.blocked = 0
        """Number of those that may block."""
        self.first_deadline = inf
        """A lower bound on their deadlines."""
        self._context = context
        self._bytes = 0

    def queued(self) -> list[Call]:
        """Return the calls that wait to be sent."""
        return [*self.ready, *self.held]

    # ------------------------------------------------------------------ into the queue

    def submit(self, command: Command, deadline: float, owner: Any, ordered: bool, once: bool) -> Call:
        """Queue a new call; see `Router.submit`."""
        options = self._context.options
        if self._context.is_closed:
            raise NotApplied("this Clerk is closed")
        if self.count and (self.count >= options.calls_max or self._bytes + command.size > options.bytes_max):
            raise NotApplied(f"{self.count:,} calls with {self._bytes:,} bytes are already in flight")
        kind = command.kind
        if once:
            kind = _ONCE
        elif kind is _ONCE and not options.sessions:
            kind = Kind.PLAIN
        call = Call(command, kind, deadline, owner)
        call.ordered = ordered
        self.add(call)
        return call

    def add(self, call: Call) -> None:
        """Queue a call, whatever the limits. One from another queue keeps its serial and sequence numbers."""
        if not call.serial:
            self._context.last_serial += 1
            call.serial = self._context.last_serial
        if (call.kind is _ONCE and call.session is None) or (call.ordered and self.held):
            self.held.append(call)
        else:
            self.ready.append(call)
        self.count += 1
        self._bytes += call.command.size
        if call.wait is not None:
            self.blocked += 1
        if call.deadline < self.first_deadline:
            self.first_deadline = call.deadline

    def requeue(self, calls: Iterable[Call]) -> None:
        """Put calls that were sent back, in the order of their submission."""
        again = [call for call in calls if not call.done]
        if not again:
            return
        held = list(self.held)
        first_held = min([call.serial for call in [*again, *held] if _needs_number(call)], default=inf)
        ready: list[Call] = []
        for call in [*again, *self.ready]:
            follows = call.ordered and call.session is None and call.serial > first_held
            (held if follows or _needs_number(call) else ready).append(call)
        self.ready = _in_order(ready)
        self.held = deque(_in_order(held))

    def shorten(self, call: Call, deadline: float) -> None:
        """Bring a call's deadline forward."""
        call.deadline = min(call.deadline, deadline)
        self.first_deadline = min(self.first_deadline, deadline)

    def find_first_deadline(self, in_flight: list[Call]) -> None:
        """Raise `first_deadline` as far as possible."""
        deadlines = [call.deadline for call in self.queued() + in_flight if not call.done]
        self.first_deadline = min(deadlines, default=inf)

    # ------------------------------------------------------------------ out of the queue

    def take_ready(self) -> list[Call]:
        """Return the calls that can be sent as they are. The writes of an ended session are held again."""
        calls: list[Call] = []
        detached: list[Call] = []
        for call in self.ready:
            if call.done:
                continue
            if call.session is None:
                (detached if detached and call.ordered else calls).append(call)
            elif not call.session.is_over:
                calls.append(call)
            elif self.detach(call):
                detached.append(call)
        self.ready = []
        if detached:
            self.held = deque(_in_order([*detached, *self.held]))
        return calls

    def take_held(self, session: Session, calls: list[Call]) -> None:
        """Add the held calls to `calls`, as far as the session has sequence numbers for the writes."""
        held = self.held
        while held:
            call = held[0]
            if not call.done:
                if _needs_number(call):
                    if not (session.id and session.has_room):
                        return
                    call.session = session
                    call.sequence = session.next_number()
                calls.append(call)
            held.popleft()

    def take_if(self, is_wanted: Callable[[Call], bool]) -> list[Call]:
        """Return some of the queued calls, which stay pending. Also forget the finished ones."""
        calls = [call for call in self.queued() if not call.done and is_wanted(call)]
        self.ready = [call for call in self.ready if not (call.done or is_wanted(call))]
        self.held = deque([call for call in self.held if not (call.done or is_wanted(call))])
        return calls

    def withdraw(self, is_wanted: Callable[[Call], bool]) -> None:
        """Remove queued calls, which go to other queues."""
        for call in self.take_if(is_wanted):
            self._uncount(call)

    def withdraw_newest(self, call: Call) -> None:
        """Remove the call that was just queued."""
        self._uncount(self.held.pop() if self.held and self.held[-1] is call else self.ready.pop())

    def detach(self, call: Call) -> bool:
        """Take a write out of its expired session, and return whether it may be resent in a new one.

        If an earlier attempt has an unknown outcome, the write fails with `SessionExpired` instead.
        """
        if call.is_open:
            text = "the session ended before the outcome could be learned; the write may have happened"
            self.fail(call, SessionExpired(f"{text}: {call.reason}"))
            return False
        call.session = None
        call.sequence = 0
        return True

    def refuse_writes(self, error: ClientError) -> None:
        """Fail the writes that wait for a session. The reads among them go on without one."""
        while self.held:
            call = self.held.popleft()
            if call.command.kind is not _ONCE:
                call.kind = call.command.kind
                self.ready.append(call)
            elif not call.done:
                self.fail(call, type(error)(str(error)))

    # ------------------------------------------------------------------ results

    def finish(self, call: Call, reply: Any) -> None:
        """Complete a call."""
        call.reply = reply
        self.abandon(call)
        if call.then is None:
            self._context.finished.append(call)
        else:
            call.then(call)

    def fail(self, call: Call, error: ClientError) -> None:
        """Complete a call with an error."""
        call.error = error
        self.finish(call, None)

    def abandon(self, call: Call) -> None:
        """End a pending call without a result. If it was not sent yet, it won't be."""
        call.done = True
        self._uncount(call)
        if call.session is not None:
            call.session.answered(call.sequence)

    def _uncount(self, call: Call) -> None:
        self.count -= 1
        self._bytes -= call.command.size
        if call.wait is not None:
            self.blocked -= 1


def _needs_number(call: Call) -> bool:
    return call.kind is _ONCE and call.session is None


def _in_order(calls: list[Call]) -> list[Call]:
    return sorted(calls, key=lambda call: call.serial)
