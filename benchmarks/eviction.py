"""How well a bounded cache hits beside Redis, and what eviction costs.

    python benchmarks/eviction.py [--only hits speed]

*hits*: a client of a follower reads a Zipf trace over ten times as many keys as fit, and sets each key that
it misses. Redis then gets the same trace, with a limit that holds as many keys. Afterwards every node is
killed in turn under the same load, and the digests are compared. *speed*: SET and GET without a limit, with
one that is never reached, and with one that a tenth of the keys fill.
"""

from __future__ import annotations

import argparse
import itertools
import random
import statistics
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import redis

import balsadb.redis
from harness import BenchError, Machine, resp_call, run_main, split_address
from loads import fill, load_resp
from report import print_rows
from systems import Ours, Redis

POLICIES = [f"{scope}-{order}" for scope in ("allkeys", "volatile") for order in ("lru", "lfu", "random")]
VALUE = "x" * 1000
BATCH = 50
"""Keys that are read together."""
SPEED_KEYS = 200_000


def trace(keys: int, count: int) -> Iterator[list[str]]:
    """Yield batches of keys whose popularity follows Zipf's law, in no relation to their names."""
    rng = random.Random(1)
    names = [f"key:{number:08}" for number in rng.sample(range(keys), keys)]
    weights = list(itertools.accumulate(1 / rank for rank in range(1, keys + 1)))
    for _ in range(count // BATCH):
        yield rng.choices(names, cum_weights=weights, k=BATCH)


def serve(client: redis.Redis, batch: list[str]) -> int:
    """Read keys, set those that are missing, and return the number of hits."""
    missed = [key for key, value in zip(batch, client.mget(batch), strict=True) if value is None]
    pipeline = client.pipeline(transaction=False)
    for key in missed:
        pipeline.set(key, VALUE, ex=10_000)
    pipeline.execute()
    return len(batch) - len(missed)


def replay(
    client: redis.Redis, policy: str, limit: int, fit: int, reads: int
) -> tuple[float, float, list[int]]:
    """Return the hit rate, the mean number of keys and the sizes of the second half of the trace."""
    client.flushall()
    client.config_set("maxmemory", limit, "maxmemory-policy", policy)
    hits, keys, sizes = 0, [], []
    for number, batch in enumerate(trace(10 * fit, reads)):
        found = serve(client, batch)
        if number >= reads // BATCH // 2:
            hits += found
            if number % 10 == 0:
                keys.append(client.dbsize())
                sizes.append(client.info("memory")["used_memory"])
    return 200 * hits / reads, statistics.mean(keys), sizes


def redis_limit(client: redis.Redis, keys: int) -> int:
    """Return the `maxmemory` at which Redis holds this many keys."""
    client.flushall()
    client.config_set("maxmemory", 0)
    for start in range(0, keys, BATCH):
        serve(client, [f"key:{number:08}" for number in range(start, min(keys, start + BATCH))])
    return int(client.info("memory")["used_memory"])


def hits(ours: Ours, theirs: Redis, fit: int, reads: int) -> None:
    """Compare the hit rates of all policies."""
    follower = ours.cluster.nodes[ours.leader() % 3 + 1].client_address
    client, peer = (redis.Redis(*split_address(one), socket_timeout=60) for one in (follower, theirs.address))
    limit, rows = fit * (len(VALUE) + 76), []
    for policy in [*POLICIES, "volatile-ttl"]:
        rate, keys, sizes = replay(client, policy, limit, fit, reads)
        peer_rate, peer_keys, _ = replay(peer, policy, redis_limit(peer, round(keys)), fit, reads)
        extremes = f"{100 * min(sizes) / limit:.0f} to {100 * max(sizes) / limit:.0f}"
        rows.append(
            [policy, f"{rate:.1f}", f"{peer_rate:.1f}", f"{keys:,.0f}", f"{peer_keys:,.0f}", extremes]
        )
    print_rows("policy", ["hits %", "Redis' hits %", "keys", "Redis' keys", "size, % of the limit"], rows)
    kill_under_load(ours, fit)


def kill_under_load(ours: Ours, fit: int) -> None:
    """Kill each node while keys are evicted. Raises BenchError unless all end with the same digest."""
    cluster, batches = ours.cluster, trace(10 * fit, 10**9)
    client = balsadb.redis.Redis.from_url("balsadb://" + ",".join(cluster.servers), socket_timeout=60)
    client.config_set("maxmemory-policy", "allkeys-lru")
    for node in cluster.nodes:
        for act in cluster.kill, cluster.start:
            act(node)
            for batch in itertools.islice(batches, 100):
                serve(client, batch)
        cluster.wait_ready()
    digest = resp_call(cluster.servers[0], "RAFT", "DIGEST", seconds=60)
    assert isinstance(digest, list)
    for server in cluster.servers:
        if resp_call(server, "RAFT", "DIGEST", str(digest[0]), seconds=60) != digest:
            raise BenchError(f"{server} has another digest")
    print("the digests are equal after each node was killed")


def speed(ours: Ours, runs: int, seconds: float) -> None:
    """Compare the throughput under three limits, in turns."""
    limits = {"no limit": 0, "not reached": 2**40, "a tenth fits": SPEED_KEYS // 10 * 336}
    rates: dict[tuple[str, str], list[float]] = {}
    for _, (name, limit) in itertools.product(range(runs), limits.items()):
        address = ours.leader_address()
        client = redis.Redis(*split_address(address))
        client.flushall()
        client.config_set("maxmemory", limit, "maxmemory-policy", "allkeys-lru")
        load_resp([address], "SET", 16, 16, 1, SPEED_KEYS)
        rates.setdefault((name, "SET"), []).append(
            load_resp([address], "SET", 64, 1, seconds, SPEED_KEYS).rate
        )
        fill(address, range(SPEED_KEYS // 20))  # so that every GET is a hit
        time.sleep(0.5)
        rates.setdefault((name, "GET"), []).append(
            load_resp([address], "GET", 64, 1, seconds, SPEED_KEYS // 20).rate
        )
    rows = []
    for name in limits:
        rows.append([name])
        for command in "SET", "GET":
            ratios = [
                one / off for one, off in zip(rates[name, command], rates["no limit", command], strict=True)
            ]
            rows[-1] += f"{statistics.median(rates[name, command]):,.0f}", f"{statistics.median(ratios):.2f}"
    print_rows("maxmemory", ["SET/s", "ratio", "GET/s", "ratio"], rows)


def main() -> None:
    """Measure, and print the tables."""
    parser = argparse.ArgumentParser(description="Measure a bounded cache beside Redis.")
    parser.add_argument("--only", nargs="+", choices=["hits", "speed"], default=["hits", "speed"])
    parser.add_argument("--fit", type=int, default=5_000, help="keys that fit [%(default)s]")
    parser.add_argument("--reads", type=int, default=100_000, help="length of the trace [%(default)s]")
    parser.add_argument("--runs", type=int, default=5, help="runs of each load [%(default)s]")
    parser.add_argument("--seconds", type=float, default=3, help="length of a run [%(default)s]")
    options = parser.parse_args()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        print(*Machine.inspect(directory).lines(), sep="\n")
        ours, theirs = Ours(directory / "nodes"), Redis(directory / "redis")
        for system in ours, theirs:
            stack.callback(system.close)
            system.start()
        if "hits" in options.only:
            hits(ours, theirs, options.fit, options.reads)
        if "speed" in options.only:
            speed(ours, options.runs, options.seconds)


if __name__ == "__main__":
    run_main(main)
