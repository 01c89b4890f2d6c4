"""Two nodes and their clients in one process, under a virtual clock, so that the work of a load repeats.

    python benchmarks/counted_cluster.py [--restarted] LOAD...

`instructions.py` runs this under callgrind, also with earlier releases, so it uses only what all of them
have. Sockets, the event loop and the WAL's thread are real. Time passes only between rounds of commands, so a
slow machine adds no ticks and no heartbeats. With a third node, the work would depend on which follower the
leader happens to find faster. With `--restarted`, the nodes have started from a checkpoint.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import heapq
import itertools
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any, NamedTuple, cast

import uvloop
from msgspec import structs

MARK = "getloadavg"
"""A function of the C library that is called before and after each load, and at no other time."""
RESTARTED = "--restarted"
VALUE = b"x" * 256
WARM_ROUNDS = 10
SETTLE_SECONDS = 0.15
IDLE_SECONDS = 0.05
"""After this much real time without any work, the clock moves on, since a node must be waiting for a
timer."""
SCRIPT = (
    b"if redis.call('get', KEYS[1]) == ARGV[1] then return 0 end redis.call('set', KEYS[1], 'a') return 1"
)
LOOP = b"for i = 1, 1500 do redis.call('get', KEYS[1]) end return 1"
RANK = b"redis.call('zincrby', KEYS[1], 1, ARGV[1]) return redis.call('zcard', KEYS[1])"


def encode(*commands: str) -> bytes:
    """Encode commands in RESP. `KEY`, `VALUE` and scripts' names are placeholders; KEY's number is open."""
    out = b""
    for command in commands:
        out += b"*%d\r\n" % len(words := command.encode().split())
        for word in words:
            text = {b"VALUE": VALUE, b"SCRIPT": SCRIPT, b"LOOP": LOOP, b"RANK": RANK}.get(word, word)
            out += b"$8\r\nkey%05d\r\n" if word == b"KEY" else b"$%d\r\n%b\r\n" % (len(text), text)
    return out


class Login(NamedTuple):
    """What a client sends when it has connected."""

    commands: tuple[str, ...] = ()
    has_session: bool = False


BARE = Login()
CLERK = Login(("SELECT 1", "CLERK HELLO", "HEARTBEAT"), has_session=True)
USER = Login(("AUTH app secret", *CLERK.commands), has_session=True)
ADD_USER = "ACL SETUSER app on >secret ~key* +@read +@write +@connection"


class Load(NamedTuple):
    """In each round, every client sends `request` `depth` times and waits for as many `reply`s."""

    request: bytes
    reply: bytes
    clients: int
    depth: int
    rounds: int
    round_us: int
    """How far the clock moves after a round: about as long as it takes in a real cluster."""
    login: Login = BARE
    data: tuple[str, ...] = ()
    """The commands that store what it reads."""

    @property
    def commands(self) -> int:
        """The number of requests in all rounds."""
        return self.rounds * self.clients * self.depth


SET, OK = encode("SET KEY VALUE"), b"+OK\r\n"
GET, FOUND = encode("GET KEY"), b"$256\r\n%b\r\n" % VALUE
JOB = encode(
    "MULTI", "HSET job data VALUE", "EXPIRE job 99", "RPUSH jobs KEY", "LPOP jobs", "DEL job", "EXEC"
)
JOB_DONE = OK + 5 * b"+QUEUED\r\n" + b"*5\r\n:1\r\n:1\r\n:1\r\n$8\r\nkey00000\r\n:1\r\n"
SETS = tuple(f"SADD {key} {' '.join(map(str, range(1_000)))}" for key in "ab")
MEMBERS = [f"key{number:05}" for number in range(1_000)]
LARGE_SCRIPT, LARGE_COMMAND = "large sorted set: EVAL, 1 client x 16", "large list: LMOVE, 1 client x 16"
"""They have many rounds, since the follower may apply the last few while they are counted, or later."""
LOADS = {
    "SET, 1 client": Load(SET, OK, 1, 1, 100, 500),
    "SET, 64 clients": Load(SET, OK, 64, 1, 5, 5_000),
    "SET, 16 clients x 16": Load(SET, OK, 16, 16, 3, 10_000),
    "GET, 1 client": Load(GET, FOUND, 1, 1, 100, 250),
    "GET, 64 clients": Load(GET, FOUND, 64, 1, 8, 2_500),
    "GET, 16 clients x 16": Load(GET, FOUND, 16, 16, 4, 5_000),
    "session in database 1: SET, 1 client": Load(SET, OK, 1, 1, 100, 500, CLERK),
    "session in database 1: SET, 64 clients": Load(SET, OK, 64, 1, 5, 5_000, CLERK),
    "session in database 1: SET, 16 clients x 16": Load(SET, OK, 16, 16, 3, 10_000, CLERK),
    "session in database 1: GET, 64 clients": Load(GET, FOUND, 64, 1, 8, 2_500, CLERK),
    "named user: SET, 4 clients x 16": Load(SET, OK, 4, 16, 8, 2_500, USER),
    "named user: GET, 4 clients x 16": Load(GET, FOUND, 4, 16, 8, 2_500, USER),
    "MULTI, 1 client": Load(JOB, JOB_DONE, 1, 1, 90, 1_000),
    LARGE_COMMAND: Load(
        encode("LMOVE ring ring LEFT RIGHT"),
        b"$8\r\nkey00000\r\n",
        1,
        16,
        120,
        1_500,
        data=(f"RPUSH ring {' '.join(MEMBERS)}",),
    ),
    LARGE_SCRIPT: Load(
        encode("EVAL RANK 1 ranks KEY"),
        b":1000\r\n",
        1,
        16,
        96,
        2_500,
        data=(f"ZADD ranks 0 {' 0 '.join(MEMBERS)}",),
    ),
    "EVAL, 1 client": Load(encode("EVAL SCRIPT 1 KEY b"), b":1\r\n", 1, 1, 30, 1_000),
    "read of 2 ms: SINTERCARD, 16 clients": Load(
        encode("SINTERCARD 2 a b"), b":1000\r\n", 16, 1, 1, 32_000, data=SETS
    ),
    "read of 7 ms: EVAL_RO, 1 client": Load(encode("EVAL_RO LOOP 1 KEY"), b":1\r\n", 1, 1, 5, 7_000),
}
"""EVAL shortens the values, and a long read changes how a node schedules reads. So they come last."""
KEYS = 256


class VirtualLoop(uvloop.Loop):
    """An event loop whose timers, like all clocks of the process, follow `advance`."""

    __module__ = "uvloop"  # by which a node tunes its garbage collector

    def __init__(self) -> None:
        super().__init__()
        self.ns = 10**12
        self._timers: list[tuple[float, int, asyncio.TimerHandle]] = []
        self._numbers = itertools.count()
        began = time.time_ns()
        clocks: dict[str, Callable[..., float]] = {
            "monotonic": self.time,
            "perf_counter": self.time,
            "perf_counter_ns": lambda: self.ns,
            "clock_gettime_ns": lambda _: self.ns,
            "time_ns": lambda: began + self.ns - 10**12,
        }
        vars(time).update(clocks)

    def time(self) -> float:
        """Return the virtual time."""
        return self.ns / 1e9

    def call_later(self, delay: float, callback: Any, *args: Any, context: Any = None) -> Any:  # type: ignore[override]
        """Set a virtual timer. `call_at` ends up here too."""
        timer = asyncio.TimerHandle(self.time() + delay, callback, args, self, context)
        heapq.heappush(self._timers, (timer.when(), next(self._numbers), timer))
        return timer

    def _timer_handle_cancelled(self, timer: asyncio.TimerHandle) -> None:
        """Leave the timer in the heap."""

    def advance(self, us: int) -> None:
        """Let time pass."""
        self.ns += 1_000 * us
        while self._timers and self._timers[0][0] <= self.time():
            self.call_soon(_fire, heapq.heappop(self._timers)[2])

    def advance_when_idle(self, us: int, seconds: float, cpu_seconds: float = 0.0) -> None:
        """From now on, let time pass whenever the process has been nearly idle for `seconds`."""
        if time.process_time() - cpu_seconds < seconds / 100:
            self.advance(us)
        super().call_later(seconds, self.advance_when_idle, us, seconds, time.process_time())

    async def hurry(self, task: asyncio.Future[Any]) -> Any:
        """Let time pass quickly until a task is done, and return its result."""
        while not task.done():
            self.advance(5_000)
            super().call_later(0.001, (pause := asyncio.Event()).set)
            await pause.wait()
        return task.result()


def _fire(timer: asyncio.TimerHandle) -> None:
    if not timer.cancelled():
        timer._run()


class Connection:
    """A client's connection, and its session if it has one."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self.transport = transport
        self.session = ""
        self._sequence = 1

    def pipeline(self, load: Load, keys: Iterator[int]) -> bytes:
        """Return the requests of one round. In a session, each SET is wrapped as a Clerk wraps its `put`."""
        requests = [load.request] * load.depth
        if self.session and load.request == SET:
            first = self._sequence
            self._sequence += load.depth
            numbers = range(first, self._sequence)
            requests = [encode(f"ONCE {self.session} {number} {first} SET KEY VALUE") for number in numbers]
        return b"".join(request % next(keys) if b"%" in request else request for request in requests)


