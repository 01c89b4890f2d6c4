"""The part of `page.py` that measures how long clients pause in a split.

For each size, database 1 of three nodes gets that many keys and is split off to three new nodes. Meanwhile
one Clerk increments a counter in it, and one in database 0; the pause is the longest that each has waited.
The part fails if a key or an increment is wrong.
"""

from __future__ import annotations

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
from experiment import Experiment
from harness import BenchError
from restarted import RestartedCluster

BATCH_KEYS = 5_000
VALUE = b"v" * 32
SIZES = 10_000, 300_000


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


def split(keys: int) -> dict[str, float]:
    """Fill a cluster and split it. Return the pause in each database."""
    with (
        RestartedCluster(nodes=3) as cluster,
        BlockingClerk(cluster.servers, timeout=300) as home,
        BlockingClerk(cluster.servers, db=1, timeout=300) as moving,
    ):
        fill(moving, keys)
        cluster.start_shard("cache").wait_ready(3600)
        with timing(counting(moving)) as moved, timing(counting(home)) as stayed:
            with contextlib.redirect_stdout(io.StringIO()):
                Split(Contact(",".join(cluster.servers)), "cache", [1], 3, 600).run(
                    dry_run=False, force=False
                )
            time.sleep(2)
        if (found := moving.execute("DBSIZE")) != keys + 1:
            raise BenchError(f"the new shard has {found:,} keys")
    return {"the database that moves": max(moved), "another database": max(stayed)}


def measure_splits(experiment: Experiment) -> None:
    """Split a database of each size once."""
    for size in SIZES:
        keys = int(size * experiment.scale)
        for column, seconds in split(keys).items():
            experiment.note("splits", f"{keys:,} keys", column, seconds)
