"""How long clients pause in a split, and what a long script in one shard costs the clients of another.

    python benchmarks/shards.py --keys 10000 5000000

For each size, database 1 of three nodes gets that many keys and is split off to three new nodes. Meanwhile
one Clerk increments a counter in it, and one in database 0; the pause is the longest that each has waited.
With the first size, a script of `--script-seconds` runs in database 0 before and after the split, beside a
client that alternates SET and GET in database 1. The exit status is 1 if a key or an increment is wrong.
"""

from __future__ import annotations

import argparse
import contextlib
import io
import itertools
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from balsadb import BlockingClerk
from balsadb.cli.shard.split import Split
from balsadb.client.tools.contact import Contact
from balsadb.testing import LocalCluster
from harness import BenchError, run_main, say

BATCH_KEYS = 5_000
VALUE = b"v" * 32
SCRIPT = "local n = 0 for i = 1, tonumber(ARGV[1]) do n = n + #string.format('%5.2f', i) end return n"
TRIAL_LOOPS = 100_000


@contextlib.contextmanager
def timing(call: Callable[[int], object]) -> Iterator[list[float]]:
    """Repeat a call in a thread meanwhile, and collect the seconds that each takes."""
    seconds: list[float] = []
    stop = threading.Event()

    def repeat() -> None:
        for number in itertools.count(1):
            began = time.perf_counter()
            call(number)
            seconds.append(time.perf_counter() - began)
            if stop.wait(0.002):
                return

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            yield seconds
        finally:
            stop.set()
            running.result()


def counting(clerk: BlockingClerk[bytes]) -> Callable[[int], None]:
    """Return a call that increments a counter, and checks it."""

    def increment(number: int) -> None:
        if (found := clerk.execute("INCR", "counter")) != number:
            raise BenchError(f"increment {number} has returned {found}")

    return increment


def fill(clerk: BlockingClerk[bytes], keys: int) -> None:
    """Write keys with values of 32 bytes."""

    def write(first: int) -> None:
        names = [b"key:%09d" % number for number in range(first, min(keys, first + BATCH_KEYS))]
        clerk.execute("MSET", *[word for name in names for word in (name, VALUE)])

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(write, range(0, keys, BATCH_KEYS)))


def beside_script(home: BlockingClerk[bytes], other: BlockingClerk[bytes], seconds: float) -> str:
    """Describe the latency of one database's client while a script runs in another."""
    home.execute("CONFIG", "SET", "script-max-steps", 10**9, "script-max-memory", 2**36)
    began = time.monotonic()
    home.execute("EVAL", SCRIPT, 0, TRIAL_LOOPS)
    loops = int(TRIAL_LOOPS * seconds / (time.monotonic() - began))
    with timing(lambda number: other.put("counter", 0) if number % 2 else other.get("counter")) as took:
        began = time.monotonic()
        home.execute("EVAL", SCRIPT, 0, loops)
        ran = time.monotonic() - began
    took.sort()
    p99, longest = took[int(0.99 * len(took))] * 1e3, took[-1] * 1e3
    other.execute("DEL", "counter")
    latency = f"p99 {p99:,.1f} ms, longest {longest:,.0f} ms"
    return f"a script of {ran:.1f} s, {len(took):,} commands beside it, {latency}"


def measure(keys: int, script_seconds: float) -> None:
    """Fill a cluster, split it, and print the results."""
    with (
        LocalCluster(nodes=3) as cluster,
        BlockingClerk(cluster.servers, timeout=300) as home,
        BlockingClerk(cluster.servers, db=1, timeout=300) as moving,
    ):
        say(f"writing {keys:,} keys")
        fill(moving, keys)
        if script_seconds:
            print(f"one shard:  {beside_script(home, moving, script_seconds)}")
        began = time.monotonic()
        cluster.start_shard("cache").wait_ready(3600)
        copied = time.monotonic() - began
        with timing(counting(moving)) as moved, timing(counting(home)) as stayed:
            with contextlib.redirect_stdout(io.StringIO()):
                Split(Contact(",".join(cluster.servers)), "cache", [1], 3, 600).run(
                    dry_run=False, force=False
                )
            time.sleep(2)
        if (found := moving.execute("DBSIZE")) != keys + 1:
            raise BenchError(f"the new shard has {found:,} keys")
        pauses = f"pause {max(moved):.2f} s, in database 0 {max(stayed):.2f} s"
        print(f"{keys:,} keys: the new nodes are ready after {copied:.0f} s; {pauses}", flush=True)
        if script_seconds:
            print(f"two shards: {beside_script(home, moving, script_seconds)}")


def main() -> None:
    """Do what the command line says."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--keys", type=int, nargs="+", default=[10_000, 5_000_000])
    parser.add_argument("--script-seconds", type=float, default=10.0, help="0 runs no script")
    options = parser.parse_args()
    for place, keys in enumerate(options.keys):
        measure(keys, 0 if place else options.script_seconds)


if __name__ == "__main__":
    run_main(main)