Round = list[tuple[asyncio.Transport, bytes]]


class Clients:
    """The clients of a cluster."""

    def __init__(self, loop: VirtualLoop) -> None:
        self.loop = loop
        self._connections: dict[Login, list[Connection]] = {}
        """The connections to the leader. The last one of `BARE` is to the follower."""
        self._missing = 0
        self._received: list[bytes] = []
        self._done: asyncio.Future[None] = loop.create_future()

    def connection_made(self, transport: asyncio.Transport) -> None:
        """Ignore the start of a connection."""

    def connection_lost(self, error: Exception | None) -> None:
        """Ignore the end of a connection."""

    def eof_received(self) -> None:
        """Ignore the end of a connection."""

    def data_received(self, data: bytes) -> None:
        """Take replies."""
        while data.startswith(b"-HEARTBEAT"):
            data = data.partition(b"\n")[2]
        self._received.append(data)
        self._missing -= len(data)
        if (self._missing <= 0 or data.startswith(b"-")) and not self._done.done():
            self._done.set_result(None)

    async def connect(self, address: str, login: Login) -> Connection:
        """Add a connection."""
        host, _, port = address.rpartition(":")
        transport, _ = await self.loop.create_connection(
            lambda: cast(asyncio.Protocol, self), host, int(port)
        )
        connection = Connection(cast(asyncio.Transport, transport))
        self._connections.setdefault(login, []).append(connection)
        for command in login.commands:
            await self.ask(connection, command)
        if login.has_session:
            nonce = sum(map(len, self._connections.values()))
            connection.session = (await self.ask(connection, f"SESSION OPEN {nonce} 600000")).split()[1]
        return connection

    async def ask(self, connection: Connection, command: str) -> str:
        """Return the short reply to a command, which must succeed."""
        await self._exchange([(connection.transport, encode(command))], 1)
        reply = b"".join(self._received).decode("latin-1")
        assert not reply.startswith("-"), reply
        return reply

    def _exchange(self, requests: Round, reply_bytes: int) -> asyncio.Future[None]:
        self._missing = reply_bytes
        self._received = []
        self._done = self.loop.create_future()
        for transport, data in requests:
            transport.write(data)
        return self._done

    async def settle(self) -> None:
        """Let each load begin at the same point of the nodes' timers.

        A follower asks for a read index once a second, and a read restarts that timer.
        """
        read = Load(encode("EXISTS KEY"), b":1\r\n", 1, 1, 0, 0)
        await self.loop.hurry(self.loop.create_task(self.run(read, 1, -1)))
        await self.loop.hurry(self.loop.create_task(asyncio.sleep(SETTLE_SECONDS)))

    async def run(self, load: Load, rounds: int, first: int = 0) -> None:
        """Run rounds of a load on the connections from `first` on."""
        await self.play(load, self.prepare(load, rounds, first))

    def prepare(self, load: Load, rounds: int, first: int = 0) -> list[Round]:
        """Encode rounds of a load in advance, so that this work is not counted."""
        keys = itertools.cycle(range(KEYS))
        connections = self._connections[load.login][first:][: load.clients]
        return [[(one.transport, one.pipeline(load, keys)) for one in connections] for _ in range(rounds)]

    async def play(self, load: Load, rounds: list[Round]) -> None:
        """Send prepared rounds, and check the size of their replies."""
        for requests in rounds:
            await self._exchange(requests, load.clients * load.depth * len(load.reply))
            assert not self._missing, self._received
            self.loop.advance(load.round_us)


