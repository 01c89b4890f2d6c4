"""The clients of `balsadb bench`: plain connections, without a task or a future for each request.

A `Load` is one measurement of one `--operation`. Its pacing decides which client sends next: in a closed loop
each client sends again as soon as it has a reply; at a fixed rate a free client takes the operation that is
due.
"""

from __future__ import annotations

import asyncio
import signal
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import repeat
from random import random
from time import perf_counter_ns
from typing import cast

from balsadb.bench.load import OPERATIONS, Commands, ReplyCounter, Schedule, Tally
from balsadb.client.config.servers import describe_failure
from balsadb.client.config.tls import client_context
from balsadb.client.core.call import Address
from balsadb.client.protocol.error_classes import ErrorClass, judge
from balsadb.errors import AuthenticationError, CommandError, NoServer, ProtocolError
from balsadb.util.address import format_address, format_addresses

CONNECT_SECONDS = 5.0
CONNECT_TOGETHER = 64
"""Number of connections opened concurrently; more could overflow a server's listen backlog."""
AGAIN_SECONDS = 0.1
"""A client that found no server waits this long before it tries again."""
DRAIN_SECONDS = 5.0
"""How long to wait for outstanding replies at the end of a measurement."""
TICK_SECONDS = 0.0002
"""Minimum delay of the send timer under `--rate`. Operations that fall due meanwhile are sent together."""


def check_login(answer: bytes) -> None:
    """Raise the appropriate error unless the reply to AUTH or SELECT is OK."""
    if not answer:
        raise ConnectionResetError("closed at the log-in")
    if not answer.startswith(b"+OK"):
        text = answer.removeprefix(b"-").partition(b"\r\n")[0]
        kind = AuthenticationError if judge(text) is ErrorClass.NOT_LOGGED_IN else CommandError
        raise kind(text.decode(errors="replace"))


class Client(asyncio.Protocol):
    """One connection and its commands in flight."""

    __slots__ = ("_counter", "_load", "_login", "_turn", "sent", "servers", "transport")

    def __init__(self, load: Load, servers: Sequence[Address]) -> None:
        self._load = load
        self.servers = servers
        """The servers to connect to, in the order in which they are tried."""
        self._counter = ReplyCounter()
        self._login: asyncio.Future[bytes] | None = None
        """The pending reply to AUTH; None when no login is in progress."""
        self.sent: deque[tuple[int, int, int]] = deque()
        """Commands in flight, as (start time, index of the `Tally` for their kind, number of commands)."""
        self.transport: asyncio.Transport | None = None
        self._turn = 0

    async def connect(self) -> None:
        """Connect to the first server that answers. Raises NoServer."""
        failures: dict[str, None] = {}
        for _ in self.servers:
            address = self.servers[self._turn % len(self.servers)]
            try:
                async with asyncio.timeout(CONNECT_SECONDS):
                    await asyncio.get_running_loop().create_connection(
                        lambda: self, *address, ssl=client_context()
                    )
                    await self._log_in()
            except OSError as error:
                failures[describe_failure(error)] = None
                self._turn += 1
            else:
                return
        raise NoServer(f"no server answers at {format_addresses(self.servers)} ({'; '.join(failures)})")

    async def _log_in(self) -> None:
        """Send the commands of the greeting. Raises CommandError or ConnectionError."""
        for command in self._load.greeting:
            if self.transport is None:
                return
            self._login = asyncio.get_running_loop().create_future()
            self.transport.write(command)
            try:
                check_login(await self._login)
            finally:
                self._login = None

    @property
    def server(self) -> Address:
        """The server that this client is connected to, or was last connected to."""
        return self.servers[self._turn % len(self.servers)]

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._counter = ReplyCounter()
        # uvloop's transports don't inherit from asyncio's classes.
        self.transport = cast("asyncio.Transport", transport)

    def connection_lost(self, error: Exception | None) -> None:
        self.transport = None
        if self._login is not None:
            if not self._login.done():
                self._login.set_exception(ConnectionResetError("closed at the log-in"))
            return
        self._load.lost(self)

    def send(self, count: int) -> None:
        """Send `count` commands now."""
        sources = self._load.sources
        if len(sources) == 1:
            source = sources[0]
            data = source() if count == 1 else b"".join([source() for _ in range(count)])
            self.sent.append((perf_counter_ns(), 0, count))
        else:
            which = [int(random() * len(sources)) for _ in range(count)]
            data = b"".join([sources[one]() for one in which])
            now = perf_counter_ns()
            self.sent.extend((now, one, 1) for one in which)
        assert self.transport is not None
        self.transport.write(data)

    def send_due(self, due_ns: int) -> None:
        """Send one command, whose latency counts from `due_ns`."""
        sources = self._load.sources
        which = int(random() * len(sources)) if len(sources) > 1 else 0
        self.sent.append((due_ns, which, 1))
        assert self.transport is not None
        self.transport.write(sources[which]())

    def data_received(self, data: bytes) -> None:
        now = perf_counter_ns()
        if self._login is not None:
            if not self._login.done():
                self._login.set_result(data)
            return
        try:
            replies = self._counter.feed(data)
            if replies:
                self._take(replies, now)
        except ProtocolError as error:
            self._load.broken(self, error)

    def _take(self, replies: int, now: int) -> None:
        """Record replies to the oldest commands in flight."""
        if self._counter.refusals:
            self._take_refusals(replies, now)
            return
        load, sent = self._load, self.sent
        load.answered_ns = now
        left = replies
        while left:
            if not sent:
                raise ProtocolError("more replies than there were commands")
            since, which, count = sent[0]
            if count > left:
                sent[0] = since, which, count - left
                count = left
            else:
                sent.popleft()
            load.tallies[which].latest.record(now - since, count)
            left -= count
        load.pace.free(self, replies)

    def _take_refusals(self, replies: int, now: int) -> None:
        """Record replies that include errors, checking each one to count it as a success or a failure."""
        refusals = dict(self._counter.refusals)
        for number in range(replies):
            if not self.sent:
                raise ProtocolError("more replies than there were commands")
            since, which, count = self.sent.popleft()
            if count > 1:
                self.sent.appendleft((since, which, count - 1))
            tally = self._load.tallies[which]
            if number in refusals:
                tally.fail(refusals[number])
            else:
                self._load.answered_ns = now
                tally.latest.record(now - since)
        self._load.pace.free(self, replies)


