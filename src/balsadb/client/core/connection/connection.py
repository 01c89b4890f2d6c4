"""One connection to a node: its handshake, the calls in flight, and how long it may stay silent.

The handshake asks for heartbeats, which the node sends while this client waits for anything. So a long
command or a long wait is never mistaken for a vanished server.
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Any, Final

from balsadb.client.core.call import Address, Before, Call, Close, Connect, Listener, Probe, Resumption, Send
from balsadb.client.core.cluster.cursor import Cursor
from balsadb.client.core.cluster.hello import UNKNOWN_NODE, read_hello
from balsadb.client.core.connection.dialect import (
    Dialect,
    demands_login,
    read_anonymous_reply,
    read_rejection,
    reject_stranger,
)
from balsadb.client.core.connection.events import (
    Event,
    HandshakeReply,
    Identified,
    LoggedOut,
    LoginDemanded,
    Members,
    Restored,
    Unexpected,
)
from balsadb.client.core.connection.states import TAKES_CALLS, TRANSITIONS, State
from balsadb.client.core.context import Context
from balsadb.client.core.waiting import INTERRUPT, Waiting
from balsadb.client.protocol.encoding import Kind
from balsadb.client.protocol.handshake import (
    ASK_FOR_HEARTBEATS,
    ASK_FOR_TAG,
    ASK_WITHOUT_LOGIN,
    Handshake,
    is_login,
)
from balsadb.client.protocol.history import History
from balsadb.errors import InvariantError, ProtocolError
from balsadb.protocol.reply import OK, QUEUED, ErrorReply, Reply
from balsadb.resp.decode import ReplyParser
from balsadb.resp.frames import ReplyFramer, decode_frame

LARGE_BYTES_A_SECOND: Final = 8 * 1024 * 1024
"""A server may be silent one second longer for this many bytes of a command, which it has to copy."""
GRACE_SECONDS: Final = 0.1
"""The least time between suspecting a connection of silence and dropping it. If this process was the one that
paused, it reads what has arrived during that time."""

_QUEUEING: Final[tuple[object, ...]] = OK, QUEUED, b"+OK\r\n", b"+QUEUED\r\n"
"""The replies to MULTI and to a queued command, decoded and raw."""
_PLAIN: Final = Kind.PLAIN


class Connection:
    """Turns calls into actions, and received bytes into events. Its owner decides what follows from them."""

    def __init__(self, context: Context, address: Address, shard: int) -> None:
        """Begin to connect, for the router's client with the index `shard`."""
        context.last_connection += 1
        self.number = context.last_connection
        """Never reused, so that late events of an old connection are recognized."""
        self.address = address
        self.shard = shard
        self.state = State.CONNECTING
        self.is_open = False
        """True in the states that take calls."""
        self.dialect = Dialect()
        self.hello = UNKNOWN_NODE
        """What the node has said about itself in the handshake, with the quorums that it has last offered."""
        self.is_forming = False
        """True if the node had no cluster id then."""
        self.history: History | None = None
        """The log that the node was accepted for."""
        self.greetings: deque[bytes] = deque()
        """The commands of the handshake that await their replies."""
        self.sent: deque[Call | Before | None] = deque()
        """What awaits the replies after those; None is the query for the members.

        A call that has timed out stays here, so that its late reply is not matched to the next one.
        """
        self.received_bytes = 0
        self.began_at = context.now
        self.heard_at = 0.0
        """Start of the current silence: the last receipt of data, or the first send after being idle."""
        self.lost_for = ""
        """Why the connection has ended, while it is PROBING."""
        self._context = context
        self._deadline = context.now + context.options.connect_timeout  # of CONNECTING and PROBING
        self._last: Resumption | None = None
        self._optional: list[bytes] = []  # the commands of the handshake that the node may reject
        self._suspected_at = -inf
        self._has_plain = False  # whether a call that can't be retried was sent since it was last idle
        self._framer = ReplyFramer() if context.is_raw else None
        self._parser = ReplyParser()
        context.actions.append(Connect(self.number, address, shard))

    def enter(self, state: State) -> None:
        """Change the state, as the table of transitions allows."""
        if state not in TRANSITIONS[self.state]:
            raise InvariantError(f"a connection that is {self.state.value} can't become {state.value}")
        self.state = state
        self.is_open = state in TAKES_CALLS

    def probe(self, reason: str) -> None:
        """Find out whether the server, which has hung up without a word, expects TLS."""
        self.enter(State.PROBING)
        self.lost_for = reason
        self._deadline = self._context.now + self._context.options.connect_timeout
        self._context.actions.append(Probe(self.number, self.address))

    def close(self, is_gone: bool) -> None:
        """End the connection. With `is_gone` the frontend has no socket left to close."""
        self.enter(State.CLOSED)
        if not is_gone:
            self._context.actions.append(Close(self.number))

    # ------------------------------------------------------------------ the handshake

    def begin_handshake(self, handshake: Handshake, asks: list[bytes], last: Resumption | None) -> None:
        """Send the handshake. A server may reject the `asks` after CLERK HELLO, as a proxy does some."""
        self.enter(State.GREETING)
        self._last = last
        self._optional = asks if last is None or last.is_needed else [*asks, last.command]
        first = [ASK_WITHOUT_LOGIN] * self._context.options.only_with_password + handshake.logins
        self._greet(first + asks + handshake.state + ([] if last is None else [last.command]))

    def logged_in(self, asks: list[bytes]) -> None:
        """Ask the node again, after a call has changed the user of this idle connection."""
        self.enter(State.GREETING if self.dialect.needs_login else State.CHANGING_USER)
        self.dialect.needs_login = False
        self._optional = asks
        self._greet(asks)

    def accept(self, history: History) -> None:
        """Note that the node belongs to the client's shard, whose log is `history`."""
        self.history = history

    def _greet(self, commands: list[bytes]) -> None:
        self.greetings.extend(commands)
        self.heard_at = self._context.now
        self._context.actions.append(Send(self.number, b"".join(commands)))

    def _read_greeting(self, reply: Any) -> HandshakeReply:
        command = self.greetings.popleft()
        if command == ASK_WITHOUT_LOGIN:
            return read_anonymous_reply(reply)
        if isinstance(reply, ErrorReply):
            rejected = read_rejection(reply.text, is_login(command))
            rejected.is_of_resumption = self._last is not None and command == self._last.command
            if rejected.error is None or command not in self._optional:
                return rejected
            if demands_login(reply):
                self.dialect.needs_login = True
                return LoginDemanded()
            return reject_stranger(self.address, reply) if command == ASK_FOR_TAG else HandshakeReply()
        if command == ASK_FOR_TAG:
            self.hello = read_hello(self.decode(reply))
            if not self.hello.tag:
                return reject_stranger(self.address, reply)
            self.dialect.tag = self.hello.tag
            self.is_forming = self.hello.origin is not None and not self.hello.origin.family
            return Identified(self.hello)
        if command == ASK_FOR_HEARTBEATS:
            text = self.decode(reply)
            self.dialect.heartbeat = text if isinstance(text, bytes) else b""
            return HandshakeReply()
        return Restored(reply)

    # ------------------------------------------------------------------ sending

    def send(self, calls: list[Call], asks_for_members: bool, listens: bool) -> None:
        """Send an attempt of each call. With `listens` the client awaits pushes, and so heartbeats."""
        context = self._context
        if not self.sent:
            self._has_plain = False
            if not (listens and self.dialect.heartbeat):
                self.heard_at = context.now
        parts: list[bytes] = []
        if asks_for_members:
            parts.append(ASK_FOR_TAG)
            self.sent.append(None)
        for call in calls:
            parts.append(self._encode(call))  # noqa: PERF401 (a comprehension is slower for one call)
        context.actions.append(Send(self.number, b"".join(parts)))

    def _encode(self, call: Call) -> bytes:
        command = call.command
        wait = call.wait
        if wait is not None:
            wait.sent(self._context.now, call.deadline, not call.first_sent)
            if wait.is_last and command.brief is not None:
                command = command.brief
            elif not (self.dialect.heartbeat or call.first_sent or wait.has_last):
                call.deadline += command.seconds  # nothing will extend it
        if call.first_sent:
            self._context.retries += 1
            call.header = b""
        else:
            call.first_sent = self._context.now
        call.early = b""
        call.refusal = b""
        call.before = [] if command.led else None
        if command.led:
            self.sent.extend([Before(call)] * command.led)
        self.sent.append(call)
        if call.session is not None:
            return call.session.encode(command, call.sequence, wait is not None and wait.is_last)
        if call.kind is _PLAIN:
            self._has_plain = True
        return command.wrapped(call.header) if call.header else command.encoded()

    def calls(self) -> list[Call]:
        """Return the calls that await replies."""
        return [call for call in self.sent if isinstance(call, Call)]

    def take_calls(self) -> list[Call]:
        """Return the calls that await replies, and await nothing more."""
        calls = self.calls()
        self.sent.clear()
        return calls

    def first_call(self) -> Call | None:
        """Return the oldest call that awaits a reply, which is the one that the server works on."""
        for what in self.sent:
            if what is not None:
                return what if isinstance(what, Call) else what.call
        return None

    # ------------------------------------------------------------------ receiving

    def parse(self, data: bytes) -> list[Reply]:
        """Return the replies that `data` completes, each for `read`. Raises ProtocolError."""
        self.heard_at = self._context.now
        self.received_bytes += len(data)
        framer = self._framer
        return self._parser.feed(data) if framer is None else framer.feed(data)

    def heard(self, now: float) -> None:
        """Note a reply that the frontend has taken itself."""
        self.heard_at = now

    @property
    def is_at_rest(self) -> bool:
        """Tell whether this is an open connection for raw replies, on which the next bytes begin one."""
        framer = self._framer
        return self.state is State.OPEN and not self.sent and framer is not None and framer.is_empty

    @property
    def arriving_bytes(self) -> int:
        """A lower bound on the size of the raw reply that has arrived in part."""
        framer = self._framer
        return framer.arriving_bytes if framer is not None and framer.buffered_bytes else 0

    def read(self, reply: Any, listener: Listener | None) -> Call | Event | None:
        """Return the call that a reply answers, or another event; None if there is nothing to act on."""
        if type(reply) is ErrorReply:
            unwrapped = self.dialect.unwrap(reply)
            return unwrapped if isinstance(unwrapped, Event) else self._read_error(unwrapped)
        if listener is not None and listener.take_push(reply, self.dialect.tag):
            return None
        if self.greetings:
            return self._read_greeting(reply)
        if not self.sent:
            return Unexpected(reply, None)
        what = self.sent.popleft()
        return what if isinstance(what, Call) else self._read_other(what, reply)

    def _read_error(self, error: ErrorReply) -> Event | None:
        dialect = self.dialect
        if self.greetings:
            return self._read_greeting(error)
        if not self.sent:
            return Unexpected(error, None)
        if error.by_node and demands_login(error):
            return LoggedOut([dialect.read_refusal(call, error) for call in self.take_calls()])
        what = self.sent.popleft()
        if error.by_node or dialect.needs_login:
            while isinstance(what, Before) and not what.call.command.lead:
                what = self.sent.popleft()  # a refused SUBSCRIBE gets one error, and no confirmations
        return dialect.read_refusal(what, error) if isinstance(what, Call) else self._read_other(what, error)

    def _read_other(self, what: Before | None, reply: Any) -> Event | None:
        """Read the reply to the query for the members, or one that is not the last of its call."""
        if what is None:
            hello = read_hello(self.decode(reply))
            self.hello = self.hello._replace(quorums=hello.quorums)
            return Members(hello)
        call = what.call
        assert call.before is not None
        call.before.append(reply)
        if not call.command.is_transaction or reply in _QUEUEING:
            return None
        if not isinstance(reply, ErrorReply):
            return Unexpected(reply, call)
        call.early = call.early or reply.text
        return None

    def decode(self, reply: Any) -> Any:
        """Decode a reply that the core itself reads."""
        try:
            return reply if self._framer is None else decode_frame(reply)
        except ProtocolError:
            return None

    # ------------------------------------------------------------------ time

    def silence_limit(self, cursor: Cursor, listens: bool) -> float:
        """Return how long the connection may stay silent. With `listens` its client awaits pushes."""
        options = self._context.options
        if self.greetings:
            return cursor.handshake_timeout()
        if not self.is_open:
            return options.connect_timeout
        if not self.sent:
            if not (listens and self.dialect.heartbeat):
                return inf
            # A listener reads old heartbeats late. If another connection has met silence, a short one
            # confirms it.
            return cursor.patience / (2 if cursor.is_suspect(self.address) else 1)
        call = self.first_call()
        if not self.dialect.heartbeat:
            return options.answer_timeout + (0 if call is None else call.command.seconds)
        seconds = max(options.answer_timeout, cursor.patience) if self._has_plain else cursor.patience
        return seconds + (0 if call is None else call.command.size // LARGE_BYTES_A_SECOND)

    def check_at(self, cursor: Cursor, listens: bool) -> float:
        """Return when the connection may time out."""
        if self.is_open:
            if not (self.sent or listens or self.greetings):
                return inf
        elif self.state is State.PROBING or not self.greetings:
            return self._deadline
        end = self.heard_at + self.silence_limit(cursor, listens)
        if not (self.dialect.heartbeat or self.greetings):
            return end
        if self._suspected_at > self.heard_at:
            return max(self._suspected_at + GRACE_SECONDS, end)
        return end - GRACE_SECONDS

    def confirm_silence(self, limit: float) -> bool:
        """Tell, at the time `check_at`, whether the connection has timed out. If not, its grace begins."""
        if self._suspected_at > self.heard_at or not (self.dialect.heartbeat or self.greetings):
            return True
        self._suspected_at = self._context.now
        return limit <= GRACE_SECONDS

    def postpone(self, seconds: float) -> None:
        """Don't count the last `seconds`, in which the frontend has not read."""
        self.heard_at = self._context.now
        self._deadline += seconds

    def interrupt_at(self) -> float:
        """Return when the attempt that is blocked here must be ended."""
        call = self.first_call()
        if call is None or call.done or call.wait is None:
            return inf
        interval = self._context.options.first_wait(call.command)
        return call.wait.interrupt_at(bool(self.dialect.heartbeat), interval)

    def interrupt(self, wait: Waiting) -> bool:
        """Unblock that attempt. Without heartbeats its node may have vanished, so return False to close."""
        if not self.dialect.heartbeat:
            return False
        wait.interrupted(self._context.now)
        self._context.actions.append(Send(self.number, INTERRUPT))
        return True
