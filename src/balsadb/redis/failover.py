"""What makes a connection of redis-py survive its server.

A redis-py client writes commands to a connection and then reads as many answers. `FailOver` stands between
the two and the socket. It hands the commands to a `ClerkCore`, which numbers writes in a session, chooses a
server, and says what is sent again after a failure; answers are given out when they are final. So all that
redis-py builds upon connections works as it is: pools, pipelines, locks, scripts, response callbacks, both
protocols.

Both kinds of connections share this module. What is `async` here is driven by the event loop in the one, and
in the other runs through at once, since its socket blocks (`connection.py`).

Some commands make a connection their own: SUBSCRIBE and its like, MONITOR, and a MULTI sent by itself. Then
commands and answers go past the core until that ends, and a failure is left to redis-py.
"""

from __future__ import annotations

import os
import random
import socket
from collections import deque
from collections.abc import Callable, Coroutine, Iterator, Sequence
from dataclasses import replace
from functools import cache
from math import inf
from time import monotonic
from typing import TYPE_CHECKING, Any, Final, cast

import redis

from balsadb.client.call import Address, Before, Call, ClerkOptions, Close, Connect, Send
from balsadb.client.core import ClerkCore
from balsadb.client.encoding import CONNECTION_STATE, READS, Command, Kind, command, transaction
from balsadb.client.operations import execute
from balsadb.client.server_selector import read_members
from balsadb.client.servers import describe_failure, is_lasting
from balsadb.errors import AuthenticationError, ClientError, CommandError, NoServer, UsageError
from balsadb.kv.protocol.reply import ErrorReply, Status
from balsadb.redis.errors import translate
from balsadb.redis.settings import read_servers
from balsadb.resp.decode import ReplyParser

Base: Any = object  # for type checkers: it has all that redis-py's connections have

TIMEOUT: Final = 10.0
"""Seconds that a call may take in all where no `socket_timeout` is given."""
COMMANDS_A_SECOND: Final = 1_000
"""A pipeline may take a second more for each group of this many commands."""
CONNECT_TIMEOUT: Final = 1.0
"""Seconds after which a server that does not accept a connection is passed over."""
WAKE_SECONDS: Final = 60.0
"""Nothing waits for longer without looking at the clock."""
ABSENCE: Final = 1.0
"""Seconds without a call after which answers that have come are read before the clock is looked at."""

LISTENING: Final = frozenset(b"SUBSCRIBE PSUBSCRIBE SSUBSCRIBE MONITOR".split())
"""Commands after which a server speaks without being asked, until the connection is closed."""
READS_OF_KEYS: Final = READS.difference(
    b"CLUSTER COMMAND DBSIZE ECHO HSCAN INFO KEYS LASTSAVE PING PUBSUB RANDOMKEY ROLE SCAN SSCAN TIME "
    b"ZSCAN".split()
)
"""Reads that a session can hold."""
READ_WHOLE: Final = frozenset(b"EXISTS MGET SDIFF SINTER SUNION".split())
"""Reads that have keys only."""
WATCHED_MAX: Final = 100
"""This many are read again when the connection was lost between WATCH and EXEC."""
ENDS_OF_MULTI: Final = frozenset(b"EXEC DISCARD RESET".split())
ABOUT_OTHERS: Final = frozenset(b"KILL PAUSE UNBLOCK UNPAUSE".split())
"""Forms of CLIENT that must not be repeated. The others are about the connection, to whatever server."""

KEEPALIVE: Final = {
    getattr(socket, name): value
    for name, value in (("TCP_KEEPIDLE", 3), ("TCP_KEEPINTVL", 1), ("TCP_KEEPCNT", 3))
    if hasattr(socket, name)
}
"""A client that only listens learns within seconds that a server's machine is gone."""

members_of: dict[tuple[Address, ...], list[Address]] = {}
"""The members of a cluster when last heard, the leader first, by the addresses that were given."""


