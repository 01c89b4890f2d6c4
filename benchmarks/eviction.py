"""The part of `page.py` that measures how well a bounded cache hits, beside Redis.

A client of a follower reads a Zipf trace over ten times as many keys as fit, and sets each key that it
misses. Redis then gets the same trace, with a limit that holds as many keys. Afterwards every node is killed
in turn under the same load, and the digests are compared.
"""

from __future__ import annotations

import itertools
import random
import statistics
from collections.abc import Iterator

import redis

import balsadb.redis
from experiment import Experiment
from harness import BenchError, resp_call, split_address
from report import OURS, REDIS
from restarted import flush
from systems import Ours, Redis

POLICIES = "allkeys-lru", "allkeys-lfu", "allkeys-random"
FIT = 2_000
READS = 40_000
VALUE = "x" * 1000
BATCH = 50
"""Keys that are read together."""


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


def empty(client: redis.Redis) -> None:
    """Remove the limit and the keys."""
    client.config_set("maxmemory", 0)
    flush("{host}:{port}".format_map(client.get_connection_kwargs()))


def replay(client: redis.Redis, policy: str, limit: int, fit: int, reads: int) -> tuple[float, float]:
    """Return the hit rate and the mean number of keys in the second half of the trace."""
    empty(client)
    client.config_set("maxmemory", limit, "maxmemory-policy", policy)
    hits = 0
    keys = []
    for number, batch in enumerate(trace(10 * fit, reads)):
        found = serve(client, batch)
        if number >= reads // BATCH // 2:
            hits += found
            if number % 10 == 0:
                keys.append(client.dbsize())
    return 200 * hits / reads, statistics.mean(keys)


def redis_limit(client: redis.Redis, keys: int) -> int:
    """Return the `maxmemory` at which Redis holds this many keys."""
    empty(client)
    for start in range(0, keys, BATCH):
        serve(client, [f"key:{number:08}" for number in range(start, min(keys, start + BATCH))])
    return int(client.info("memory")["used_memory"])


def measure_hits(experiment: Experiment) -> None:
    """Compare the hit rates of the policies."""
    ours = experiment.cluster()
    theirs = experiment.start(Redis(experiment.directory / REDIS))
    follower = ours.cluster.nodes[ours.leader() % 3 + 1].client_address
    client = redis.Redis(*split_address(follower), socket_timeout=60)
    peer = redis.Redis(*split_address(theirs.address), socket_timeout=60)
    reads = max(20 * BATCH, int(READS * experiment.scale))
    for policy in POLICIES:
        rate, keys = replay(client, policy, FIT * (len(VALUE) + 76), FIT, reads)
        experiment.note("hits", f"`{policy}`", OURS, rate)
        rate, _ = replay(peer, policy, redis_limit(peer, round(keys)), FIT, reads)
        experiment.note("hits", f"`{policy}`", REDIS, rate)
    kill_under_load(ours, FIT)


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
