"""Failover and exactly-once writes for redis-py connections.

A redis-py client writes commands to a connection and then reads as many replies. `FailOver` sits between the
client and the socket. It hands the commands to a `ClerkCore`, which numbers writes in a session, picks a
server, and decides what to retry; replies are returned once they are final. So everything that redis-py
builds on connections works unchanged: pools, pipelines, locks, scripts, response callbacks, RESP2 and RESP3.

Synchronous and asyncio connections share this module. With asyncio the event loop drives the `async` methods;
with a blocking socket they run to completion without suspending (`connection.py`).

Some commands take over the connection: the SUBSCRIBE family, MONITOR, and a MULTI sent on its own. Commands
and replies then bypass the core until that mode ends, and failures are left to redis-py.
"""

from __future__ import annotations

import os
import random
import socket
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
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
from balsadb.client.rounds import Rounds
from balsadb.client.servers import describe_failure, is_lasting
from balsadb.client.topology import Topology
from balsadb.errors import AuthenticationError, ClientError, CommandError, NoServer, UsageError
from balsadb.kv.protocol.reply import ErrorReply, Status
from balsadb.redis.errors import translate
from balsadb.redis.settings import read_servers
from balsadb.resp.decode import ReplyParser

Base: Any = object  # typed as Any, because `FailOver` uses attributes of redis-py's connection classes

TIMEOUT: Final = 10.0
"""Default limit for a whole call in seconds, if no `socket_timeout` is given."""
COMMANDS_A_SECOND: Final = 1_000
"""A pipeline's timeout grows by one second per this many commands."""
CONNECT_TIMEOUT: Final = 1.0
"""Seconds to wait for a connection before trying the next server."""
WAKE_SECONDS: Final = 60.0
"""Longest single sleep or socket read, in seconds, before the calls' deadlines are checked again."""
ABSENCE: Final = 1.0
"""If the application has not used a connection for this many seconds, buffered replies are read first.

This keeps pending calls from timing out although their replies are already in the socket buffer.
"""

LISTENING: Final = frozenset(b"SUBSCRIBE PSUBSCRIBE SSUBSCRIBE MONITOR".split())
"""Commands after which the server pushes messages until the connection is closed."""
READS_OF_KEYS: Final = READS.difference(
    b"CLUSTER COMMAND DBSIZE ECHO HSCAN INFO KEYS LASTSAVE PING PUBSUB RANDOMKEY ROLE SCAN SSCAN TIME "
    b"ZSCAN".split()
)
"""Read commands that take keys, and so can be wrapped in a session like writes."""
READ_WHOLE: Final = frozenset(b"EXISTS MGET SDIFF SINTER SUNION".split())
"""Reads whose arguments are all keys."""
WATCHED_MAX: Final = 100
"""Maximum number of commands replayed to revalidate a WATCH after a reconnect."""
ENDS_OF_MULTI: Final = frozenset(b"EXEC DISCARD RESET".split())
ABOUT_OTHERS: Final = frozenset(b"KILL PAUSE UNBLOCK UNPAUSE".split())
"""CLIENT subcommands that affect other connections, and so must not be retried."""

KEEPALIVE: Final = {
    getattr(socket, name): value
    for name, value in (("TCP_KEEPIDLE", 3), ("TCP_KEEPINTVL", 1), ("TCP_KEEPCNT", 3))
    if hasattr(socket, name)
}
"""TCP keepalive settings, so that a subscriber notices a dead machine within seconds."""

topologies: dict[tuple[Address, ...], Topology] = {}
"""What this process knows of each cluster, keyed by the configured addresses."""


class Answer:
    """The pending reply to one command, or the replies to one transaction."""

    __slots__ = ("call", "early", "refusal", "rounds")

    def __init__(self, rounds: Rounds | None = None) -> None:
        self.call: Call
        self.early: list[Any] = []
        """For a transaction, the replies to MULTI and the queued commands, from all attempts."""
        self.refusal: redis.RedisError | None = None
        """The last error reply, as the exception that redis-py's parser created for it."""
        self.rounds = rounds
        """Copies of a blocking command with shorter timeouts, sent one by one until one returns data."""


class Packed(list[list[bytes]]):
    """The argument lists that `pack_commands` returns, still unencoded, for `send_packed_command`."""


@cache
def with_raw_errors(parser: Any) -> Any:
    """Subclass a redis-py parser so that its exceptions keep the raw error reply in `said`."""

    class Parser(parser):
        @classmethod
        def parse_error(cls, response: str) -> Any:
            error = super().parse_error(response)
            error.said = response
            return error

    return Parser