class ClosedLoop:
    """Closed-loop pacing: every client keeps its pipeline full."""

    unsent = 0

    def __init__(self) -> None:
        self._going = False

    def begin(self) -> None:
        """Start letting clients send."""
        self._going = True

    def stop(self) -> None:
        """Stop sending commands."""
        self._going = False

    def free(self, client: Client, count: int) -> None:
        """Send `count` more commands on a client whose pipeline has room for them."""
        if self._going and client.transport is not None:
            client.send(count)

    def forget(self, client: Client) -> None:
        """Note that a client has lost its connection."""


class FixedRate:
    """Fixed-rate pacing: operations follow a schedule, and any free client sends the next one that is due."""

    def __init__(self, rate: float) -> None:
        self._rate = rate
        self._schedule: Schedule | None = None
        self._free: deque[Client] = deque()
        """Free pipeline slots: a client appears once for each command that it may still send."""
        self.unsent = 0
        """Number of operations that were due but still unsent at the end, because no client was free."""

    def begin(self) -> None:
        """Start sending operations at the fixed rate."""
        # Use SIGALRM: `setitimer` is precise to microseconds, whereas event loop timers are precise only to a
        # millisecond, which is longer than many operations take.
        asyncio.get_running_loop().add_signal_handler(signal.SIGALRM, self._send)
        self._schedule = Schedule(self._rate, perf_counter_ns())
        self._send()

    def stop(self) -> None:
        """Stop sending, and count the operations that were due but not sent."""
        if self._schedule is not None:
            now_ns = perf_counter_ns()
            self._send()  # send what became due since the last tick, so that it does not count as unsent
            signal.setitimer(signal.ITIMER_REAL, 0)
            asyncio.get_running_loop().remove_signal_handler(signal.SIGALRM)
            self.unsent = self._schedule.overdue(now_ns)
            self._schedule = None

    def free(self, client: Client, count: int) -> None:
        """Record that a client's pipeline has room for `count` more commands, and send any that are due."""
        if self._schedule is not None and client.transport is not None:
            self._free.extend(repeat(client, count))
            self._send()

    def forget(self, client: Client) -> None:
        """Note that a client has lost its connection."""
        self._free = deque(one for one in self._free if one is not client)

    def _send(self) -> None:
        """Send due operations while clients are free, and set the timer for the next operation."""
        schedule, free = self._schedule, self._free
        if schedule is None:
            return
        while free:
            wait_ns = schedule.next_ns() - perf_counter_ns()
            if wait_ns > 0:
                signal.setitimer(signal.ITIMER_REAL, max(TICK_SECONDS, wait_ns / 1e9))
                return
            free.popleft().send_due(schedule.take())