async def start(loop: VirtualLoop, directory: str, addresses: list[str]) -> list[Any]:
    """Start two nodes, and return the leader and the follower."""
    from balsadb import Node
    from balsadb.server.config import make_config

    members = ",".join(f"{node}={addresses[1 + node]}" for node in (1, 2))
    nodes = []
    for node, address in enumerate(addresses[:2], 1):
        config = make_config(
            {"id": node, "data_dir": f"{directory}/{node}", "listen": address, "cluster": members}
        )
        nodes.append(Node(structs.replace(config, http_listen=None)))
        await loop.hurry(loop.create_task(nodes[-1].__aenter__()))
    # The election, the cluster's id and its feature level.
    await loop.hurry(loop.create_task(asyncio.sleep(3)))
    return sorted(nodes, key=lambda node: node.status().role != "leader")


async def stop_with_checkpoints(loop: VirtualLoop, nodes: list[Any]) -> None:
    """Stop nodes once they have a key on disk. A node that starts without any knows that it caches all."""
    clients = Clients(loop)
    for node in nodes:
        connection = await clients.connect(node.config.listen, BARE)
        for command in "SET kept VALUE", "RAFT SNAPSHOT":
            await loop.hurry(loop.create_task(clients.ask(connection, command)))
        while not node.replica.store.base.metadata:
            await loop.hurry(loop.create_task(asyncio.sleep(0.01)))
        connection.transport.close()
    for node in reversed(nodes):
        await loop.hurry(loop.create_task(node.__aexit__(None, None, None)))


