"""The delivery latency of Pub/Sub and blocking commands, and the cost of blocked clients.

    python benchmarks/waiters.py --seconds 10

* messages: subscribers and publishers are spread over three nodes. Measures the time from PUBLISH to
  delivery, first with a channel per subscriber and then with a few messages to all of them.
* idle: clients block in BLPOP without a timeout while nothing happens. The nodes' CPU time and log entries
  are compared with those of an equal period without these clients.
* elements: a client of one node pushes an element to a client blocked at another. The latency is compared
  with that of a SET.
* watchers: clients block in CHANGES, each on its own prefix, while 64 clients set other keys. The rate is
  compared with that of a cluster without watchers.

The exit status is 1 if a message was lost. A missed target is only printed.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import resource
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from statistics import median

import hiredis
import uvloop

from appends import Connection
from harness import (
    BenchError,
    Machine,
    cpu_seconds,
    pack_command,
    raft_fact,
    resp_call,
    run_main,
    split_address,
)
from loads import load_resp
from report import print_rows
from systems import Ours

P99_MS_MAX = 20.0
IDLE_SHARE_MAX = 0.01
"""The target: the share of one CPU that all blocked clients may cost, summed over the nodes."""
POP_TIMES_MAX = 2.0
"""The target: the time from push to pop, as a multiple of a SET's latency."""
WATCHED_SHARE_MIN = 0.8
"""The target: the SET rate with watchers, as a fraction of that without."""
TURN_SECONDS = 0.25
WARM_UP_SECONDS = 1.0
BROADCASTS = 20
"""Messages a second that go to all subscribers."""
CONNECTS_AT_ONCE = 100
CLIENTS_PER_ADDRESS = 4_000
ANSWER_SECONDS = 30.0
PAUSE_SECONDS = 0.005
"""The pause before a push, so that the consumer is blocked, and before a SET, so that the nodes are
as idle.
"""


class Listener(asyncio.Protocol):
    """A connection that passes every reply to a callback."""

    def __init__(self, take: Callable[[object], None]) -> None:
        self._take = take
        self._reader = hiredis.Reader()

    def data_received(self, data: bytes) -> None:
        """Parse replies and pass them on. Raises BenchError on an error reply."""
        self._reader.feed(data)
        while (reply := self._reader.gets()) is not False:
            if isinstance(reply, Exception):
                raise BenchError(f"a client that waits was told: {reply}")
            self._take(reply)


async def connect(
    addresses: Sequence[str], count: int, take: Callable[[object], None], command: Callable[[int], bytes]
) -> list[asyncio.Transport]:
    """Open connections, spread over the nodes, each of which sends one command."""
    loop = asyncio.get_running_loop()
    found: list[asyncio.Transport] = []

    async def open_one(number: int) -> None:
        host, port = split_address(addresses[number % len(addresses)])
        source = f"127.0.0.{2 + number // CLIENTS_PER_ADDRESS}", 0
        transport, _ = await loop.create_connection(lambda: Listener(take), host, port, local_addr=source)
        transport.write(command(number))
        found.append(transport)

    for start in range(0, count, CONNECTS_AT_ONCE):
        numbers = range(start, min(start + CONNECTS_AT_ONCE, count))
        await asyncio.gather(*[open_one(number) for number in numbers])
    return found


class Messages:
    """Subscribers that record the latency of each message."""

    def __init__(self, addresses: Sequence[str], subscribers: int) -> None:
        self.addresses, self.subscribers = addresses, subscribers
        self._ready = 0
        self._ages: list[float] = []

    def _take(self, reply: object) -> None:
        now = time.monotonic()
        assert isinstance(reply, list)
        if reply[0] == b"message":
            self._ages.append(now - float(reply[2]))
        else:
            self._ready += 1

    async def run(self, rate: int, seconds: float) -> list[list[str]]:
        """Measure with a channel per subscriber and with one shared channel, and return the table rows."""
        listeners = await connect(
            self.addresses,
            self.subscribers,
            self._take,
            lambda number: pack_command("SUBSCRIBE", f"channel:{number}", "all"),
        )
        await until(lambda: self._ready == 2 * self.subscribers, "all to subscribe")
        publishers = await connect(self.addresses, len(self.addresses), lambda reply: None, lambda _: b"")
        rows = []
        for name, channel, some, heard in (
            ("a channel each", "channel:%d", rate, 1),
            ("one for all", "all", BROADCASTS, self.subscribers),
        ):
            await self._publish(publishers, channel, some, WARM_UP_SECONDS, heard)
            ages = sorted(await self._publish(publishers, channel, some, seconds, heard))
            times = [ages[int(len(ages) * share)] * 1e3 for share in (0.5, 0.99)]
            rows.append(
                [name, f"{some:,}", f"{some * heard:,}", *(f"{t:.1f}" for t in (*times, ages[-1] * 1e3))]
            )
        for transport in (*listeners, *publishers):
            transport.close()
        return rows

    async def _publish(
        self, publishers: Sequence[asyncio.Transport], channel: str, rate: int, seconds: float, heard: int
    ) -> list[float]:
        """Send messages at an even pace, and return how long each took to each subscriber."""
        self._ages = []
        count, begin = int(rate * seconds), time.monotonic()
        for number in range(count):
            if (pause := begin + number / rate - time.monotonic()) > 0:
                await asyncio.sleep(pause)
            to = channel % (number % self.subscribers) if "%" in channel else channel
            publishers[number % len(publishers)].write(pack_command("PUBLISH", to, repr(time.monotonic())))
        await until(lambda: len(self._ages) == count * heard, "all messages to arrive")
        return self._ages