class Load:
    """One measurement of one `--operation`: its clients and their results."""

    def __init__(
        self,
        commands: Commands,
        operation: str,
        server_lists: Sequence[Sequence[Address]],
        pipeline: int,
        rate: float | None,
        greeting: Sequence[bytes] = (),
    ) -> None:
        """Create one client for each list in `server_lists`; the client tries those servers in order.

        `greeting` has the encoded AUTH and SELECT, if any. A client waits for the reply to each.
        """
        self.greeting = greeting
        self.operation = operation
        self.sources = [commands.source(kind) for kind in OPERATIONS[operation]]
        self.tallies = [Tally(kind) for kind in OPERATIONS[operation]]
        self.pace: ClosedLoop | FixedRate = ClosedLoop() if rate is None else FixedRate(rate)
        self.answered_ns = 0
        """When the last successful answer came."""
        self.seconds = 0.0
        """Duration of the measurement, up to the last reply; 0 until it has finished."""
        self.measuring = False
        """True from the first command until the wait for the last replies ends."""
        self.left = 0.0
        """Seconds remaining in the measurement."""
        self._pipeline = pipeline
        self._clients = [Client(self, servers) for servers in server_lists]
        self._ending = False
        self._reconnecting: set[asyncio.Task[None]] = set()
        self._failure: ProtocolError | None = None

    @property
    def placement(self) -> dict[str, int]:
        """How many clients each server has."""
        servers = [format_address(*client.server) for client in self._clients]
        return {server: servers.count(server) for server in dict.fromkeys(servers)}

    async def run(self, seconds: float, interrupted: asyncio.Event, show: Callable[[Load], None]) -> None:
        """Connect, measure, await the last answers, and close. `show` is called every second."""
        try:
            for first in range(0, len(self._clients), CONNECT_TOGETHER):
                some = self._clients[first : first + CONNECT_TOGETHER]
                await asyncio.gather(*(client.connect() for client in some))
            begun_ns = perf_counter_ns()
            self.measuring = True
            self.pace.begin()
            for client in self._clients:
                self.pace.free(client, self._pipeline)
            await self._wait(seconds, interrupted, show)
            self.pace.stop()
            stopped_ns = perf_counter_ns()
            await self._drain()
            self.seconds = (max(stopped_ns, self.answered_ns) - begun_ns) / 1e9
        finally:
            self.measuring = False
            self.pace.stop()
            await self._close()
        if self._failure is not None:
            raise self._failure

    async def _wait(self, seconds: float, interrupted: asyncio.Event, show: Callable[[Load], None]) -> None:
        loop = asyncio.get_running_loop()
        end = loop.time() + seconds
        while self._failure is None and (left := end - loop.time()) > 0:
            with suppress(TimeoutError):
                await asyncio.wait_for(interrupted.wait(), min(1.0, left))
                return
            self.left = max(0.0, end - loop.time())
            show(self)

    async def _drain(self) -> None:
        """Wait for the outstanding replies, and count the commands that get none as failed."""
        loop = asyncio.get_running_loop()
        end = loop.time() + DRAIN_SECONDS
        # Poll, because setting an `asyncio.Event` would add work to every reply.
        while loop.time() < end and any(client.sent for client in self._clients):  # noqa: ASYNC110
            await asyncio.sleep(0.005)
        now = perf_counter_ns()
        for client in self._clients:
            for since, which, count in client.sent:
                self.tallies[which].fail(f"unanswered after {(now - since) / 1e9:.1f} s", count)
            client.sent.clear()

    async def _close(self) -> None:
        self._ending = True
        for client in self._clients:
            if client.transport is not None:
                client.transport.abort()
        for task in self._reconnecting:
            task.cancel()
        await asyncio.gather(*self._reconnecting, return_exceptions=True)
        # Wait until the aborted connections are closed: asyncio calls `connection_lost` only in the next
        # iteration of the event loop.
        while any(client.transport is not None for client in self._clients):  # noqa: ASYNC110
            await asyncio.sleep(0)
        for tally in self.tallies:
            tally.turn()

    def broken(self, client: Client, error: ProtocolError) -> None:
        """Abort the measurement after a protocol error."""
        self._failure = ProtocolError(f"{format_address(*client.server)}: {error}")
        if client.transport is not None:
            client.transport.abort()

    def lost(self, client: Client) -> None:
        """Count a lost connection's unanswered commands as failed, and reconnect."""
        self.pace.forget(client)
        if self._ending or self._failure is not None:
            return
        for _, which, count in client.sent:
            self.tallies[which].fail("disconnected before the answer came", count)
        client.sent.clear()
        task = asyncio.get_running_loop().create_task(self._reconnect(client))
        self._reconnecting.add(task)
        task.add_done_callback(self._reconnecting.discard)

    async def _reconnect(self, client: Client) -> None:
        while not self._ending:
            try:
                await client.connect()
            except NoServer, CommandError:
                await asyncio.sleep(AGAIN_SECONDS)
            else:
                self.pace.free(client, self._pipeline)
                return
