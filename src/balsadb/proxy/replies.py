"""One client's replies, which it gets in the order of its commands."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from balsadb.client.call import Call
from balsadb.errors import NotApplied, OutcomeUnknown
from balsadb.kv.protocol.reply import ErrorReply

WINDOW_MIN: Final = 64
WINDOW_MAX: Final = 1024
"""The most commands of one client that are in flight. The limit starts at `WINDOW_MIN` and doubles."""
IN_FLIGHT_BYTES_MAX: Final = 16 * 1024 * 1024
"""Limit on one client's commands in flight, and on their replies as estimated from the previous ones."""


class Pending:
    """The replies to one command or transaction."""

    __slots__ = ("after", "call", "holds_writes", "leading", "shows_last", "then")

    def __init__(self, call: Call | None, shows_last: bool, leading: int = 0) -> None:
        self.call = call
        """None for a reply of the proxy's own, which is in `after`."""
        self.shows_last = shows_last
        """False if the call's last reply is not passed on."""
        self.leading = leading
        """How many of the replies before the last one are passed on."""
        self.holds_writes = False
        """True for a read outside the session. If it is retried, it must not see the client's later
        writes."""
        self.then: Callable[[Pending], None] | None = None
        """Called when the call has finished, before its replies are passed on. Later commands wait for it."""
        self.after: list[bytes] | None = None
        """What to write after the call's replies."""


class Replies:
    """The queue of a client's unanswered commands, and the output that is ready."""

    def __init__(self) -> None:
        self.due: deque[Pending] = deque()
        self.reads = 0
        """Number of entries of `due` that hold writes."""
        self.bytes = 0
        """Total size of the commands in flight."""
        self.failures = 0
        """Number of calls that got no reply in time, since this field was last reset."""
        self._window = WINDOW_MIN
        self._ready: list[bytes] = []

    @property
    def has_room(self) -> bool:
        """Tell whether another command may be sent."""
        return len(self.due) < self._window and self.bytes < IN_FLIGHT_BYTES_MAX

    def expect(self, pending: Pending) -> None:
        """Add a command that was submitted."""
        assert pending.call is not None
        self.due.append(pending)
        self.reads += pending.holds_writes
        self.bytes += pending.call.command.size

    def say(self, reply: bytes) -> None:
        """Add a reply of the proxy's own, after those that are due."""
        if self.due:
            pending = Pending(None, False)
            pending.after = [reply]
            self.due.append(pending)
        else:
            self._ready.append(reply)

    def push(self, message: bytes) -> None:
        """Add a message that answers no command, after the replies that arrived before it."""
        last: Pending | None = None
        for pending in self.due:
            if pending.call is not None and not pending.call.done:
                break
            last = pending
        if last is None:
            self._ready.append(message)
        elif last.after is None:
            last.after = [message]
        else:
            last.after.append(message)

    def collect(self) -> Call | None:
        """Make the replies of finished calls ready. Return the last that failed without a reply, if any."""
        due, ready, largest = self.due, self._ready, 0
        shut_out: Call | None = None
        while due:
            pending = due[0]
            call = pending.call
            if call is not None and not call.done:
                break
            due.popleft()
            if call is not None:
                self.reads -= pending.holds_writes
                self.bytes -= call.command.size
                if pending.then is not None:
                    pending.then(pending)
                elif call.error is not None and not call.refusal:
                    shut_out = call
                largest = max(largest, self._take(pending, call))
            if pending.after is not None:
                ready += pending.after
        if largest:
            self._window = max(1, min(2 * self._window, WINDOW_MAX, IN_FLIGHT_BYTES_MAX // largest))
        return shut_out

    def _take(self, pending: Pending, call: Call) -> int:
        """Make a call's replies ready, and return the size of the last."""
        last: bytes = call.reply if call.error is None else self._failure(call)
        if pending.leading:
            before = call.before or []
            if len(before) == call.command.led:
                self._ready += [_encoded(reply) for reply in before[-pending.leading :]]
            elif call.command.lead:  # a failed SUBSCRIBE has only one reply
                self._ready += [last] * pending.leading
        if pending.shows_last:
            self._ready.append(last)
        return len(last)

    def _failure(self, call: Call) -> bytes:
        """Return the error reply for a failed call, with the code that says whether it may have run."""
        error = call.error
        if isinstance(error, NotApplied | OutcomeUnknown):
            self.failures += 1
            text = (b"CLUSTERDOWN %b" if isinstance(error, NotApplied) else b"UNKNOWN %b") % str(
                error
            ).encode()
        else:
            text = call.refusal or str(error).encode()
        return b"-%b\r\n" % text.replace(b"\r", b" ").replace(b"\n", b" ")

    def output(self) -> bytes:
        """Remove and return the bytes that are ready for the client."""
        if not self._ready:
            return b""
        data = b"".join(self._ready)
        self._ready.clear()
        return data


def _encoded(reply: object) -> bytes:
    if isinstance(reply, ErrorReply):
        return b"-%b\r\n" % reply.text
    assert isinstance(reply, bytes)
    return reply