async def until(condition: Callable[[], bool], what: str) -> None:
    """Poll until the condition holds. Raises BenchError on timeout."""
    deadline = time.monotonic() + ANSWER_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise BenchError(f"gave up waiting for {what}")
        await asyncio.sleep(0.01)


async def idle(ours: Ours, seconds: float) -> tuple[float, int]:
    """Sleep, and return the share of a CPU that the nodes used and the number of log entries added
    meanwhile.
    """
    pids = [pid for some in ours.pids().values() for pid in some]
    address = ours.leader_address()
    before, began, entries = (
        sum(map(cpu_seconds, pids)),
        time.monotonic(),
        raft_fact(address, "raft_last_index"),
    )
    await asyncio.sleep(seconds)
    share = (sum(map(cpu_seconds, pids)) - before) / (time.monotonic() - began)
    return share, raft_fact(address, "raft_last_index") - entries


async def wait_idly(ours: Ours, waiters: int, seconds: float) -> tuple[list[list[str]], float, int]:
    """Compare the nodes' idle cost without and with blocked clients."""
    alone, alone_entries = await idle(ours, seconds)
    waiting = await connect(
        ours.cluster.servers,
        waiters,
        lambda reply: None,
        lambda number: pack_command("BLPOP", f"q:{number}", "0"),
    )
    await asyncio.sleep(2 * WARM_UP_SECONDS)
    share, entries = await idle(ours, seconds)
    for transport in waiting:
        transport.close()
    rows = [["none", f"{alone:.2%}", str(alone_entries)], [f"{waiters:,}", f"{share:.2%}", str(entries)]]
    return rows, share - alone, entries


async def pass_on(ours: Ours, seconds: float) -> tuple[list[list[str]], float]:
    """Push at each node and pop at the next one; return the rows and the worst ratio to a SET."""
    rows, worst = [], 0.0
    servers, leader = ours.cluster.servers, ours.leader_address()
    for place, address in enumerate(servers):
        other = servers[(place + 1) % len(servers)]
        producer, consumer = await Connection.open(address), await Connection.open(other)
        sets, pops = [], []
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            await asyncio.sleep(PAUSE_SECONDS)
            began = time.monotonic()
            await asyncio.ensure_future(producer.call("SET", "key", "value"))
            sets.append(time.monotonic() - began)
            popped = asyncio.ensure_future(consumer.call("BLPOP", "queue", "0"))
            await asyncio.sleep(PAUSE_SECONDS)
            began = time.monotonic()
            pushed = asyncio.ensure_future(producer.call("RPUSH", "queue", "element"))
            await popped
            pops.append(time.monotonic() - began)
            await pushed
        producer.close()
        consumer.close()
        ratio = median(pops) / median(sets)
        worst = max(worst, ratio)
        ways = ["leader" if one == leader else "follower" for one in (address, other)]
        rows.append(
            [" to ".join(ways), f"{median(sets) * 1e3:.2f}", f"{median(pops) * 1e3:.2f}", f"{ratio:.2f}"]
        )
    return rows, worst


async def measure_messages(ours: Ours, options: argparse.Namespace) -> list[str]:
    """Measure the latency of messages, and return the missed targets."""
    messages = Messages(ours.cluster.servers, options.subscribers)
    rows = await messages.run(options.rate, options.seconds)
    headings = ("messages/s", "received/s", "p50 ms", "p99 ms", "longest ms")
    print_rows(f"{options.subscribers:,} subscribers", headings, rows)
    return [f"one of 100 messages took {rows[0][4]} ms"] if float(rows[0][4]) > P99_MS_MAX else []


