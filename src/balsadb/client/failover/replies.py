"""One client's replies, which it gets in the order of its commands."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.failover.errors import Loading
from balsadb.client.failover.state import ConnectionState
from balsadb.client.protocol.encoding import Command, Kind
from balsadb.client.protocol.error_classes import is_of_full_disks
from balsadb.errors import ClientError, CommandError, NotApplied, OutcomeUnknown
from balsadb.resp.frames import as_received

IN_FLIGHT_MAX: Final = 1024
IN_FLIGHT_BYTES_MAX: Final = 16 * 1024 * 1024
"""Limits on one client's commands in flight."""
LARGE_REPLY_BYTES: Final = 256 * 1024
"""A client that has got a reply of this size shares no connection from then on."""

_READ: Final = Kind.READ

type Then = Callable[["Pending"], list[bytes]]


class Pending:
    """A command or transaction that awaits its replies."""

    __slots__ = ("after", "call", "holds_writes", "shows", "then")

    def __init__(self, call: Call, shows: bool, holds_writes: bool, then: Then | None) -> None:
        self.call = call
        self.shows = shows
        """False if CLIENT REPLY suppresses the reply."""
        self.holds_writes = holds_writes
        """True for a read outside the session, whose retry must not see the client's later writes."""
        self.then = then
        """If set, this is called when the call has finished, and returns what the client gets."""
        self.after: list[bytes] | None = None
        """What the client gets after the call's replies."""

    def reply(self, instead: bytes = b"") -> list[bytes]:
        """Return the call's last reply, or another `instead`, unless it is suppressed."""
        return [instead or last_reply(self.call)] if self.shows else []

    def divert(self, then: Then) -> None:
        """Replace what happens when the call has finished."""
        self.then = then


class Replies:
    """The queue of a client's unanswered commands, and the output that is ready."""

    def __init__(self, state: ConnectionState) -> None:
        self._state = state
        self.due: deque[Pending] = deque()
        self.ready: list[bytes] = []
        """Whole replies and messages."""
        self.reads = 0
        """Number of entries of `due` that hold writes."""
        self.bytes = 0
        """Total size of the commands in flight."""
        self.alone: Pending | None = None
        """The only command in flight, if later ones wait for it."""
        self.is_shared = False
        """True while the only command in flight is on a shared connection."""
        self._shows = True
        """False if CLIENT REPLY suppresses the reply to the next command."""
        self._shows_later = True
        """False if it suppresses the replies after that."""

    @property
    def has_room(self) -> bool:
        """Tell whether another command may be sent."""
        if self.is_shared or self.alone is not None:
            return False
        return len(self.due) < IN_FLIGHT_MAX and self.bytes < IN_FLIGHT_BYTES_MAX

    @property
    def shows_all(self) -> bool:
        """Tell whether CLIENT REPLY suppresses no further reply."""
        return self._shows and self._shows_later

    @property
    def parked_bytes(self) -> int:
        """Total size of the replies that wait for that of an earlier command, which another shard has."""
        return sum([len(pending.call.reply or b"") for pending in self.due if pending.call.done])

    def set_mode(self, mode: bytes) -> None:
        """Follow a CLIENT REPLY."""
        self._shows_later = mode == b"ON" or (mode == b"SKIP" and self._shows_later)
        self._shows = mode == b"ON"

    def reset_mode(self) -> None:
        """Follow a RESET, whose own reply may be skipped."""
        self._shows = self._shows or not self._shows_later
        self._shows_later = True

    def next_shows(self) -> bool:
        """Tell whether the client gets the reply to the command that is being started."""
        shows = self._shows
        self._shows = self._shows_later
        return shows or self._state.only_listens

    def say(self, reply: bytes) -> None:
        """Answer a command without a node. No command may be in flight."""
        if self.next_shows():
            self.ready.append(reply)

    def expect(
        self, call: Call, holds_writes: bool = False, then: Then | None = None, is_shared: bool = False
    ) -> None:
        """Add the client's next command, which was submitted."""
        self.due.append(Pending(call, self._shows or self.next_shows(), holds_writes, then))
        self.reads += holds_writes
        self.bytes += call.command.size
        self.is_shared = is_shared

    def expect_alone(self, pending: Pending, is_shared: bool) -> None:
        """Add a command that later ones wait for. No other may be in flight."""
        self.due.append(pending)
        self.bytes += pending.call.command.size
        self.alone = pending
        self.is_shared = is_shared

    def keep_alone(self) -> None:
        """Make later commands wait for the only one in flight."""
        self.alone = self.due[0]

    def replace_oldest(self, call: Call) -> None:
        """Note that the oldest command was submitted again, on the client's own connection."""
        self.due[0].call = call
        self.is_shared = False

    def pass_on_plain(self) -> list[Call]:
        """Pass on the oldest replies for as long as they need nothing else, and return their calls."""
        due = self.due
        calls: list[Call] = []
        while due:
            pending = due[0]
            call = pending.call
            if call.reply is None or call.is_open or len(call.reply) >= LARGE_REPLY_BYTES:
                break
            if (
                pending.then is not None
                or pending.after is not None
                or pending is self.alone
                or not pending.shows
            ):
                break
            due.popleft()
            self.reads -= pending.holds_writes
            self.bytes -= call.command.size
            self.is_shared = False
            self.ready.append(call.reply)
            calls.append(call)
        return calls

    def take_oldest(self) -> Pending:
        """Remove and return the oldest command."""
        pending = self.due.popleft()
        self.reads -= pending.holds_writes
        self.bytes -= pending.call.command.size
        self.alone = None
        self.is_shared = False
        return pending

    def forget_due(self) -> None:
        """Expect no more replies."""
        while self.due:
            self.take_oldest()

    def take_ready(self) -> list[bytes]:
        """Remove and return the output."""
        ready = self.ready
        self.ready = []
        return ready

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


def failed_call(command: Command, error: ClientError, now: float) -> Call:
    """Return a call that was sent, and has ended with an error."""
    call = Call(command, command.kind, now)
    call.done = True
    call.first_sent = now
    call.error = error
    return call


def has_failed(call: Call) -> bool:
    """Tell whether a finished call has neither its command's reply nor a node's refusal."""
    return call.error is not None and not isinstance(call.error, CommandError)


def has_met_full_disks(call: Call) -> bool:
    """Tell whether a write had no effect because the disks are full. A script could imitate that error."""
    if not isinstance(call.error, CommandError) or not is_of_full_disks(call.refusal):
        return False
    return call.command.kind is Kind.ONCE and not call.command.runs_script


def may_have_written(call: Call) -> bool:
    """Tell whether a call is a write that was sent, and is not known to have had no effect."""
    is_sent = call.command.kind is not _READ and call.first_sent != 0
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
    return [as_received(one) for one in call.before or []]
