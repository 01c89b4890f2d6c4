"""The commands that a program has written to one redis-py connection, and the replies to them."""

from __future__ import annotations

import os
from collections.abc import Callable
from math import inf
from threading import get_ident
from time import monotonic
from typing import Any, Final, Protocol

import redis

from balsadb.client.core.shard.direct import DirectPath
from balsadb.client.failover.connection import FailoverConnection
from balsadb.client.failover.policy import Policy
from balsadb.client.failover.state import SUBSCRIBING, ConnectionState
from balsadb.client.protocol.encoding import NOTHING
from balsadb.client.protocol.error_classes import is_of_replaced_history
from balsadb.errors import (
    AuthenticationError,
    ClientError,
    CommandError,
    NoServer,
    NotApplied,
    OutcomeUnknown,
    SessionExpired,
)
from balsadb.redis import rq_worker
from balsadb.redis.breaker import watch_over
from balsadb.redis.carrier import Endpoint
from balsadb.redis.errors import WaitUnknown, translate
from balsadb.redis.inbox import Inbox
from balsadb.redis.parsers import Reader
from balsadb.redis.sockets import BLOCKED_SECONDS, Driver, Setup, outlasting

TIMEOUT: Final = 10.0
"""Default limit for a whole call in seconds, if no `socket_timeout` is given."""
ABSENCE: Final = 1.0
"""If the application has not used a connection for this many seconds, buffered replies are read first.

This keeps pending calls from timing out although their replies are already in the socket buffer.
"""
DIRECT_SECONDS: Final = 0.05
"""How long a caller waits for replies on the direct path, before the core takes the commands over."""
LISTENING: Final = frozenset([*SUBSCRIBING, b"MONITOR"])

_INVALIDATION: Final = b">2\r\n$10\r\ninvalidate\r\n"


class Owner(Endpoint, Protocol):
    """The redis-py connection that has a conversation."""

    _connect_callbacks: list[Any]

    def _make_reader(self) -> Reader: ...


