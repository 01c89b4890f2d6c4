"""The CPU time that a call costs a program, through `balsadb.redis` and through redis-py.

    python benchmarks/client_cpu.py

Both clients call the same node, in short alternating rounds, so that other load on the machine slows both
alike. The results are the medians of the rounds.
"""

from __future__ import annotations

import argparse
import statistics
import time
from collections.abc import Callable
from functools import partial

import redis

import balsadb.redis
from balsadb.testing import LocalCluster

COMMANDS = {"get": ("key",), "set": ("key", "x" * 100)}


def microseconds(call: Callable[[], object], calls: int) -> float:
    """Return this thread's CPU time for one call."""
    began = time.thread_time()
    for _ in range(calls):
        call()
    return (time.thread_time() - began) / calls * 1e6


def main() -> None:
    """Print one line for each command."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=21)
    parser.add_argument("--calls", type=int, default=200, help="in each round")
    arguments = parser.parse_args()
    with (
        LocalCluster(1) as cluster,
        balsadb.redis.Redis.from_url(f"balsadb://{cluster.servers[0]}") as ours,
        redis.Redis.from_url(f"redis://{cluster.servers[0]}") as theirs,
    ):
        ours.set(*COMMANDS["set"])
        for name, words in COMMANDS.items():
            calls = [partial(getattr(client, name), *words) for client in (ours, theirs)]
            rounds = [
                [microseconds(call, arguments.calls) for call in calls] for _ in range(arguments.rounds)
            ]
            own, plain = map(statistics.median, zip(*rounds, strict=True))
            print(f"{name}: balsadb.redis {own:.0f} µs, redis-py {plain:.0f} µs, ratio {own / plain:.2f}")


if __name__ == "__main__":
    main()