@contextlib.asynccontextmanager
async def cluster(
    loop: VirtualLoop, directory: str, loads: list[Load], is_restarted: bool
) -> AsyncIterator[Clients]:
    """Start two nodes, connect the clients of some loads, and write the keys."""
    with contextlib.ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(4)]
        addresses = [f"127.0.0.1:{one.getsockname()[1]}" for one in held]
    if is_restarted:
        await stop_with_checkpoints(loop, await start(loop, directory, addresses))
    leader, follower = nodes = await start(loop, directory, addresses)
    assert not is_restarted or not any(node.replica.store.table.complete for node in nodes)
    clients = Clients(loop)
    loop.advance_when_idle(1_000, IDLE_SECONDS)
    for login in dict.fromkeys([BARE, *[load.login for load in loads]]):
        if login is USER:
            await clients.ask(await clients.connect(leader.config.listen, BARE), ADD_USER)
        for _ in range(max(load.clients for load in LOADS.values() if load.login is login)):
            await clients.connect(leader.config.listen, login)
        await clients.run(Load(SET, OK, 4, 16, 0, 5_000, login), KEYS // 64)
    for command in [command for load in loads for command in load.data]:
        await clients.ask(await clients.connect(leader.config.listen, BARE), command)
    await clients.connect(follower.config.listen, BARE)
    yield clients


async def count(names: list[str], directory: str, is_restarted: bool) -> None:
    """Run loads between calls of `MARK`, with callgrind's instrumentation on."""
    loop = cast(VirtualLoop, asyncio.get_running_loop())
    async with cluster(loop, directory, [LOADS[name] for name in names], is_restarted) as clients:
        for name in names:
            await clients.run(LOADS[name], WARM_ROUNDS)
        await clients.run(LOADS["SET, 64 clients"], KEYS // 64)
        await clients.settle()  # with the next one, a node forgets that it had long reads
        switch = ["vgdb", f"--pid={os.getpid()}", "instrumentation", "on"]
        await asyncio.to_thread(subprocess.run, switch, check=True, capture_output=True)
        for name in names:
            await clients.settle()
            await clients.run(LOADS[name], 1)
            rounds = clients.prepare(LOADS[name], LOADS[name].rounds)
            gc.collect(1)
            getattr(os, MARK)()
            await clients.play(LOADS[name], rounds)
            getattr(os, MARK)()


def make_loop() -> VirtualLoop:
    """Make the loop, before any module of a node has imported a clock."""
    os.fdatasync = os.fsync = lambda _: os.sched_yield()  # type: ignore[assignment]
    sys.setswitchinterval(1_000)  # a thread keeps the GIL until it blocks, however slow the machine is
    return VirtualLoop()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as data:
        make_loop().run_until_complete(
            count([name for name in sys.argv[1:] if name != RESTARTED], data, RESTARTED in sys.argv)
        )
    os._exit(0)  # stopping the nodes would take time
