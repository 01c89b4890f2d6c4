"""Failover and exactly-once writes for redis-py connections.

A redis-py client writes commands to a connection and then reads as many replies. `FailOver` sits between the
client and the socket, and hands the commands to a `FailoverConnection`, as the proxy does. So everything that
redis-py builds on connections works unchanged: pools, pipelines, locks, scripts, callbacks, RESP2 and RESP3.
"""

from __future__ import annotations

import contextlib
import os
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from math import inf
from threading import RLock
from time import monotonic
from typing import TYPE_CHECKING, Any, Final

import redis

from balsadb.client.failover.connection import FailoverConnection
from balsadb.client.failover.state import SUBSCRIBING, ConnectionState
from balsadb.client.protocol.encoding import NOTHING, Command
from balsadb.errors import (
    AuthenticationError,
    ClientError,
    CommandError,
    NoServer,
    NotApplied,
    OutcomeUnknown,
)
from balsadb.redis.breaker import watch_over
from balsadb.redis.errors import WaitUnknown, translate
from balsadb.redis.parsers import decoder
from balsadb.redis.sockets import Driver

TIMEOUT: Final = 10.0
"""Default limit for a whole call in seconds, if no `socket_timeout` is given."""
ABSENCE: Final = 1.0
"""If the application has not used a connection for this many seconds, buffered replies are read first.

This keeps pending calls from timing out although their replies are already in the socket buffer.
"""

_LISTENING: Final = frozenset([*SUBSCRIBING, b"MONITOR"])
_INVALIDATION: Final = b">2\r\n$10\r\ninvalidate\r\n"


class Packed(list[list[bytes]]):
    """The argument lists that `pack_commands` returns, still unencoded, for `send_packed_command`."""


