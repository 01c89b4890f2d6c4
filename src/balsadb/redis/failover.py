"""Failover and exactly-once writes for redis-py connections.

A redis-py client writes commands to a connection and then reads as many replies. `FailOver` sits between the
client and the socket. It hands the commands to a `ClerkCore`, which numbers writes in a session, picks a
server, and decides what to retry; replies are returned once they are final. So everything that redis-py
builds on connections works unchanged: pools, pipelines, locks, scripts, response callbacks, RESP2 and RESP3.
"""

from __future__ import annotations

import contextlib
import os
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from math import inf
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

import redis

from balsadb.client.call import Before, Call
from balsadb.client.connection_state import ConnectionState
from balsadb.client.encoding import CONNECTION_STATE, Command, Kind, command, encode, transaction
from balsadb.client.operations import Wait, execute
from balsadb.client.rounds import Rounds
from balsadb.errors import AuthenticationError, ClientError, CommandError, NoServer, UsageError
from balsadb.kv.protocol.reply import ErrorReply, Status
from balsadb.redis import direct, watch
from balsadb.redis.direct import Direct
from balsadb.redis.errors import NotApplied, translate
from balsadb.redis.sockets import Driver

TIMEOUT: Final = 10.0
"""Default limit for a whole call in seconds, if no `socket_timeout` is given."""
COMMANDS_A_SECOND: Final = 1_000
"""A pipeline's timeout grows by one second per this many commands."""
ABSENCE: Final = 1.0
"""If the application has not used a connection for this many seconds, buffered replies are read first.

This keeps pending calls from timing out although their replies are already in the socket buffer.
"""

ABOUT_OTHERS: Final = frozenset(b"KILL PAUSE UNBLOCK UNPAUSE".split())
"""CLIENT subcommands that affect other connections, and so must not be retried."""
RESTORED: Final = frozenset(b"AUTH CLIENT HELLO READONLY READWRITE RESET SELECT".split())
"""The commands whose effect on the connection is restored on another server."""


class Answer:
    """The pending reply to one command, or the replies to one transaction."""

    __slots__ = ("call", "change", "command", "early", "refusal", "rounds", "wait")

    def __init__(self, one: Command, wait: Wait | None = None, change: list[bytes] | None = None) -> None:
        self.command = one
        self.wait = wait
        """Set for a blocking command that runs in rounds."""
        self.change = change
        """The command that changes the connection's state if this one succeeds."""
        self.call: Call
        self.rounds: Rounds | None = None
        """Set until the last round has ended."""
        self.early: list[Any] = []
        """For a transaction, the replies to MULTI and the queued commands, from all attempts."""
        self.refusal: redis.RedisError | None = None
        """The last error reply, as the exception that redis-py's parser created for it."""

    @property
    def is_final(self) -> bool:
        """Tell whether the program can have the reply."""
        return self.call.done and self.rounds is None and self.change is None


class Packed(list[list[bytes]]):
    """The argument lists that `pack_commands` returns, still unencoded, for `send_packed_command`."""