class FailOver(Base):
    """Mixin that adds failover to a redis-py connection class, which it must precede in the MRO."""

    if TYPE_CHECKING:  # socket I/O, which the synchronous and asyncio subclasses implement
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
            calls_max=2**62,  # pipelines may be of any length
            bytes_max=2**62,
        )
        self._is_busy = False  # True while redis-py itself connects, logs in or disconnects
        self._begin()
        first, port = self._servers[0]
        super().__init__(host=first, port=port, **settings)

    def _begin(self) -> None:
        """Reset this object to have no session and no socket. Called on creation and after a fork."""
        self.pid = os.getpid()
        topology = topologies.setdefault(self._servers, Topology())
        # If this cluster was reachable before, retry until the deadline even when no server is reachable.
        options = replace(self._options, fail_fast=False if topology.members else None)
        # `secure=True` keeps `ClerkCore` from probing whether a server needs TLS: redis-py handles TLS.
        self._core = ClerkCore(
            self._servers, options, random.SystemRandom(), secure=True, topology=topology, single=True
        )
        self._number = 0  # `ClerkCore`'s id for the current socket; 0 if there is no socket
        # The replies that redis-py has yet to read, each with its command's index within its transaction.
        self._answers: deque[tuple[Answer, int]] = deque()
        self._goes_past = False  # True in bypass mode, in which redis-py uses the socket directly
        self._ends = False  # True if redis-py's direct use of the socket ends with the next reply
        self.is_listening = False  # True after SUBSCRIBE or MONITOR
        # The WATCH commands and the reads after them, replayed after a reconnect.
        self._watched: list[Call] = []
        self._turned_away: Exception | None = None  # why a server rejected the login
        self._left_at = monotonic()  # when control last returned to the application

    # ------------------------------------------------------------------ what redis-py calls

    def set_parser(self, parser_class: Any) -> None:
        """Set the reply parser, wrapped to keep raw error replies."""
        super().set_parser(with_raw_errors(parser_class))

    def _split(self, words: Sequence[Any]) -> list[bytes]:
        """Encode a command's arguments, splitting a name such as "CONFIG GET" in two."""
        encode = self.encoder.encode
        name, *others = words
        return [*bytes(encode(name)).split(), *[bytes(encode(word)) for word in others]]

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

    async def _passes_by(self, words: Sequence[Any]) -> bool:
        """Tell whether a command bypasses `ClerkCore`: SUBSCRIBE, MONITOR, MULTI and commands after them."""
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
        """Tell whether redis-py is using the socket directly, bypassing `ClerkCore`."""
        return self._is_busy or self._goes_past

    def _note_end(self) -> None:
        """Route commands through `ClerkCore` again, if the reply just read ended a MULTI sent on its own."""
        if self._ends:
            self._goes_past = self._ends = False

    @property
    def is_awaited(self) -> bool:
        """Tell whether a reply is still to be read."""
        return bool(self._answers)

    async def _submit(self, commands: list[list[bytes]]) -> None:
        """Submit commands to `ClerkCore`, and return when all have been sent."""
        if self.pid != os.getpid():
            await self._cut()
            self._begin()
        try:
            prepared = self._prepare(commands)
        except UsageError as error:
            raise redis.DataError(str(error)) from None
        self._core.pinned = bool(self._answers or self._watched)
        deadline = monotonic() + self._patience + len(commands) / COMMANDS_A_SECOND
        for answer, one in prepared:
            answer.call = self._core.submit(one, deadline + one.seconds, answer, len(prepared) > 1)
            first = 0 if one.is_transaction else one.led
            self._answers.extend((answer, place) for place in range(first, one.led + 1))
        await self._until(lambda: self._core.call_queue.is_empty)

    def _prepare(self, commands: list[list[bytes]]) -> list[tuple[Answer, Command]]:
        if len(commands) > 1 and commands[0] == [b"MULTI"] and commands[-1] == [b"EXEC"]:
            return [(Answer(), transaction([command(Kind.ONCE, *words) for words in commands[1:-1]]))]
        prepared = [self._prepare_one(words) for words in commands]
        is_followed = False
        for words, (_, one) in zip(reversed(commands), reversed(prepared), strict=True):
            if is_followed and words[0].upper() in READS_OF_KEYS:
                # Run this read in the session, so that a retry gets the original reply. Run again, the read
                # could see the pipeline's later writes.
                one.kind = Kind.ONCE
            is_followed = is_followed or one.kind is Kind.ONCE
        return prepared

    def _prepare_one(self, words: list[bytes]) -> tuple[Answer, Command]:
        if words[0].upper() in CONNECTION_STATE:
            repeatable = len(words) < 2 or words[1].upper() not in ABOUT_OTHERS
            return Answer(), command(Kind.READ if repeatable else Kind.PLAIN, *words)
        operation = execute(*words)
        if operation.wait is None:
            return Answer(), operation.command
        rounds = Rounds(operation.wait, self._options, monotonic())
        assert rounds.command is not None
        return Answer(rounds), rounds.command

    async def _next_answer(self) -> Any:
        """Return the reply to the oldest unread command, or raise it if it is an error."""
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
        """Read the replies that arrived while the application was busy; extend deadlines by that time.

        For example, a Celery worker sends the pop for its next task, and reads the reply only after it has
        run the current task. Retrying that pop could fail, because the session may have expired by then.
        """
        absence = monotonic() - self._left_at
        if absence < ABSENCE:
            return
        for call in {other.call for other, _ in self._answers}:
            call.deadline += absence
        while not answer.call.done and self._core.awaits(self._number) and await self._receive(0.001):
            pass

    async def _wait_on(self, answer: Answer) -> None:
        """Reissue a blocking command until it returns something or its timeout is over."""
        rounds = answer.rounds
        while rounds is not None and self._answers:
            if answer.call.error is None:
                rounds.answered(answer.call.reply, monotonic())
            elif isinstance(answer.call.error, CommandError):
                rounds.refused(monotonic())
            else:
                return
            if (again := rounds.command) is None:
                return
            deadline = monotonic() + self._patience + again.seconds
            answer.call = self._core.submit(again, deadline, answer)
            await self._until(lambda: answer.call.done)

    def _note_watch(self, call: Call) -> None:
        """Record WATCH commands and the reads after them, for `_watch_again` to replay after a reconnect."""
        start = call.command.body[:16].upper()
        if b"\r\nEXEC\r\n" in start or b"\r\nUNWATCH\r\n" in start:
            self._watched = []
        elif b"\r\nWATCH\r\n" in start or (self._watched and call.kind is Kind.READ):
            self._watched = [*self._watched, call][: WATCHED_MAX + 1]

    async def _ensure(self) -> None:
        """Connect to a server, unless already connected."""
        if self._is_open and self._number:
            return
        call = self._core.submit(command(Kind.READ, b"PING"), monotonic() + self._patience)
        try:
            await self._until(lambda: call.done or self._core.server is not None)
        finally:
            self._core.abandon(call)  # the PING only served to make `ClerkCore` connect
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
        """Perform the I/O that `ClerkCore` asks for and report the results to it, until `is_so()` is true."""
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
                if not actions and not is_so():  # `core.tick` may have timed out the call
                    seconds = max(0.001, min((core.wake_at() or inf) - monotonic(), WAKE_SECONDS))
                    await (self._receive(seconds) if core.awaits(self._number) else self._pause(seconds))
        except BaseException:
            # A command may be partly sent or a reply partly read, so drop the connection.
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
            # Limit the login with a timeout, because a hung server still accepts TCP connections.
            await self._run_unmanaged(self._dial(min(self._patience, self._options.answer_timeout)))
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
        """Replay WATCH and the later reads on a new connection, and tell whether the replies are the same.

        If so, the transaction may proceed. A watched key that was never read can't be compared, so the result
        is then False.
        """
        calls = self._watched
        if len(calls) > WATCHED_MAX or any(call.error for call in calls):
            return False
        unread: set[bytes] = set()
        # Find the watched keys that were never read, whose values can't be compared after a reconnect. A
        # pending read counts as a read, because it will be resent on the new connection.
        for call in [*calls, *(answer.call for answer, _ in self._answers)]:
            # Parse the encoded command back into its arguments.
            sent = ReplyParser().feed(call.command.encoded())[-1]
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
        """Make the next EXEC abort, as if a watched key had changed.

        This uses the server's rule that EXEC aborts if a SELECT changed the database after WATCH. A retried
        EXEC that has already run in its session still returns its original reply.
        """
        words = ("WATCH", "k"), ("SELECT", 0 if self.db else 1), ("SELECT", self.db or 0)
        await self._write(b"".join(command(Kind.READ, *one).encoded() for one in words))
        for _ in words:
            reply = await self._read(self._options.answer_timeout)
            if isinstance(reply, redis.RedisError):
                raise reply

    async def _leave(self, reason: str) -> None:
        if self._number:
            self._core.left(self._number, reason, monotonic())
            self._number = 0
        await self._cut()

    async def _cut(self) -> None:
        if self._is_open:
            await self._run_unmanaged(self._hang_up())

    async def _run_unmanaged(self, work: Coroutine[Any, Any, None]) -> None:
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
        """Pass the next reply to `ClerkCore` if it arrives within `seconds`, and tell whether it did."""
        try:
            reply = await self._read(seconds)
        except (TimeoutError, redis.TimeoutError):
            return False  # `ClerkCore` handles timeouts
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
        if core.is_heartbeat(self._number, getattr(reply, "said", "").encode()):
            expected = None
        if isinstance(expected, Before):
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