class FailOver(Driver):
    """Mixin that adds failover to a redis-py connection class, which it must precede in the MRO."""

    if TYPE_CHECKING:
        _connect_callbacks: list[Any]

    def __init__(self, host: str = "", port: int | None = None, **settings: Any) -> None:
        self._patience = settings.get("socket_timeout") or TIMEOUT
        self._is_running = False
        self._connecting = 0.0  # the part of the next call's timeout that `connect` has taken
        self._left_at = monotonic()  # when control last returned to the application
        super().__init__(host, port, **settings)
        self._decode_frame = decoder(self._parser.parse_error)
        self._start(None)

    def _start(self, state: ConnectionState | None) -> None:
        """Begin with what commands have set in `state`, if any, but without watches and subscriptions."""
        resp3 = int(getattr(self, "protocol", None) or 2) == 3
        state = state or ConnectionState(int(self.db or 0), resp3, is_preset=True)
        state.drop_pending()
        self._commands = FailoverConnection(self._core, state, self._patience, self._topology.by_id)
        self._inbox: deque[bytes] = deque()  # the replies and messages that the program has yet to read
        self.is_listening = False
        """Whether the program has subscribed or monitors, or reads as a subscriber does."""
        self._gives_up_at = inf  # when a subscriber that has no server gets an error

    @property
    def is_awaited(self) -> bool:
        """Tell whether a reply is still to be read."""
        return not self.is_listening and (bool(self._inbox) or not self._commands.is_idle or self._is_over)

    def take_gap(self) -> bool:
        """Tell, once for each move, that a subscriber is back and may have missed messages."""
        commands = self._commands
        if not (commands.has_gap and commands.is_idle and self._core.server):
            return False
        commands.forget_gap()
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
        return self._is_busy and self._split(words[:1])[0].upper() not in _LISTENING

    async def _submit(self, commands: list[list[bytes]]) -> None:
        """Send commands, and return when all have been sent.

        A subscriber may send while another thread or task reads, which then does the rest.
        """
        if self.pid != os.getpid():
            await self._restart(None)
        if self._is_over and not (self._inbox or self.is_listening):  # such as after QUIT
            await self._end("the connection has ended")
        self._catch_up()
        with self._lock:
            connection, last = self._commands, commands[-1][0].upper() if commands else b""
            goes_on = last != b"RESET" and (
                connection.state.hears or not connection.is_idle or last == b"PING"
            )
            if not self.is_listening:
                connection.forget_gap()  # it was lost before the program began to listen
            self.is_listening = last in _LISTENING or (self.is_listening and goes_on)
            if connection.is_idle and not self._inbox:
                connection.forget_writes()
            if not connection.has_ended:
                connection.queued += commands
            self._step(monotonic())
            if self._connecting:
                for call in self._core.pending():
                    self._core.call_queue.shorten(call, call.deadline - self._connecting)
                self._connecting = 0.0
        if not (self._is_running or self._is_sent()):
            await self._until(self._is_sent)

    def _is_sent(self) -> bool:
        commands = self._commands
        if commands.queued or self._has_unsent or self._actions:
            return False
        return not self._core.has_unsent or commands.is_idle  # a session's renewal may wait for longer

    async def _ensure(self) -> None:
        """Connect to a server, unless already connected. A subscriber reconnects while it reads."""
        if self.is_listening or (self._is_open and self._number) or self._connects_later():
            return
        core = self._core
        began_at = monotonic()
        call = core.submit(NOTHING, began_at + self._patience)
        try:
            await self._until(lambda: call.done or self._connects_later())
        finally:
            core.abandon(call)
        if call.error is not None and not (call.refusal and isinstance(call.error, CommandError)):
            await self._end("no server was reached")
            raise self._failure(call.error)
        await self._until(self._is_sent)  # redis-py's `PubSub` may have subscribed again
        self._connecting = monotonic() - began_at

    async def _is_answered(self, command: Command, seconds: float) -> bool:
        """Tell whether the cluster answers a command in time, if only with an error."""
        call = self._core.submit(command, monotonic() + seconds)
        await self._until(lambda: call.done)
        return call.error is None or isinstance(call.error, CommandError)

    def _connects_later(self) -> bool:
        """Tell whether only a command can say which shard to connect to. A `PubSub` must subscribe now."""
        return self._core.is_spread and not self._connect_callbacks

    # ------------------------------------------------------------------ reading

    @property
    def _is_over(self) -> bool:
        return self._commands.has_ended and self._commands.is_idle

    def _has_reply(self) -> bool:
        """Tell whether `_next_reply` would return or raise at once."""
        commands = self._commands
        return bool(self._inbox) or (commands.is_idle and (commands.has_ended or not self.is_listening))

    async def _await_reply(self, seconds: float | None, subscriber: bool = False) -> bool:
        """Wait for a reply or message, and tell whether there is one. A `subscriber` may wait unasked."""
        if subscriber and not self.is_awaited:
            self.is_listening = True
        if not self._inbox:
            self._catch_up()
            await self._until(self._has_reply, inf if seconds is None else seconds)
        return self._has_reply()

    def _catch_up(self) -> None:
        """Extend the deadlines by the time that the application has been busy.

        For example, a Celery worker sends the pop for its next task, and reads the reply only after it has
        run the current task. Retrying that pop could fail, because the session may have expired by then.
        """
        now = monotonic()
        if now - self._left_at >= ABSENCE and not self._is_running:
            self._core.pause(self._left_at)
            self._core.resume(now)
            self._connecting = 0.0
            self._gives_up_at += now - self._left_at
        if not self._is_running:
            self._left_at = now

    async def _next_reply(self, disable_decoding: bool, subscriber: bool) -> Any:
        """Return the reply or message that `_await_reply` has waited for, or raise it if it is an error."""
        if self._inbox:
            try:
                reply = self._decode_frame(self._inbox.popleft())
                reply = reply if disable_decoding else self._decode(reply)
            except BaseException:
                if not subscriber:  # redis-py reads no further replies of this pipeline
                    await self._end("a reply could not be decoded")
                raise
            if isinstance(reply, redis.RedisError):
                raise reply
            return reply
        commands = self._commands
        call, watches = commands.failed, bool(commands.state.watched)
        error: Exception = redis.ConnectionError("no reply is to come: the connection was closed")
        if call is not None and isinstance(call.error, NotApplied) and commands.has_written:
            error = translate(OutcomeUnknown(f"a part of the pipeline may have run: {call.error}"))
        elif call is not None and call.wait is not None and isinstance(call.error, OutcomeUnknown):
            error = WaitUnknown(str(call.error))
        elif call is not None and call.error is not None:
            error = self._failure(call.error, watches and call.command.is_transaction)
        elif self._gives_up_at < inf:
            error = self._failure(NoServer(self._core.server_selector.describe()))
        await self._end("a call has failed")
        raise error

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
        return self._parser.program_handler if self.is_listening and isinstance(reply, list) else None

    def _failure(self, error: ClientError, watched: bool = False) -> Exception:
        if isinstance(error, NoServer | AuthenticationError) and self._turned_away is not None:
            return self._turned_away
        return translate(error, watched)

    async def _end(self, reason: str) -> None:
        """Close the socket, and give up all commands. The connection's settings stay."""
        for shard, slot in self._core.down_shards(monotonic()) if self._has_breaker else ():
            watch_over(shard, slot, self._make_carrier)
        self._forget(reason, keeps_state=True)
        await self._cut()
        await self._cut_carriers()

    async def _restart(self, state: ConnectionState | None) -> None:
        """Close the socket, and replace the core, whose state is another process's or may be inconsistent."""
        await self._cut()
        await self._cut_carriers()
        self._begin()
        self._start(state)
        self._is_running = False

    def _forget(self, reason: str, keeps_state: bool) -> None:
        """Note that the socket is closed, so that pending replies will not be read."""
        if self.pid != os.getpid():
            self._lock = RLock()  # a thread of the parent may hold it
        with self._lock:
            self._commands.close()
            self._core.disconnect(reason)
            self._number, self._unsent = 0, memoryview(b"")
            self._actions.clear()
            self._start(self._commands.state if keeps_state else None)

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
            if not self.is_listening or isinstance(error, Exception):
                await self._end("a call was interrupted")
            raise
        finally:
            self._is_running, self._left_at = False, monotonic()

    def _advance(self, now: float) -> float:
        """Take the replies that are ready, and return when to call this again at the latest."""
        commands = self._commands
        commands.advance(now)
        for frame in commands.take_ready():
            if self.is_listening or not frame.startswith(_INVALIDATION):  # redis-py skips those too
                self._inbox.append(frame)
        if not self.is_listening:
            return inf
        if not commands.state.hears or self._core.server is not None:
            self._gives_up_at = inf
            return now + ABSENCE  # another thread may subscribe meanwhile
        self._gives_up_at = min(self._gives_up_at, now + self._patience)
        if now >= self._gives_up_at:
            commands.drop_queued()
        return self._gives_up_at

    @contextlib.contextmanager
    def _dialing(self, seconds: float) -> Iterator[None]:
        """Set up redis-py to open a socket. A subscriber that moves must not be resubscribed twice."""
        timeout, callbacks, moves = self.socket_timeout, self._connect_callbacks, self.is_listening
        self.socket_timeout = seconds
        if moves:
            self._connect_callbacks = []
        try:
            yield
        finally:
            self.socket_timeout = timeout
            if moves:
                self._connect_callbacks = callbacks