class FailOver(Driver):
    """Mixin that adds failover to a redis-py connection class, which it must precede in the MRO."""

    if TYPE_CHECKING:
        _connect_callbacks: list[Any]

        def _shut_down(self) -> None: ...

    def __init__(self, host: str = "", port: int | None = None, **settings: Any) -> None:
        self._patience = settings.get("socket_timeout") or TIMEOUT
        self._state: ConnectionState | None = None  # None until the program changes the connection's state
        super().__init__(host, port, **settings)

    def _begin(self) -> None:
        super()._begin()
        # The replies that redis-py has yet to read, each with its command's index within its transaction.
        self._answers: deque[tuple[Answer, int]] = deque()
        self._alone: Answer | None = None  # a command that later ones wait for
        self._direct: Direct | None = None
        self._watched: list[Call] = []  # the WATCH commands and the reads after them
        self._is_running = False
        self._left_at = monotonic()  # when control last returned to the application

    @property
    def is_awaited(self) -> bool:
        """Tell whether a reply is still to be read."""
        return bool(self._answers)

    @property
    def is_listening(self) -> bool:
        """Tell whether the connection subscribes or monitors."""
        return self._direct is not None

    def take_gap(self) -> bool:
        """Tell, once for each move, that a subscriber is back and may have missed messages."""
        if self._direct is None or not self._direct.has_gap:
            return False
        self._direct.has_gap = False
        return True

    def deregister_connect_callback(self, callback: Any) -> None:
        """Also forget the push handler, since a `PubSub` calls this when it gives the connection back."""
        self._parser.program_handler = None
        super().deregister_connect_callback(callback)

    # ------------------------------------------------------------------ sending

    def _split(self, words: Sequence[Any]) -> list[bytes]:
        """Encode a command's arguments, splitting a name such as "CONFIG GET" in two."""
        encode = self.encoder.encode
        name, *others = words
        return [*bytes(encode(name)).split(), *[bytes(encode(word)) for word in others]]

    def _is_handshake(self, words: Sequence[Any]) -> bool:
        """Tell whether redis-py sends a command to set up a new socket, which then bypasses everything."""
        return self._is_busy and self._split(words[:1])[0].upper() not in direct.BEGINS

    async def _submit(self, commands: list[list[bytes]]) -> None:
        """Send commands, and return when all have been sent."""
        if self.pid != os.getpid():
            await self._cut()
            self._begin()
        is_whole = len(commands) > 1 and commands[0] == [b"MULTI"] and commands[-1] == [b"EXEC"]
        if self._direct is not None or (not is_whole and self._goes_direct(commands)):
            await self._send_direct(commands)
            return
        try:
            answers = [_transaction(commands[1:-1])] if is_whole else _pipeline(commands)
        except UsageError as error:
            raise redis.DataError(str(error)) from None
        core, patience = self._core, self._patience + len(commands) / COMMANDS_A_SECOND
        self._catch_up()
        core.pinned = bool(self._answers or self._watched)
        for answer in answers:
            if self._alone is not None or (answer.change is not None and core.call_queue.count):
                follows = bool(self._answers)  # otherwise only a call of the core's own is in flight
                await self._until(lambda: self._alone is None and not core.call_queue.count)
                if follows and (not self._answers or self._has_failed(self._answers[-1][0])):
                    return  # reading the replies raises the error
            self._start(answer, patience)
        await self._until(lambda: core.call_queue.is_empty and not self._unsent)

    def _goes_direct(self, commands: list[list[bytes]]) -> bool:
        return self._is_busy or any(words[0].upper() in direct.BEGINS for words in commands)

    def _start(self, answer: Answer, patience: float) -> None:
        """Submit a command. Later ones wait for one that blocks or changes the state, as on a server."""
        one, now = answer.command, monotonic()
        if answer.wait is not None:
            answer.rounds = Rounds(answer.wait, self._options, now)
            one = answer.rounds.command or one
        if one.seconds or answer.rounds is not None or answer.change is not None:
            self._alone = answer
        answer.call = self._core.submit(one, now + patience + one.seconds, answer, ordered=True)
        first = 0 if one.is_transaction else one.led
        self._answers.extend((answer, place) for place in range(first, one.led + 1))

    async def _send_direct(self, commands: list[list[bytes]]) -> None:
        is_first = self._direct is None
        link = self._direct or self._go_direct()
        for words in commands:
            link.send(words)
        if is_first and not self._is_busy:
            await self._until(lambda: link.is_attached or link is not self._direct)

    def _go_direct(self) -> Direct:
        core, now = self._core, monotonic()
        self._direct, core.was_shut_out = Direct(now + self._patience), False
        core.end_session(now)  # it could not be renewed
        core.submit(
            command(Kind.READ, b"PING"), now + self._patience
        )  # the core asks for the members with it
        return self._direct

    def _write_direct(self, data: bytes) -> None:
        try:
            self._write_all(data, self._core.handshake_timeout)
        except (OSError, redis.ConnectionError):
            with contextlib.suppress(OSError, redis.ConnectionError):
                self._shut_down()  # the reader then moves to another server

    async def _ensure(self) -> None:
        """Connect to a server, unless already connected. A subscriber reconnects while it reads."""
        if self.is_listening or (self._is_open and self._number):
            return
        core = self._core
        call = core.submit(command(Kind.READ, b"PING"), monotonic() + self._patience)
        try:
            await self._until(lambda: call.done or core.server is not None)
        finally:
            core.abandon(call)  # the PING only served to make `ClerkCore` connect
        if call.error is not None:
            self._forget("no server was reached")
            raise self._failure(call.error)
        if (link := self._direct) is not None:  # redis-py's `PubSub` has subscribed again
            await self._until(lambda: link.is_attached or link is not self._direct)

    # ------------------------------------------------------------------ reading

    def _has_reply(self) -> bool:
        """Tell whether `_next_reply` would return or raise at once."""
        if self._answers:
            return self._answers[0][0].is_final
        return self._direct is None or bool(self._direct.inbox)

    async def _await_reply(self, seconds: float | None, subscriber: bool = False) -> bool:
        """Wait for a reply or message, and tell whether there is one. A `subscriber` may wait unasked."""
        if subscriber and not self._answers and self._direct is None:
            self._go_direct()
        self._catch_up()
        await self._until(self._has_reply, inf if seconds is None else seconds)
        return self._has_reply()

    def _catch_up(self) -> None:
        """Extend the deadlines by the time that the application has been busy.

        For example, a Celery worker sends the pop for its next task, and reads the reply only after it has
        run the current task. Retrying that pop could fail, because the session may have expired by then.
        """
        absence = monotonic() - self._left_at
        if absence < ABSENCE or self._is_running:
            return
        self._left_at += absence
        for call in {answer.call for answer, _ in self._answers}:
            call.deadline += absence
        if self._direct is not None:
            self._direct.deadline += absence

    async def _next_reply(self) -> Any:
        """Return the reply or message that `_await_reply` has waited for, or raise it if it is an error."""
        if self._answers:
            reply = await self._next_answer()
        elif self._direct is not None:
            reply = self._next_direct(self._direct)
        else:
            raise redis.ConnectionError("no reply is to come: the connection was closed")
        if isinstance(reply, redis.RedisError):
            raise reply
        return reply

    async def _next_answer(self) -> Any:
        answer, place = self._answers.popleft()
        call = answer.call
        led = call.command.led
        if call.error is not None and self._has_failed(answer):
            watched = call.command.is_transaction and bool(self._watched)
            await self._leave("a call has failed")
            self._forget("a call has failed")
            raise self._failure(call.error, watched)
        if place < led:
            return answer.early[place - led]
        self._watched = watch.follow(self._watched, call)
        return call.reply if call.error is None else answer.refusal

    def _has_failed(self, answer: Answer) -> bool:
        """Tell whether a call has ended without a reply."""
        error = answer.call.error
        return error is not None and not (isinstance(error, CommandError) and answer.refusal is not None)

    def _next_direct(self, link: Direct) -> Any:
        reply = link.inbox.popleft()
        if link.has_ended and not (link.inbox or link.waits):
            self._direct, self._watched = None, []
            self._takes_pushes = self._core.listening = False
            for words in link.changes:
                self._change(words)
        return reply

    def _decode(self, reply: Any) -> Any:
        """Decode the `bytes` in a reply to `str`, if `decode_responses` is set."""
        if not self.encoder.decode_responses:
            return reply
        match reply:
            case bytes():
                return self.encoder.decode(reply)
            case list():
                return [self._decode(item) for item in reply]
            case dict():
                return {self._decode(name): self._decode(value) for name, value in reply.items()}
            case set():
                return {self._decode(item) for item in reply}
        return reply

    def _push_handler(self, reply: Any) -> Any:
        """Return the program's function for a message, if it has set one."""
        return self._parser.program_handler if self._direct is not None and isinstance(reply, list) else None

    def _failure(self, error: ClientError, watched: bool = False) -> Exception:
        if isinstance(error, NoServer | AuthenticationError) and self._turned_away is not None:
            return self._turned_away
        return translate(error, watched)

    def _forget(self, reason: str) -> None:
        """Note that the socket was closed, so that pending replies will not be read."""
        for answer, _ in self._answers:
            self._core.abandon(answer.call)
        self._answers.clear()
        self._alone, self._direct, self._watched = None, None, []
        self._takes_pushes = self._core.listening = False
        number, self._number, self._unsent = self._number, 0, memoryview(b"")
        self._core.left(number, reason, monotonic())

    def _closed_by_program(self, was_open: bool) -> None:
        """Forget everything. The state stays if redis-py only cleans up after a call that has failed."""
        self._forget("the connection was closed by this program")
        if was_open:
            self._state = None

    # ------------------------------------------------------------------ driving the core

    async def _until(self, is_so: Callable[[], bool], seconds: float = inf) -> None:
        """Do the I/O until `is_so()` is true, or for about `seconds`."""
        while self._is_running and not is_so():  # another task is sending its first SUBSCRIBE
            await self._pause(0.001)
        if is_so():
            return
        self._is_running = True
        try:
            await self._run(is_so, seconds)
        except BaseException as error:
            # A subscriber's read may be cancelled, and resumed later. Any other reply would go to the wrong
            # call.
            if self._direct is None or isinstance(error, Exception):
                await self._leave("a call was interrupted")
                self._forget("a call was interrupted")
            raise
        finally:
            self._is_running, self._left_at = False, monotonic()

    def _proceed(self, now: float) -> float:
        """Go on with what waits for a reply or a server, and return when to call this again at the latest."""
        if self._alone is not None and self._alone.call.done:
            self._continue(self._alone, now)
        link, core = self._direct, self._core
        if link is None:
            return inf
        if link.is_broken:
            raise redis.ConnectionError("the connection was lost during a transaction or a command")
        if not link.is_attached:
            if core.server is not None and not (core.call_queue.count or core.awaits(self._number)):
                link.attach(self._write_direct)
                self._takes_pushes, core.listening = True, False
            elif core.was_shut_out or now >= link.deadline:
                raise self._turned_away or NotApplied(core.server_selector.describe())
            else:
                core.listening = not core.call_queue.count
                return link.deadline
        if link.waits and not core.listening:
            core.heard(self._number, now)  # the server owes heartbeats only from now on
        core.listening, core.pinned = link.waits, True
        return inf if link.waits else now + ABSENCE  # another thread may subscribe meanwhile

    def _continue(self, answer: Answer, now: float) -> None:
        """Start the next round of a blocking command, or follow a change of the connection's state."""
        call, rounds, change = answer.call, answer.rounds, answer.change
        self._alone = answer.rounds = answer.change = None
        if change is not None and call.error is None and call.reply is not None:
            self._change(change)
            if call.command.is_transaction:
                # A transaction in a session leaves the database of its connection as it was.
                self._core.submit(command(Kind.READ, *change), now + self._patience, ordered=True)
        if rounds is None or self._has_failed(answer):
            return
        if call.error is None:
            rounds.answered(call.reply, now)
        else:
            rounds.refused(now)
        if (again := rounds.command) is not None:
            self._alone, answer.rounds = answer, rounds
            answer.call = self._core.submit(again, now + self._patience + again.seconds, answer, ordered=True)

    def _change(self, words: list[bytes]) -> None:
        if self._state is None:
            self._state = ConnectionState()
            self._state.database = int(self.db or 0)
        self._state.apply(words)
        # Tracking is not restored: invalidations would be lost, and a REDIRECT names a client of one node.
        self._state.tracking = []

    def _take(self, reply: Any) -> None:
        core, number, now = self._core, self._number, monotonic()
        said = getattr(reply, "said", str(reply)).encode() if isinstance(reply, redis.RedisError) else None
        if said is not None and core.is_heartbeat(number, said):
            core.answered(number, ErrorReply(said), now)
            return
        if self._direct is not None and self._direct.is_attached:
            core.heard(number, now)
            self._direct.take(reply)
            return
        expected = core.expects(number)
        if isinstance(expected, Before) and expected.call.owner is not None:
            expected.call.owner.early.append(reply)
            reply = Status(reply) if isinstance(reply, bytes) else reply
        if said is not None and isinstance(expected, Call) and expected.owner is not None:
            expected.owner.refusal = reply
        core.answered(number, reply if said is None else ErrorReply(said), now)
        if self._alone is not None and self._alone.call.done:
            self._continue(self._alone, now)

    def _disconnected(self) -> None:
        self._takes_pushes = False
        if self._direct is not None:
            self._direct.detach(monotonic() + self._patience)

    @contextlib.contextmanager
    def _dialing(self, seconds: float) -> Iterator[None]:
        """Set up redis-py to open a socket. A subscriber that moves must not be resubscribed twice."""
        timeout, callbacks, moves = self.socket_timeout, self._connect_callbacks, self._direct is not None
        self.socket_timeout = seconds
        if moves:
            self._connect_callbacks = []
        try:
            yield
        finally:
            self.socket_timeout = timeout
            if moves:
                self._connect_callbacks = callbacks

    async def _restore(self) -> None:
        """Give a new socket the state of the old one, beyond the settings that redis-py has applied."""
        database, state = int(self.db or 0), self._state
        if state is not None:
            await self._require(state.handshake() + [encode("SELECT", 0)] * (database and not state.database))
            database = state.database
        watched = self._watched
        if watched and not (
            watch.can_compare(watched, [answer.call for answer, _ in self._answers])
            and await self._ask([call.command.encoded() for call in watched]) == [c.reply for c in watched]
        ):
            # Make the next EXEC abort, which it does if a SELECT has left the database of a WATCH. A retry of
            # an EXEC that has run still gets the reply from its session.
            other = 0 if database else 1
            await self._require([encode("WATCH", "k"), encode("SELECT", other), encode("SELECT", database)])

    async def _require(self, commands: list[bytes]) -> None:
        for reply in await self._ask(commands):
            if isinstance(reply, redis.RedisError):
                raise reply