async def measure_idle(ours: Ours, options: argparse.Namespace) -> list[str]:
    """Measure the cost of blocked clients, and return the missed targets."""
    rows, share, entries = await wait_idly(ours, options.waiters, options.seconds)
    print_rows("clients in BLPOP", ("of a processor, all nodes", "log entries"), rows)
    wrong = [f"clients that wait take {share:.1%} of a processor"] if share > IDLE_SHARE_MAX else []
    return [*wrong, f"clients that wait made {entries} log entries"] if entries else wrong


async def measure_elements(ours: Ours, options: argparse.Namespace) -> list[str]:
    """Measure the latency from push to blocking pop, and return the missed targets."""
    rows, ratio = await pass_on(ours, options.seconds)
    print_rows("from push to pop", ("SET ms", "push to pop ms", "times"), rows)
    return [f"from push to pop takes {ratio:.1f} times as long as a SET"] if ratio > POP_TIMES_MAX else []


async def measure_watchers(ours: Ours, options: argparse.Namespace) -> list[str]:
    """Measure how much watchers slow down writes, and return the missed targets."""
    with (
        tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name,
        Ours(Path(name) / "watched") as watched,
    ):
        told: list[object] = []
        watchers = await watch(watched, options.waiters, told.append)
        pairs = [
            [load_resp([one.leader_address()], "SET", 64, 1, TURN_SECONDS).rate for one in (ours, watched)]
            for _ in range(round(options.seconds / TURN_SECONDS) or 1)
        ]
        resp_call(watched.leader_address(), "SET", prefix(0), "value")
        await until(lambda: len(told) == 1, "a watcher to hear of its key")
        for transport in watchers:
            transport.close()
    ratio = median(second / first for first, second in pairs)
    rates = [f"{median(column):,.0f}" for column in zip(*pairs, strict=True)]
    print_rows(
        "watchers", ("SET/s without", "with", "ratio"), [[f"{options.waiters:,}", *rates, f"{ratio:.2f}"]]
    )
    return [f"watchers leave {ratio:.0%} of the SETs"] if ratio < WATCHED_SHARE_MIN else []


def prefix(number: int) -> str:
    """Return a watcher's prefix. Prefixes start like the load's keys, and vary in length."""
    return f"key:{number}:"


async def watch(ours: Ours, count: int, take: Callable[[object], None]) -> list[asyncio.Transport]:
    """Connect watchers to all nodes, each blocked in CHANGES."""
    servers = ours.cluster.servers
    with contextlib.suppress(BenchError):
        resp_call(servers[0], "CHANGES", "", "$")  # fails, but turns on the recording of changes
    await asyncio.sleep(WARM_UP_SECONDS)
    found = await connect(
        servers, count, take, lambda number: pack_command("CHANGES", "BLOCK", "0", prefix(number), "$")
    )
    await asyncio.sleep(2 * WARM_UP_SECONDS)
    return found


PARTS = {
    "messages": measure_messages,
    "idle": measure_idle,
    "elements": measure_elements,
    "watchers": measure_watchers,
}


async def measure(ours: Ours, options: argparse.Namespace) -> list[str]:
    """Run the selected parts, and return the missed targets."""
    return [sentence for part in options.only for sentence in await PARTS[part](ours, options)]


def parse_options(arguments: Sequence[str] | None = None) -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--subscribers", type=int, default=1_000, help="default 1,000")
    parser.add_argument("--rate", type=int, default=1_000, help="messages a second (default 1,000)")
    parser.add_argument("--waiters", type=int, default=10_000, help="in BLPOP or CHANGES (default 10,000)")
    parser.add_argument("--seconds", type=float, default=10.0, help="for each measurement (default 10)")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), help="parts to measure")
    options = parser.parse_args(arguments)
    if min(options.subscribers, options.rate, options.waiters, options.seconds) <= 0:
        parser.error("numbers must be positive")
    return options


def main() -> None:
    """Run the benchmark, and print the missed targets."""
    options = parse_options()
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-") as name:
        for line in Machine.inspect(Path(name)).lines():
            print(line)
        with (
            Ours(Path(name) / "ours") as ours,
            asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner,
        ):
            wrong = runner.run(measure(ours, options))
    for sentence in wrong:
        print(f"MISSED: {sentence}")


if __name__ == "__main__":
    run_main(main)
