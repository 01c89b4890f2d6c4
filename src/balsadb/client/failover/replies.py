"""One client's replies, which it gets in the order of its commands."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.failover.errors import Loading
from balsadb.client.failover.role import TELL_ROLE, as_primary
from balsadb.client.protocol.encoding import Kind
from balsadb.errors import CommandError, NotApplied, OutcomeUnknown
from balsadb.kv.protocol.reply import ErrorReply

IN_FLIGHT_MAX: Final = 1024
IN_FLIGHT_BYTES_MAX: Final = 16 * 1024 * 1024
"""Limits on one client's commands in flight."""


class Pending:
    """A command or transaction that awaits its replies."""

    __slots__ = ("after", "call", "holds_writes", "shows", "then")

    def __init__(self, call: Call, shows: bool) -> None:
        self.call = call
        self.shows = shows
        """False if CLIENT REPLY suppresses the reply."""
        self.holds_writes = False
        """True for a read outside the session, whose retry must not see the client's later writes."""
        self.then: Callable[[Pending], list[bytes]] | None = None
        """If set, this is called when the call has finished, and returns what the client gets."""
        self.after: list[bytes] | None = None
        """What the client gets after the call's replies."""

    def reply(self) -> list[bytes]:
        """Return the call's last reply, unless it is suppressed."""
        return [last_reply(self.call)] if self.shows else []


class Replies:
    """The queue of a client's unanswered commands, and the output that is ready."""

    def __init__(self, is_of_proxy: bool) -> None:
        self._is_of_proxy = is_of_proxy
        self.due: deque[Pending] = deque()
        self.ready: list[bytes] = []
        """Whole replies and messages."""
        self.reads = 0
        """Number of entries of `due` that hold writes."""
        self.bytes = 0
        """Total size of the commands in flight."""

    @property
    def has_room(self) -> bool:
        """Tell whether another command may be sent."""
        return len(self.due) < IN_FLIGHT_MAX and self.bytes < IN_FLIGHT_BYTES_MAX

    @property
    def parked_bytes(self) -> int:
        """Total size of the replies that wait for that of an earlier command, which another shard has."""
        return sum([len(pending.call.reply or b"") for pending in self.due if pending.call.done])

    def expect(self, pending: Pending) -> None:
        """Add a command that was submitted."""
        self.due.append(pending)
        self.reads += pending.holds_writes
        self.bytes += pending.call.command.size

    def take_finished(self) -> Pending | None:
        """Remove and return the oldest command if it has finished."""
        due = self.due
        if not (due and due[0].call.done):
            return None
        pending = due.popleft()
        self.reads -= pending.holds_writes
        call = pending.call
        self.bytes -= call.command.size
        if self._is_of_proxy and call.error is None and call.command.name in TELL_ROLE:
            call.reply = as_primary(call.command.name, call.reply)
        return pending

    def push(self, message: bytes) -> None:
        """Add a message that answers no command, after the replies that arrived before it."""
        last: Pending | None = None
        for pending in self.due:
            if not pending.call.done:
                break
            last = pending
        if last is None:
            self.ready.append(message)
        elif last.after is None:
            last.after = [message]
        else:
            last.after.append(message)


def has_failed(call: Call) -> bool:
    """Tell whether a finished call has neither its command's reply nor a node's refusal."""
    return call.error is not None and not isinstance(call.error, CommandError)


def may_have_written(call: Call) -> bool:
    """Tell whether a call is a write that was sent, and is not known to have had no effect."""
    is_sent = call.command.kind is not Kind.READ and call.first_sent != 0
    return is_sent and not isinstance(call.error, NotApplied)


def last_reply(call: Call) -> bytes:
    """Return a finished call's reply. If it has failed, the error's code says whether it may have run."""
    error = call.error
    if error is None:
        reply: bytes = call.reply
        return reply
    if isinstance(error, Loading):
        text = b"LOADING the cluster is down: %b" % str(error).encode()
    elif isinstance(error, (NotApplied, OutcomeUnknown)):
        text = (b"CLUSTERDOWN %b" if isinstance(error, NotApplied) else b"UNKNOWN %b") % str(error).encode()
    else:
        text = call.refusal or str(error).encode()
    return b"-%b\r\n" % text.replace(b"\r", b" ").replace(b"\n", b" ")


def leading_replies(call: Call) -> list[bytes]:
    """Return the replies before the last one, of a call's latest attempt."""
    return [b"-%b\r\n" % one.text if isinstance(one, ErrorReply) else one for one in call.before or []]
