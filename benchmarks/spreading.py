"""Measures how a spread database scales, and writes the tables about shards into docs/performance.md.

    .venv-native/bin/python benchmarks/spreading.py

Database 0 is on 1, 2, 4 and 8 shards of three nodes each, all on this machine. The exit status is 1 if a
command costs a node 50 % more CPU time than with one shard, or an idle shard logs an entry for a busy one.
"""

from __future__ import annotations

import argparse
import contextlib
import io
import os
import selectors
import signal
import socket
import statistics
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from itertools import count, islice

from balsadb import BlockingClerk
from balsadb.cli.shard.spread import Spread
from balsadb.client.tools.contact import Contact
from balsadb.protocol.hash_slots import SLOTS, key_slot
from balsadb.testing import LocalCluster
from harness import BenchError, cpu_seconds, pack_command, raft_fact, run_main, say, split_address
from restarted import RestartedCluster, restart
from simulated_shards import SimulatedShards
from tables import PAGE, Runs, table, written

VALUE = b"v" * 32
REPLY_BYTES = {"SET": len(b"+OK\r\n"), "GET": len(b"$32\r\n\r\n") + len(VALUE)}
PIPELINE = 500
PACE_SECONDS = 0.1
SHARE = 0.05
"""The share of a core that each node gets in the capped runs."""
SMALL_CLIENTS = 16
DIVIDED_KEYS = 100
COST_MAX = 1.5
"""The most CPU time for a command, as a multiple of that with one shard.

A node with shards computes each key's slot, and probes the other shards. So a `GET`, the cheapest command,
costs 1.3 ± 0.1 times as much with 8 shards. The bound lies two standard errors above that.
"""


class Shard:
    """The nodes of one shard, and keys in its slots."""

    def __init__(self, cluster: LocalCluster, slots: range) -> None:
        cluster.wait_ready()
        leader = cluster.nodes[cluster.wait_leader()]
        self.address = leader.client_address
        self.pids = [
            node.pid or 0 for node in (leader, *[one for one in cluster.running if one is not leader])
        ]
        names = (b"key:%09d" % number for number in count())
        self.keys = list(islice((key for key in names if key_slot(key) in slots), PIPELINE))

    def request(self, operation: str, length: int) -> bytes:
        """Return a pipeline of SET or GET."""
        values = [VALUE] * (operation == "SET")
        return b"".join(pack_command(operation, key, *values) for key in self.keys[:length])


def drive(
    shards: Sequence[Shard], operation: str, clients: int, length: int, seconds: float, pace: float
) -> int:
    """Let each client of each shard send pipelines, one every `pace` seconds; count the commands."""
    size, answered = length * REPLY_BYTES[operation], 0
    with contextlib.ExitStack() as stack, selectors.DefaultSelector() as selector:
        due: list[tuple[float, socket.socket]] = []
        left: dict[socket.socket, int] = {}
        began = time.monotonic()
        for number, shard in enumerate(list(shards) * clients):
            one = stack.enter_context(socket.create_connection(split_address(shard.address), 30))
            selector.register(one, selectors.EVENT_READ, shard.request(operation, length))
            due.append((began + pace * number / (len(shards) * clients), one))
        sent_at = {one: at for at, one in due}
        while due or left:
            now = time.monotonic()
            for at, one in [pair for pair in due if pair[0] <= now]:
                due.remove((at, one))
                one.sendall(selector.get_key(one).data)
                left[one], sent_at[one] = size, at
            events = selector.select(max(0.0, min(at for at, _ in due) - now) if due else 30)
            if not (events or due):
                raise BenchError("a shard does not answer")
            for key, _ in events:
                assert isinstance(key.fileobj, socket.socket)
                one, data = key.fileobj, key.fileobj.recv(1 << 20)
                if not data or b"-" in data:
                    raise BenchError(f"a shard has answered {data[:200]!r}")
                left[one] -= len(data)
                if not left[one]:
                    del left[one]
                    answered += length
                    if time.monotonic() + pace < began + seconds:
                        due.append((sent_at[one] + pace, one))
    return answered


