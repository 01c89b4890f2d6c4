"""What scheduled backups cost the clients, and whether each backup can be restored.

    python benchmarks/backups.py --every 60 --seconds 600

Clients set and read keys on three nodes at a fixed rate, while the cluster takes scheduled backups. Latency
is measured from when a command was due, and split by whether the nodes' logs show a backup in progress. One
more client increments a counter, whose value in a backup must lie between what was acknowledged at the
backup's start and at its end. Finally each backup is restored, and a node is started from it.

The exit status is 1 if a client saw an error, if a backup failed or has a wrong count, or if the p99 of all
commands is more than 1.2 times that of the commands between backups.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import re
import statistics
import sys
import tempfile
import time
from array import array
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import hiredis

from balsadb.testing import LocalCluster
from harness import (
    BenchError,
    Machine,
    pack_command,
    resp_call,
    run_main,
    run_output,
    split_address,
)
from loads import VALUE_BYTES, fill
from report import print_rows
from systems import Ours

P99_RATIO_MAX = 1.2
ANSWER_SECONDS = 10.0
RESTORE_SECONDS = 300.0
COUNTER = "backups:count"


@dataclass(frozen=True)
class Backup:
    """A backup that a node has taken, with wall clock times."""

    path: Path
    began: float
    ended: float
    length: int


class Client:
    """Sends commands at a fixed rate over one connection, and records each latency."""

    def __init__(self, address: str, rate: float, keys: int) -> None:
        self._address, self._pause, self._keys = address, 1 / rate, keys
        # Arrays, because the garbage collector would pause all clients to scan an hour's list of tuples.
        self._dues, self._waits = array("d"), array("d")

    def waits(self) -> Iterator[tuple[float, float]]:
        """Return each command's due time and its latency in seconds."""
        return zip(self._dues, self._waits, strict=True)

    async def run(self, until: float) -> None:
        """Send commands until the wall clock time `until`. Raises BenchError at the first error."""
        reader, writer = await asyncio.open_connection(*split_address(self._address))
        replies = hiredis.Reader()
        due = time.time() + random.random() * self._pause
        while due < until:
            await asyncio.sleep(due - time.time())
            writer.write(self._next())
            while (reply := replies.gets()) is False:
                data = await asyncio.wait_for(reader.read(65536), ANSWER_SECONDS)
                if not data:
                    raise BenchError(f"{self._address} closed the connection")
                replies.feed(data)
            if isinstance(reply, Exception):
                raise BenchError(f"{self._address}: {reply}")
            self._dues.append(due)
            self._waits.append(time.time() - due)
            due += self._pause
        writer.close()

    def _next(self) -> bytes:
        key = f"key:{random.randrange(self._keys):012d}"  # as `fill` names them
        return pack_command("GET", key) if random.random() < 0.5 else pack_command("SET", key, VALUE)


class Counter(Client):
    """Increments a counter, whose value is therefore the number of replies so far."""

    def _next(self) -> bytes:
        return pack_command("INCR", COUNTER)

    def acknowledged(self, at: float) -> int:
        """Return how many increments were acknowledged by the time `at`."""
        return sum(due + wait <= at for due, wait in self.waits())


VALUE = random.Random(1).randbytes(VALUE_BYTES)


def load(addresses: list[str], options: argparse.Namespace) -> tuple[list[Client], Counter]:
    """Run clients against all nodes for the configured time."""
    clients = [
        Client(addresses[number % len(addresses)], options.rate / options.clients, options.keys)
        for number in range(options.clients)
    ]
    counter = Counter(addresses[0], 100, 1)

    async def run() -> None:
        until = time.time() + options.seconds
        await asyncio.gather(*(client.run(until) for client in (counter, *clients)))

    asyncio.run(run())
    return clients, counter


def read_log(text: str) -> list[Backup]:
    """Return the backups recorded in a node's log. Raises BenchError if one has failed."""
    if failed := re.search(r"event=backup-failed .*", text):
        raise BenchError(failed[0])
    found = []
    for line in re.findall(r".* event=backup .*", text):
        facts = dict(re.findall(r"(\w+)=(\S+)", line))
        ended = datetime.fromisoformat(facts["time"]).timestamp()
        began = ended - int(facts["took_ms"]) / 1000
        found.append(Backup(Path(facts["file"]), began, ended, int(facts["bytes"])))
    return found