class Answer:
    """What the caller reads for one command, or for one transaction."""

    __slots__ = ("call", "early", "refusal", "rounds")

    def __init__(self, rounds: Iterator[Command] | None = None) -> None:
        self.call: Call
        self.early: list[Any] = []
        """Of a transaction: the answers before that of EXEC, of all attempts."""
        self.refusal: redis.RedisError | None = None
        """What redis-py has made of the last error."""
        self.rounds = rounds
        """Of a command that waits: what to send when an attempt has found nothing."""


class Packed(list[list[bytes]]):
    """Commands on their way from `pack_commands` to `send_packed_command`."""


@cache
def telling(parser: Any) -> Any:
    """Return a parser like this one, whose exceptions keep what the server said in `said`."""

    class Parser(parser):
        @classmethod
        def parse_error(cls, response: str) -> Any:
            error = super().parse_error(response)
            error.said = response
            return error

    return Parser


class FailOver(Base):
    """Base of both connections, before redis-py's own in their order of inheritance."""

    if TYPE_CHECKING:  # how to use the socket; a blocking one is done when these return
        socket_timeout: Any

        @property
        def _is_open(self) -> bool: ...
        async def _dial(self, seconds: float) -> None: ...
        async def _hang_up(self) -> None: ...
        async def _write(self, data: bytes) -> None: ...
        async def _read(self, seconds: float) -> Any: ...
        async def _pause(self, seconds: float) -> None: ...

    def __init__(self, host: str = "", port: int | None = None, **settings: Any) -> None:
        self._servers = read_servers(host, port)
        self._patience = settings.get("socket_timeout") or TIMEOUT
        settings["socket_connect_timeout"] = settings.get("socket_connect_timeout") or CONNECT_TIMEOUT
        if not settings.get("socket_keepalive_options"):
            settings |= {"socket_keepalive": True, "socket_keepalive_options": KEEPALIVE}
        self._options = ClerkOptions(
            connect_timeout=settings["socket_connect_timeout"],
            prefer_leader=False,  # that would take a second socket; `_move` does it between calls
            calls_max=2**62,  # a pipeline is as long as it is
            bytes_max=2**62,
        )
        self._is_busy = False  # redis-py connects, logs in or closes, all by itself
        self._begin()
        first, port = self._servers[0]
        super().__init__(host=first, port=port, **settings)

    def _begin(self) -> None:
        """Have no session and no connection, as at first and after a fork."""
        self.pid = os.getpid()
        members = members_of.get(self._servers, [])
        servers = sorted(self._servers, key=lambda server: server not in members[:1])
        # A cluster that was there before is waited for.
        options = replace(self._options, fail_fast=False if members else None)
        # `secure`: whether a server speaks TLS is no question here, redis-py's handshake tells.
        self._core = ClerkCore(servers, options, random.SystemRandom(), secure=True)
        self._number = 0  # the core's, of the connection that the socket is; 0: none
        self._answers: deque[tuple[Answer, int]] = deque()  # what is to be read yet, each with its place
        self._goes_past = False  # commands and answers pass by the core
        self._ends = False  # the next answer ends that
        self.is_listening = False  # the server speaks without being asked
        self._watched: list[Call] = []  # WATCH, and what was read since: a transaction will rest on it
        self._leader: Address | None = None  # to which it has moved, or tried to
        self._turned_away: Exception | None = None  # why a server did not let us in
        self._left_at = monotonic()  # when the program got the last result

    # ------------------------------------------------------------------ what redis-py calls

    def set_parser(self, parser_class: Any) -> None:
        """Choose the parser of answers."""
        super().set_parser(telling(parser_class))

    def _split(self, words: Sequence[Any]) -> list[bytes]:
        """Return the words of a command as they are sent."""
        encode = self.encoder.encode
        name, *others = words
        return [*bytes(encode(name)).split(), *[bytes(encode(word)) for word in others]]

    def _decode(self, reply: Any) -> Any:
        """Return an answer with texts in the place of bytes, if the client wants that."""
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

    async def _passes_by(self, words: Sequence[Any]) -> bool:
        """Tell whether a command goes straight to the socket, and its answer comes from there."""
        name = self._split(words[:1])[0].upper()
        if name in LISTENING or name == b"MULTI":
            if not self._is_busy:
                await self._ensure()
            self._goes_past = True
            self.is_listening = name in LISTENING
        self._ends = self._goes_past and name in ENDS_OF_MULTI
        return self._is_past

    @property
    def _is_past(self) -> bool:
        """Tell whether redis-py has the socket for itself."""
        return self._is_busy or self._goes_past

    def _note_end(self) -> None:
        """Note that an answer was read straight from the socket."""
        if self._ends:
            self._goes_past = self._ends = False

    @property
    def is_awaited(self) -> bool:
        """Tell whether an answer is to be read yet."""
        return bool(self._answers)

    async def _submit(self, commands: list[list[bytes]]) -> None:
        """Take commands, and return when all are sent."""
        if self.pid != os.getpid():
            await self._cut()
            self._begin()
        try:
            prepared = self._prepare(commands)
        except UsageError as error:
            raise redis.DataError(str(error)) from None
        if not self._answers and not self._watched:
            await self._move()
        deadline = monotonic() + self._patience + len(commands) / COMMANDS_A_SECOND
        for answer, one in prepared:
            answer.call = self._core.submit(one, deadline + one.seconds, answer, len(prepared) > 1)
            self._answers.extend((answer, place) for place in range(one.led + 1))
        await self._until(lambda: self._core.call_queue.is_empty)

    def _prepare(self, commands: list[list[bytes]]) -> list[tuple[Answer, Command]]:
        if len(commands) > 1 and commands[0] == [b"MULTI"] and commands[-1] == [b"EXEC"]:
            return [(Answer(), transaction([command(Kind.ONCE, *words) for words in commands[1:-1]]))]
        prepared = [self._prepare_one(words) for words in commands]
        is_followed = False
        for words, (_, one) in zip(reversed(commands), reversed(prepared), strict=True):
            if is_followed and words[0].upper() in READS_OF_KEYS:
                one.kind = Kind.ONCE  # asked again it would see what the writes behind it have done
            is_followed = is_followed or one.kind is Kind.ONCE
        return prepared

    def _prepare_one(self, words: list[bytes]) -> tuple[Answer, Command]:
        if words[0].upper() in CONNECTION_STATE:
            repeatable = len(words) < 2 or words[1].upper() not in ABOUT_OTHERS
            return Answer(), command(Kind.READ if repeatable else Kind.PLAIN, *words)
        operation = execute(*words)
        if operation.wait is None:
            return Answer(), operation.command
        rounds = operation.wait.rounds(self._options, monotonic)
        return Answer(rounds), next(rounds)

    async def _next_answer(self) -> Any:
        """Return the next answer in the order of the commands, or raise it."""
        if not self._answers:
            raise redis.ConnectionError("no answer is to come: the connection was closed after the command")
        answer, place = self._answers[0]
        await self._catch_up(answer)
        await self._until(lambda: answer.call.done)
        if answer.rounds is not None:
            await self._wait_on(answer)
        if not self._answers:
            raise redis.ConnectionError("the connection was closed while a call was under way")
        self._answers.popleft()
        call = answer.call
        led = call.command.led
        is_refused = isinstance(call.error, CommandError) and answer.refusal is not None
        if call.error is not None and not is_refused:
            watched = led > 0 and bool(self._watched)
            await self._cut()
            self._forget("a call has failed")
            raise self._failure(call.error, watched)
        if place < led:
            reply = answer.early[place - led]
        else:
            reply = call.reply if call.error is None else answer.refusal
            self._note_watch(call)
        if isinstance(reply, redis.RedisError):
            raise reply
        return reply

    async def _catch_up(self, answer: Answer) -> None:
        """Take the answers that have come while the program did something else.

        That time is not the server's. Celery leaves an answer with a task unread for as long as another task
        runs; by then the session may be over in which it could be asked for again.
        """
        absence = monotonic() - self._left_at
        if absence < ABSENCE:
            return
        for call in {other.call for other, _ in self._answers}:
            call.deadline += absence
        while not answer.call.done and self._core.awaits(self._number) and await self._receive(0.001):
            pass

    async def _wait_on(self, answer: Answer) -> None:
        """Send a command that waits anew, until it has found something or its time is over."""
        for again in answer.rounds or ():
            if not (answer.call.reply is answer.call.error is None and self._answers):
                return
            deadline = monotonic() + self._patience + again.seconds
            answer.call = self._core.submit(again, deadline, answer)
            await self._until(lambda: answer.call.done)

    def _note_watch(self, call: Call) -> None:
        """Keep in mind what is watched, and what was read since."""
        start = call.command.body[:16].upper()
        if b"\r\nEXEC\r\n" in start or b"\r\nUNWATCH\r\n" in start:
            self._watched = []
        elif b"\r\nWATCH\r\n" in start or (self._watched and call.kind is Kind.READ):
            self._watched = [*self._watched, call][: WATCHED_MAX + 1]

    async def _ensure(self) -> None:
        """Have a connection to a server."""
        if self._is_open and self._number:
            return
        call = self._core.submit(command(Kind.READ, b"PING"), monotonic() + self._patience)
        try:
            await self._until(lambda: call.done or self._number > 0)
        finally:
            self._core.abandon(call)  # it was not sent yet
        if call.error is not None:
            raise self._failure(call.error)

    def _failure(self, error: ClientError, watched: bool = False) -> Exception:
        if isinstance(error, NoServer | AuthenticationError) and self._turned_away is not None:
            return self._turned_away
        return translate(error, watched)

    def _forget(self, reason: str) -> None:
        """Note that the socket was closed, so that pending answers will not be read."""
        for answer, _ in self._answers:
            self._core.abandon(answer.call)
        self._answers.clear()
        self._goes_past = self.is_listening = False
        self._watched = []
        number, self._number = self._number, 0
        self._core.left(number, reason, monotonic())

    # ------------------------------------------------------------------ what the core wants

    async def _until(self, is_so: Callable[[], bool]) -> None:
        """Carry out what the core wants, and tell it what comes of it."""
        core = self._core
        try:
            while not is_so():
                now = monotonic()
                core.tick(now)
                actions = core.actions(now)
                for action in actions:
                    match action:
                        case Connect(number, address):
                            await self._connect_to(number, address)
                        case Send(number, data) if number == self._number:
                            await self._send(data)
                        case Close(number) if number == self._number:
                            self._number = 0
                            await self._cut()
                if not actions and not is_so():  # a call may have ended by the clock
                    seconds = max(0.001, min((core.wake_at() or inf) - monotonic(), WAKE_SECONDS))
                    await (self._receive(seconds) if core.awaits(self._number) else self._pause(seconds))
        except BaseException:
            # An unknown part of a command was sent, or of an answer read.
            await self._cut()
            self._forget("a call was interrupted")
            raise
        core.finished()
        self._left_at = monotonic()

    async def _connect_to(self, number: int, address: Address) -> None:
        core = self._core
        await self._leave("another server was chosen")
        self.host, self.port = address
        try:
            # A server that hangs accepts connections, too, and never answers.
            await self._busily(self._dial(min(self._patience, self._options.answer_timeout)))
            if self._watched and not await self._watch_again():
                await self._let_watch_fail()
        except (redis.RedisError, OSError) as error:
            await self._cut()
            if said := getattr(error, "said", ""):
                self._turned_away = error
                core.turned_away(number, said.encode(), monotonic())
            else:
                cause = error.__context__ if isinstance(error.__context__, OSError) else OSError(str(error))
                core.connect_failed(number, describe_failure(cause), monotonic(), is_lasting(cause))
        else:
            self._number, self._turned_away = number, None
            core.connected(number, monotonic())

    async def _watch_again(self) -> bool:
        """Watch the same keys again, and tell whether the program would read the same from them.

        Then its transaction may go on. A key of which it has read nothing may have changed meanwhile.
        """
        calls = self._watched
        if len(calls) > WATCHED_MAX or any(call.error for call in calls):
            return False
        unread: set[bytes] = set()
        for call in [*calls, *(answer.call for answer, _ in self._answers)]:  # those under way are sent again
            sent = ReplyParser().feed(call.command.encoded())[-1]  # a command looks like a reply
            name, *words = cast(list[bytes], sent)
            if name.upper() == b"WATCH" and call.done:
                unread.update(words)
            elif name.upper() in READS_OF_KEYS:
                unread.difference_update(words if name.upper() in READ_WHOLE else words[:1])
        if unread:
            return False
        await self._write(b"".join(call.command.encoded() for call in calls))
        replies = [await self._read(self._options.answer_timeout) for _ in calls]
        return replies == [call.reply for call in calls]

    async def _let_watch_fail(self) -> None:
        """Have the next EXEC do nothing.

        A server does so when the database was changed after a WATCH. If the EXEC has run before, in its
        session, the answer is that of the first time nevertheless.
        """
        words = ("WATCH", "k"), ("SELECT", 0 if self.db else 1), ("SELECT", self.db or 0)
        await self._write(b"".join(command(Kind.READ, *one).encoded() for one in words))
        for _ in words:
            reply = await self._read(self._options.answer_timeout)
            if isinstance(reply, redis.RedisError):
                raise reply

    async def _move(self) -> None:
        """Go to the leader if it is another server than ours, which has to ask it for everything."""
        leader = next(iter(members_of.get(self._servers, [])), None)
        if leader != self._leader and leader in self._servers:
            self._leader = leader
            if self._number and leader != (self.host, self.port):
                await self._leave("the leader is another one")
                self._core.server_selector.candidate = leader

    async def _leave(self, reason: str) -> None:
        if self._number:
            self._core.left(self._number, reason, monotonic())
            self._number = 0
        await self._cut()

    async def _cut(self) -> None:
        if self._is_open:
            await self._busily(self._hang_up())

    async def _busily(self, work: Coroutine[Any, Any, None]) -> None:
        self._is_busy = True
        try:
            await work
        finally:
            self._is_busy = False

    async def _send(self, data: bytes) -> None:
        try:
            await self._write(data)
        except OSError as error:
            await self._lose(describe_failure(error))

    async def _receive(self, seconds: float) -> bool:
        """Take the next answer, if it comes within `seconds`, and tell whether it did."""
        try:
            reply = await self._read(seconds)
        except (TimeoutError, redis.TimeoutError):
            return False  # the core knows what that means
        except OSError as error:
            await self._lose(describe_failure(error))
            return False
        except redis.RedisError as error:
            if not hasattr(error, "said"):
                await self._lose(str(error))
                return False
            reply = error
        core = self._core
        expected = core.expects(self._number)
        if expected is None:
            members_of[self._servers] = read_members(reply) or members_of.get(self._servers, [])
        elif isinstance(expected, Before):
            expected.call.owner.early.append(reply)
            reply = Status(reply) if isinstance(reply, bytes) else reply
        if isinstance(reply, redis.RedisError):
            if isinstance(expected, Call) and isinstance(expected.owner, Answer):
                expected.owner.refusal = reply
            reply = ErrorReply(getattr(reply, "said", str(reply)).encode())
        core.answered(self._number, reply, monotonic())
        return True

    async def _lose(self, reason: str) -> None:
        number, self._number = self._number, 0
        await self._cut()
        self._core.lost(number, reason, monotonic())