def _transaction(commands: list[list[bytes]]) -> Answer:
    selects = [words for words in commands if words[0].upper() == b"SELECT" and words[-1].isdigit()]
    whole = transaction([command(Kind.ONCE, *words) for words in commands])
    return Answer(whole, change=selects[-1] if selects else None)


def _pipeline(commands: list[list[bytes]]) -> list[Answer]:
    answers = [_single(words) for words in commands]
    is_followed = False
    for words, answer in zip(reversed(commands), reversed(answers), strict=True):
        if is_followed and words[0].upper() in watch.READS_OF_KEYS and answer.wait is None:
            # Run this read in the session, so that a retry gets the original reply. Run again, the read could
            # see the pipeline's later writes.
            answer.command.kind = Kind.ONCE
        is_followed = is_followed or answer.command.kind is Kind.ONCE
    return answers


def _single(words: list[bytes]) -> Answer:
    name = words[0].upper()
    if name not in CONNECTION_STATE:
        operation = execute(*words)
        return Answer(operation.command, operation.wait)
    if name == b"CLIENT" and len(words) > 1 and words[1].upper() in ABOUT_OTHERS:
        return Answer(command(Kind.PLAIN, *words))
    return Answer(command(Kind.READ, *words), change=words if name in RESTORED else None)