def restored_count(backup: Backup, directory: Path) -> int:
    """Restore a backup into a new node, and return the counter's value there."""
    with tempfile.TemporaryDirectory(dir=directory) as name:
        cluster = LocalCluster(1, directory=Path(name))
        (node,) = cluster.nodes.values()
        command = [sys.executable, "-m", "balsadb", "restore", str(backup.path), "--id", "1"]
        command += ["--data-dir", str(node.data_dir), "--cluster", f"1={node.peer_address}"]
        run_output(command, RESTORE_SECONDS)
        with cluster:
            cluster.wait_ready()
            count = resp_call(node.client_address, "GET", COUNTER)
    return int(count) if isinstance(count, bytes) else 0


def percentiles(waits: list[float]) -> tuple[float, float]:
    """Return the median and the 99th percentile, in milliseconds."""
    cuts = statistics.quantiles(waits, n=100)
    return cuts[49] * 1e3, cuts[98] * 1e3


def judge(clients: list[Client], counter: Counter, backups: list[Backup], directory: Path) -> bool:
    """Print the latencies and the contents of the backups. Return whether all bounds hold."""
    during: list[float] = []
    others: list[float] = []
    for due, wait in (pair for client in clients for pair in client.waits()):
        during_one = any(one.began <= due + wait and due <= one.ended for one in backups)
        (during if during_one else others).append(wait)
    if not backups or min(len(during), len(others)) < 1000:
        raise BenchError(f"{len(backups)} backups are too few or too many to compare; change --every")
    rows = []
    for name, waits in (("all", during + others), ("during backups", during), ("between them", others)):
        p50, p99 = percentiles(waits)
        rows.append([name, f"{len(waits):,}", f"{p50:.2f}", f"{p99:.2f}", f"{max(waits) * 1e3:.1f}"])
    print_rows("commands", ["number", "p50 ms", "p99 ms", "longest ms"], rows)
    ratio = percentiles(during + others)[1] / percentiles(others)[1]
    print(f"99th percentile: {ratio:.2f} times that between backups; at most {P99_RATIO_MAX} are allowed")
    good = ratio <= P99_RATIO_MAX
    for one in backups:
        low, high = counter.acknowledged(one.began), counter.acknowledged(one.ended) + 1
        count = restored_count(one, directory)
        sound = low <= count <= high
        good = good and sound
        print(
            f"{one.path.name}: {one.length / 1e6:.1f} MB in {one.ended - one.began:.1f} s, restored; "
            f"counted {count:,}, {'which is' if sound else 'WRONG: not'} from {low:,} to {high:,}",
            flush=True,
        )
    return good


def parse_options() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--every", type=int, default=60, help="seconds between two backups")
    parser.add_argument("--keys", type=int, default=200_000, help="keys that are there")
    parser.add_argument("--clients", type=int, default=32)
    parser.add_argument("--rate", type=float, default=2000, help="commands a second of all clients")
    parser.add_argument("--directory", type=Path, help="where the data and the backups lie for a while")
    return parser.parse_args()


def main() -> int:
    """Run the benchmark."""
    options = parse_options()
    with tempfile.TemporaryDirectory(prefix="balsadb-bench-", dir=options.directory) as name:
        directory = Path(name)
        for line in Machine.inspect(directory).lines():
            print(line)
        saved = directory / "backups"
        saved.mkdir()
        settings = {"backup-dir": str(saved), "backup-every": f"{options.every}s", "backup-keep": 10_000}
        with Ours(directory / "nodes", settings=settings) as ours:
            fill(ours.leader_address(), range(options.keys))
            ours.rest()
            began = time.time()
            clients, counter = load(ours.cluster.servers, options)
            logs = [node.log_path.read_text() for node in ours.cluster.nodes.values()]
        backups = [one for log in logs for one in read_log(log) if one.began >= began]
        return 0 if judge(clients, counter, sorted(backups, key=lambda one: one.began), directory) else 1


if __name__ == "__main__":
    run_main(main)