def used(shards: Sequence[Shard]) -> tuple[float, float]:
    """Return the CPU seconds so far of all leaders, and half of those of all followers."""
    followers = sum(cpu_seconds(pid) for shard in shards for pid in shard.pids[1:])
    return sum(cpu_seconds(shard.pids[0]) for shard in shards), followers / 2


@contextlib.contextmanager
def capped(pids: Sequence[int]) -> Iterator[None]:
    """Hold each process to `SHARE` of a core meanwhile, by stopping it whenever it has used more."""
    stop, began = threading.Event(), time.monotonic()
    before = {pid: cpu_seconds(pid) for pid in pids}

    def hold() -> None:
        stopped: set[int] = set()
        while not stop.wait(0.004):
            allowed = SHARE * (time.monotonic() - began)
            over = {pid for pid in pids if cpu_seconds(pid) - before[pid] > allowed}
            for pid in over ^ stopped:
                os.kill(pid, signal.SIGSTOP if pid in over else signal.SIGCONT)
            stopped = over

    thread = threading.Thread(target=hold)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


class Tables:
    """The results, by the name of their place in the page."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        self.runs: dict[str, Runs] = {name: {} for name in ("cpu", "rates", "dividing", "simulated")}

    def add(self, name: str, row: str, shards: int, value: float) -> None:
        """Record one run."""
        self.runs[name].setdefault((row, str(shards)), []).append(value)

    def measure(self, shards: Sequence[Shard], clerk: BlockingClerk[bytes]) -> None:
        """Make one run of each figure."""
        size, seconds = len(shards), self.seconds
        for operation in REPLY_BYTES:
            before, commands = used(shards), drive(shards, operation, 1, PIPELINE, seconds, PACE_SECONDS)
            for role, old, new in zip(("leader", "follower"), before, used(shards), strict=True):
                if operation == "SET" or role == "leader":
                    self.add("cpu", f"`{operation}`, µs of a {role}", size, 1e6 * (new - old) / commands)
        self._measure_idle(shards)
        with capped([pid for shard in shards for pid in shard.pids]):
            began, commands = time.monotonic(), drive(shards, "SET", 2, PIPELINE // 2, 2 * seconds, 0)
            self.add(
                "rates",
                f"each node capped to {SHARE:.0%} of a core",
                size,
                commands / (time.monotonic() - began),
            )
        began, commands = time.monotonic(), drive(shards, "SET", 2, PIPELINE // 2, seconds / 2, 0)
        self.add("rates", "not capped, on two cores", size, commands / (time.monotonic() - began))
        before, commands = used(shards), drive(shards, "SET", SMALL_CLIENTS // size, 1, seconds / 2, 0)
        row = f"`SET` from {SMALL_CLIENTS} clients in all, µs of the leaders"
        self.add("dividing", row, size, 1e6 * (used(shards)[0] - before[0]) / commands)
        keys = [key for shard in shards for key in shard.keys[: DIVIDED_KEYS // size + 1]][:DIVIDED_KEYS]
        for name, words in ("GET", keys[:1]), ("MGET", keys):
            took = [_timed(clerk, name, *words) for _ in range(50)]
            row = f"`{name}`{f' of {len(words)} keys' * (name == 'MGET')} by a Clerk, p50 in µs"
            self.add("dividing", row, size, 1e6 * statistics.median(took))

    def _measure_idle(self, shards: Sequence[Shard]) -> None:
        for row, busy in ("an idle leader, µs a second", 0), ("the same beside a busy shard", 1):
            if idle := shards[busy:]:
                indexes = [raft_fact(shard.address, "raft_commit_index") for shard in idle]
                before, began = used(idle)[0], time.monotonic()
                drive(shards[:1], "SET", 2, PIPELINE, self.seconds / 2, 0) if busy else time.sleep(
                    self.seconds / 2
                )
                spent = (used(idle)[0] - before) / (time.monotonic() - began) / len(idle)
                self.add("cpu", row, len(shards), 1e6 * spent)
                if indexes != [raft_fact(shard.address, "raft_commit_index") for shard in idle]:
                    raise BenchError("an idle shard has logged an entry")

    def write(self, *names: str) -> None:
        """Print some tables, and write them into the page."""
        for name in names:
            text = table("shards", self.runs[name])
            print(text, end="\n\n", flush=True)
            PAGE.write_text(written(PAGE.read_text(), f"shards-{name}", text))

    def find_excess(self) -> list[str]:
        """Return the costs that are more than `COST_MAX` times those of one shard."""
        medians = {key: statistics.median(runs) for key, runs in self.runs["cpu"].items() if "`" in key[0]}
        return [
            f"{row}, {size} shards"
            for (row, size), us in medians.items()
            if us > COST_MAX * medians[row, "1"]
        ]


def _timed(clerk: BlockingClerk[bytes], *words: str | bytes) -> float:
    began = time.perf_counter()
    clerk.execute(*words)
    return time.perf_counter() - began


def double(home: LocalCluster, clusters: list[LocalCluster]) -> list[LocalCluster]:
    """Spread each shard, and return all in the order of their slots."""
    names = [f"shard-{len(clusters) + at}" for at in range(len(clusters))]
    new = [parent.start_shard(name) for parent, name in zip(clusters, names, strict=True)]
    for name in names:
        with contextlib.redirect_stdout(io.StringIO()):
            Spread(Contact(",".join(home.servers)), name, 0, True, 3, 600).run(dry_run=False, force=True)
    return [one for pair in zip(clusters, new, strict=True) for one in pair]


def _shards(clusters: Sequence[LocalCluster]) -> list[Shard]:
    width = SLOTS // len(clusters)
    return [Shard(one, range(at * width, (at + 1) * width)) for at, one in enumerate(clusters)]


def measure_processes(tables: Tables, sizes: Sequence[int], runs: int) -> None:
    """Measure a cluster of each size. They take turns, and the others are paused meanwhile."""
    with contextlib.ExitStack() as stack:
        families = []
        for size in sizes:
            say(f"starting {size} shards")
            home = stack.enter_context(RestartedCluster(nodes=3, settings={"election-timeout-ms": 3_000}))
            clusters: list[LocalCluster] = [home]
            while len(clusters) < size:
                clusters = double(home, clusters)
            time.sleep(5 * (size > 1))  # the shards learn of each other, and remove their learners
            drive(_shards(clusters), "SET", 1, PIPELINE, 0, 0)
            for one in clusters[1:]:
                restart(one)
            shards = _shards(clusters)
            drive(shards, "SET", 1, PIPELINE, 1, 0)
            families.append((shards, stack.enter_context(BlockingClerk(home.servers))))
            _signal(shards, signal.SIGSTOP)
            stack.callback(_signal, shards, signal.SIGCONT)
        for _ in range(runs):
            for shards, clerk in families:
                _signal(shards, signal.SIGCONT)
                drive(shards, "SET", 1, PIPELINE, 0.5, 0)
                tables.measure(shards, clerk)
                _signal(shards, signal.SIGSTOP)


def _signal(shards: Sequence[Shard], number: signal.Signals) -> None:
    for shard in shards:
        for pid in shard.pids:
            os.kill(pid, number)


def measure_simulated(tables: Tables, most: int) -> None:
    """Count messages and entries while the shards double."""
    simulated = SimulatedShards()
    while True:
        size = len(simulated.world.groups())
        messages, entries = simulated.count_work(100)
        tables.add("simulated", "Raft messages, with heartbeats", size, messages)
        tables.add("simulated", "log entries", size, entries)
        if size >= most:
            return
        simulated.double()


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--shards", type=int, nargs="+", default=[1, 2, 4, 8], choices=[1, 2, 4, 8, 16])
    parser.add_argument("--simulated", type=int, default=32, metavar="SHARDS", help="at most (default 32)")
    parser.add_argument("--runs", type=int, default=14, help="of each figure (default 14)")
    parser.add_argument("--seconds", type=float, default=1.0, help="of each run (default 1)")
    options = parser.parse_args()
    tables = Tables(options.seconds)
    measure_processes(tables, sorted({1, *options.shards}), options.runs)
    tables.write("cpu", "rates", "dividing")
    measure_simulated(tables, options.simulated)
    tables.write("simulated")
    for excess in (too_much := tables.find_excess()):
        print(f"more than {COST_MAX} times the CPU time of one shard: {excess}", file=sys.stderr)
    return int(bool(too_much))


if __name__ == "__main__":
    run_main(main)