class Conversation:
    """Hands commands to a `FailoverConnection`, and runs a `Driver` while a caller waits."""

    def __init__(self, setup: Setup, owner: Owner, timeout: float) -> None:
        self._setup = setup
        self._owner = owner
        self._timeout = timeout
        self._supervisor: Callable[[float, bool], float] | None = None
        self.on_invalidation: Callable[[bytes], None] | None = None
        """Gets the messages of CLIENT TRACKING, which are otherwise skipped, as redis-py does."""
        self._reader = 0  # the thread that does the I/O; 0 if none does
        self._connecting = 0.0  # the part of the next call's timeout that `connect` has taken
        self._loss: Exception | None = None  # why a subscription has ended, while redis-py connects again
        self._unseen: Exception | None = None  # such an error that a cancellation has kept from the program
        self._left_at = monotonic()  # when control last returned to the application
        self.driver = Driver(setup, owner, self._advance)
        self._start(owner._initial_state())

    def _start(self, state: ConnectionState) -> None:
        """Begin with what commands have set in `state`, but without watches and subscriptions."""
        self.direct: DirectPath | None = None
        """Set while commands bypass the core. Whatever uses the core calls `leave_direct_path` first."""
        state.drop_pending()
        driver = self.driver
        self._policy = Policy(driver.core, self._timeout, waits_for_room=rq_worker.is_calling)
        self._commands = FailoverConnection(state, self._policy, driver.cluster.by_id)
        self._unanswered: list[list[bytes]] | None = None  # the latest commands, until a reply is read
        self._inbox = Inbox(lambda: self._owner._make_reader())
        self.is_listening = False
        """Whether the program has subscribed or monitors, or reads as a subscriber does."""
        self._gives_up_at = inf  # when a subscriber that has no server gets an error

    def attach(self, owner: Owner) -> None:
        """Replace the reference to the connection."""
        self._owner = owner
        self.driver.main.attach(owner)

    def set_timeout(self, seconds: float) -> None:
        """Set the timeout of the calls that follow."""
        self._timeout = seconds
        self._policy.timeout = seconds

    async def prolong(self, seconds: float) -> None:
        """Set a longer timeout, and use sessions that outlast it."""
        self.set_timeout(seconds)
        self._setup = self._setup._replace(options=outlasting(self._setup.options, seconds))
        await self.restart()

    def supervise(self, supervisor: Callable[[float, bool], float] | None) -> None:
        """Have a function called with the time and `is_listening`, while there is nothing to read.

        It returns when to call it again, or raises an error to end the wait.
        """
        self._supervisor = supervisor

    @property
    def is_awaited(self) -> bool:
        """Tell whether a reply is still to be read."""
        if (direct := self.direct) is not None:
            return bool(direct.commands or self._inbox.ready)
        commands = self._commands
        return not self.is_listening and (
            bool(self._inbox.frames) or commands.has_ended or not commands.is_idle
        )

    @property
    def is_tracking(self) -> bool:
        """Tell whether CLIENT TRACKING is in effect. A call that gets no reply ends it."""
        return self._commands.state.caches and not self._commands.has_ended

    # ------------------------------------------------------------------ the direct path

    def begin_directly(self, commands: list[list[bytes]]) -> bytes:
        """Return data commands to write before `ask_followers`; nothing if they are for `send`."""
        driver = self.driver
        if self._inbox.ready or driver.pid != os.getpid():
            return b""
        with driver.lock:
            now = monotonic()
            driver.cluster.refresh()
            if self.direct is None and self._is_at_rest:
                self.direct = self._commands.direct_path(now)
            data = b"" if self.direct is None else self._commands.send_directly(self.direct, commands, now)
        if data:
            self._unanswered = commands
        return data

    @property
    def _is_at_rest(self) -> bool:
        is_busy = self._inbox.frames or self._reader or self._connecting or self.driver.has_work
        return not (is_busy or self.is_listening) and self._timeout > DIRECT_SECONDS

    def receive_directly(self, data: bytes | None, decodes: bool) -> bool:
        """Take what has arrived for those commands, and tell whether to wait for more."""
        direct = self.direct
        if not data or direct is None or self._unanswered is None:
            return False
        direct.received.append(data)
        return (
            self._inbox.parse(data, len(self._unanswered), decodes)
            and monotonic() < direct.used_at + DIRECT_SECONDS
        )

    def next_directly(self, decodes: bool) -> Any:
        """Return the next reply, if all have succeeded in time. After `INCOMPLETE`, `read` goes on."""
        inbox = self._inbox
        if inbox.is_whole:
            with self.driver.lock:
                if self.direct is not None and (source := self.direct.succeed(monotonic())):
                    self._unanswered = None
                    return inbox.accept(source)
        return inbox.take_ready(decodes)

    def leave_direct_path(self) -> None:
        """Return to the core, which takes over the commands in flight."""
        with self.driver.take_over_lock():
            direct = self.direct
            self.direct = None
            if direct is None:
                return
            self._left_at = direct.used_at
            self._inbox.leave_direct_path()
            self._commands.take_over(direct, monotonic())
            if not self._commands.is_idle:
                self._catch_up(BLOCKED_SECONDS)  # a blocked event loop may have left the reply unread

    # ------------------------------------------------------------------ sending

    def needs_server(self) -> bool:
        """Tell whether `connect` is due. A subscriber reconnects while it reads."""
        is_connected = self.driver.main.number is not None and self._owner._is_open
        return not (is_connected or self.is_listening or self._connects_later())

    def _connects_later(self) -> bool:
        """Tell whether only a command can say which shard to connect to. A `PubSub` must subscribe now."""
        return self.driver.core.status.is_spread and not self._owner._connect_callbacks

    async def connect(self) -> None:
        """Connect to a server. A `PubSub` does so before it raises an error, which must not get lost."""
        self._raise_unseen()
        self._unseen, self._loss = self._loss, None  # until this method ends without a cancellation
        self.leave_direct_path()
        core = self.driver.core
        began_at = monotonic()
        call = core.submit(NOTHING, began_at + self._timeout)
        try:
            await self._until(lambda: call.done or self._connects_later())
        finally:
            core.abandon(call)
        if call.error is not None and not (call.refusal and isinstance(call.error, CommandError)):
            await self.end("no server was reached")
            self._unseen = None
            raise self._translate(call.error)
        await self._until(self._is_sent)  # redis-py's `PubSub` may have subscribed again
        self._unseen = None
        self._connecting = monotonic() - began_at

    def _raise_unseen(self) -> None:
        unseen, self._unseen = self._unseen, None
        if unseen is not None and self._owner._connect_callbacks:  # else its `PubSub` is closed
            raise unseen

    async def send(self, commands: list[list[bytes]]) -> None:
        """Send commands, and return when all have been sent.

        A subscriber may send while another thread or task reads, which then does the rest.
        """
        if self.driver.pid != os.getpid():
            await self.restart(self._owner._initial_state())
        if self.direct is not None:
            self.leave_direct_path()
        if (
            self._commands.has_ended
            and self._commands.is_idle
            and not (self._inbox.frames or self.is_listening)
        ):
            await self.end("the connection has ended")  # such as after QUIT
        if self._owner._connect_callbacks and not self._reader and self.needs_server():
            await self.connect()  # a `PubSub` first subscribes to its other channels again
        self._catch_up()
        with self.driver.lock:
            self._enqueue(commands)
        if not (self._reader or self._is_sent()):
            await self._until(self._is_sent)

    def _enqueue(self, commands: list[list[bytes]]) -> None:
        connection = self._commands
        last = commands[-1][0].upper() if commands else b""
        if last in LISTENING:
            self.is_listening = True
        elif self.is_listening:
            goes_on = connection.state.hears or not connection.is_idle or last == b"PING"
            self.is_listening = goes_on and last != b"RESET"
        if self._policy.has_written and connection.is_idle and not self._inbox.frames:
            self._policy.has_written = False
        connection.enqueue(commands)
        self._unanswered = commands
        if self._connecting:
            self._policy.timeout = self._timeout - self._connecting
        self.driver.step(monotonic())
        if self._connecting:
            self._connecting = 0.0
            self._policy.timeout = self._timeout

    def _is_sent(self) -> bool:
        commands = self._commands
        if commands.is_idle:  # what is left belongs to the session's renewal, which may wait for longer
            return True
        return not (commands.queued or self.driver.has_work or self.driver.core.status.has_unsent)

    # ------------------------------------------------------------------ reading

    def _has_reply(self) -> bool:
        """Tell whether `read` would return or raise at once."""
        if self._inbox.frames:
            return True
        commands = self._commands
        return commands.is_idle and (commands.has_ended or not self.is_listening)

    async def await_reply(self, seconds: float | None, subscriber: bool = False) -> bool:
        """Wait for a reply or message, and tell whether there is one. A `subscriber` may wait unasked."""
        if self.direct is not None:
            self.leave_direct_path()
        if subscriber and self._unseen is not None:
            self._loss = self._unseen  # the `PubSub` connects again for this error too
            self._raise_unseen()
        if subscriber and not self.is_awaited:
            self.is_listening = True
        if not self._inbox.frames:
            self._catch_up()
            await self._until(self._has_reply, inf if seconds is None else seconds)
        return self._has_reply()

    async def read(self, seconds: float | None, subscriber: bool, keeps_bytes: bool) -> Any:
        """Return the next reply or message, or raise it if it is an error; None if none arrives in time."""
        if not await self.await_reply(seconds, subscriber):
            return None
        if not self._inbox.frames:
            await self._raise_or_repeat()
            return await self.read(seconds, subscriber, keeps_bytes)
        self._unanswered = None
        try:
            reply = self._inbox.take_frame(not keeps_bytes)
        except BaseException:
            if not subscriber:  # redis-py reads no further replies of this pipeline
                await self.end("a reply could not be decoded")
            raise
        if isinstance(reply, redis.RedisError):
            raise reply
        return reply

    async def _raise_or_repeat(self) -> None:
        """Handle commands that get no reply. An RQ worker writes its records again in a restored cluster."""
        error = self._failure()
        self._loss = error if self.is_listening else None
        commands = self._unanswered
        call = self._policy.failed
        watches = bool(self._commands.state.watched)
        await self.end("a call has failed")
        # Only then is it certain that the first attempt won't run after the second.
        is_over = call is not None and (
            isinstance(call.error, SessionExpired) or is_of_replaced_history(call.refusal)
        )
        if not (is_over and commands and rq_worker.may_repeat(commands)):
            raise error
        if watches:
            raise redis.WatchError("the cluster was restored") from error  # RQ reads the keys again
        await self.send(commands)

    def _failure(self) -> Exception:
        """Return the reason why no reply is to come."""
        commands = self._commands
        call = self._policy.failed
        if commands.was_not_resumed:
            return redis.ConnectionError(
                "no node could resume this subscription, which may have missed messages"
            )
        if call is None or call.error is None:
            if self._gives_up_at < inf:
                return self._translate(NoServer(self.driver.core.status.describe_servers()))
            return redis.ConnectionError("no reply is to come: the connection was closed")
        if isinstance(call.error, NotApplied) and self._policy.has_written:
            return translate(OutcomeUnknown(f"a part of the pipeline may have run: {call.error}"))
        if call.wait is not None and isinstance(call.error, OutcomeUnknown):
            return WaitUnknown(str(call.error))
        return self._translate(call.error, bool(commands.state.watched) and call.command.is_transaction)

    def _translate(self, error: ClientError, watched: bool = False) -> Exception:
        if isinstance(error, NoServer | AuthenticationError) and self.driver.turned_away is not None:
            return self.driver.turned_away
        return translate(error, watched)

    # ------------------------------------------------------------------ ending

    async def end(self, reason: str) -> None:
        """Close the sockets, and give up all commands. What commands have set stays."""
        self.leave_direct_path()
        if self._setup.has_breaker:
            for shard, slot in self.driver.core.status.down_shards(monotonic()):
                watch_over(shard, slot, self._setup)
        self._forget(reason, self._commands.state)
        await self.driver.close()

    async def disconnect(self) -> None:
        """Give up all commands, because redis-py is closing the main socket."""
        self.leave_direct_path()
        # If no socket is open, redis-py only cleans up after a call that has failed.
        was_open = self._owner._is_open or self.driver.has_other_shards
        state = self._owner._initial_state() if was_open else self._commands.state
        if was_open and self._commands.is_idle and not self._reader:
            self.driver.close_long_sessions()
        self._forget("the connection was closed by this program", state)
        await self.driver.close_other_shards()

    def leave_interrupted_read(self) -> None:
        """Let a signal handler do the I/O, if it has interrupted a read to close the connection."""
        if self._reader == get_ident():
            self._reader = 0

    async def restart(self, state: ConnectionState | None = None) -> None:
        """Replace the sockets and the core, whose state is another process's or may be inconsistent."""
        self.direct = None
        await self.driver.close()
        self.driver = Driver(self._setup, self._owner, self._advance)
        self._start(state or self._commands.state)
        self._reader = 0

    async def recover(self, error: BaseException) -> None:
        """Restart after an exception that a signal handler may have raised, at any line of a call."""
        if not (isinstance(error, redis.RedisError | UnicodeDecodeError) or self.is_listening):
            await self.restart()

    def _forget(self, reason: str, state: ConnectionState) -> None:
        with self.driver.take_over_lock():
            self._commands.close()
            self.driver.forget(reason)
            self._start(state)

    # ------------------------------------------------------------------ waiting

    def _catch_up(self, absence: float = ABSENCE) -> None:
        """Extend the deadlines by the time that the application has been busy.

        For example, a Celery worker sends the pop for its next task, and reads the reply only after it has
        run the current task. Retrying that pop could fail, because the session may have expired by then.
        """
        if self._reader:
            return
        now = monotonic()
        if now - self._left_at >= absence:
            self.driver.core.pause(self._left_at)
            self.driver.core.resume(now)
            self._connecting = 0.0
            self._gives_up_at += now - self._left_at
        self._left_at = now

    async def _until(self, is_so: Callable[[], bool], seconds: float = inf) -> None:
        """Do the I/O until `is_so()` is true, or for about `seconds`."""
        while self._reader:  # another task is sending its first SUBSCRIBE
            if is_so():
                return
            await self._setup.carrier.sleep(0.001)
        self._reader = get_ident()
        try:
            await self.driver.run(is_so, seconds)
        except BaseException as error:
            # A subscriber's read may be cancelled, and resumed later. Any other reply would go to the wrong
            # call.
            if not self.is_listening or isinstance(error, Exception):
                await self.end("a call was interrupted")
            raise
        finally:
            self._reader = 0
            self._left_at = monotonic()

    def _advance(self, now: float) -> float:
        """Take the replies that are ready, and return when to call this again at the latest."""
        commands = self._commands
        commands.advance(now)
        for frame in commands.take_ready():
            if self.is_listening or not frame.startswith(_INVALIDATION):
                self._inbox.frames.append(frame)
            elif self.on_invalidation is not None:
                self.on_invalidation(frame)
        wake_at = self._check_subscriber(now) if self.is_listening else commands.repeat_at
        supervisor = self._supervisor
        if supervisor is None or self._inbox.frames:
            return wake_at
        return min(wake_at, supervisor(now, self.is_listening))

    def _check_subscriber(self, now: float) -> float:
        """End a subscriber that has had no server for a whole timeout. Return when to check again."""
        if not self._commands.state.hears or self.driver.core.status.server is not None:
            self._gives_up_at = inf
            return now + ABSENCE  # another thread may subscribe meanwhile
        self._gives_up_at = min(self._gives_up_at, now + self._timeout)
        if now >= self._gives_up_at:
            self._commands.drop_queued()
        return self._gives_up_at
