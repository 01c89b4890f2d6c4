"""How well a bounded cache hits beside Redis, and what eviction costs.

    python benchmarks/eviction.py [--only hits speed] [--baseline OTHER/bin/python]

*hits*: a client of a follower reads a Zipf trace over ten times as many keys as fit, and sets each key that
it misses. Redis then gets the same trace, with a limit that holds as many keys. Afterwards every node is
killed in turn under the same load, and the digests are compared.

*speed*: SET and GET on a cluster without a limit, one whose limit is never reached, and one whose limit holds
a tenth of the keys. `--baseline` adds a cluster of another build, such as one without eviction. As in
`builds.py`, the clusters take many short turns and are started several times.
"""

from __future__ import annotations

import argparse
import itertools
import random
import statistics
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import redis

import balsadb.redis
from harness import BenchError, Machine, resp_call, run_main, split_address
from loads import VALUE_BYTES, fill, load_resp
from report import paired_ratio, print_rows
from systems import Ours, Redis

POLICIES = [f"{scope}-{order}" for scope in ("allkeys", "volatile") for order in ("lru", "lfu", "random")]
VALUE = "x" * 1000
BATCH = 50
"""Keys that are read together."""
NO_LIMIT, BASELINE = "no limit", "baseline"
LIMITS = {NO_LIMIT: 0, "not reached": 100, "a tenth fits": 0.1}
"""Each limit as a multiple of the size of all keys."""
KEY_BYTES = VALUE_BYTES + 80
BESIDE_TTL = "SET, another key has a TTL"
LOADS = {
    "SET": "SET",
    "SET, Zipf": "SET key:{zipf} {value}",
    "GET, Zipf, follower": "GET key:{zipf}",
    "GET": "GET",
    "GET, follower": "GET",
    BESIDE_TTL: "SET",
    "SET EX": "SET key:{key} {value} EX 10000",
}
"""The loads with a TTL come last, because SET needs nothing of the old record while no key has one."""
WARM_UP_KEYS_PER_SECOND = 200_000
"""A cluster gets a second of pipelined load for this many keys before the load is measured."""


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


def follower_address(ours: Ours) -> str:
    """Return the client address of a follower."""
    return ours.cluster.nodes[ours.leader() % 3 + 1].client_address


def hits(ours: Ours, theirs: Redis, fit: int, reads: int) -> None:
    """Compare the hit rates of all policies."""
    follower = follower_address(ours)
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


def start_clusters(
    stack: ExitStack, baseline: str | None, keys: int, cache_bytes: str = ""
) -> dict[str, Ours]:
    """Start a cluster for each limit and for the baseline, and write all keys to each."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    commands: dict[str, list[str] | None] = dict.fromkeys(LIMITS)
    if baseline is not None:
        commands[BASELINE] = [baseline, "-P", "-m", "balsadb.cli.serve"]
    clusters, settings = {}, {"cache-bytes": cache_bytes} if cache_bytes else {}
    for name, command in commands.items():
        ours = clusters[name] = stack.enter_context(Ours(directory / name, 3, settings, command))
        if limit := int(LIMITS.get(name, 0) * keys * KEY_BYTES):
            with redis.Redis(*split_address(ours.leader_address())) as client:
                client.config_set("maxmemory", limit, "maxmemory-policy", "allkeys-lru")
        fill(ours.leader_address(), range(keys))
    return clusters


def take_turns(
    clusters: dict[str, Ours], command: str, keys: int, turns: int, seconds: float
) -> Iterator[dict[str, float]]:
    """Load each cluster in turn, in random order, and yield the rates of each round."""
    address_of = follower_address if command.endswith("follower") else Ours.leader_address
    addresses = {name: address_of(ours) for name, ours in clusters.items()}
    if LOADS[command] == "GET":
        keys //= 20
        for address in addresses.values():
            fill(address, range(keys))  # so that every GET is a hit
    for address in addresses.values():
        if command == BESIDE_TTL:
            resp_call(address, "SET", "lock", "held", "EX", "10000")
        load_resp([address], LOADS[command], 16, 16, 1 + keys / WARM_UP_KEYS_PER_SECOND, keys)
    with ThreadPoolExecutor() as pool:
        list(pool.map(Ours.rest, clusters.values()))
    for _ in range(turns):
        order = random.sample(list(clusters), len(clusters))
        yield {
            name: load_resp([addresses[name]], LOADS[command], 64, 1, seconds, keys).rate for name in order
        }


def speed(options: argparse.Namespace) -> None:
    """Compare the throughput under each limit with that without one, and each with the baseline's."""
    rounds: dict[str, list[dict[str, float]]] = {one: [] for one in LOADS if one in options.loads}
    for _ in range(options.starts):
        with ExitStack() as stack:
            clusters = start_clusters(stack, options.baseline, options.keys, options.cache_bytes)
            for command, rates in rounds.items():
                rates += take_turns(clusters, command, options.keys, options.turns, options.seconds)
    pairs = [(BASELINE, NO_LIMIT)] if options.baseline else []
    others = [NO_LIMIT, BASELINE] if options.baseline else [NO_LIMIT]
    pairs += [(other, name) for other in others for name in LIMITS if name != NO_LIMIT]
    rows = []
    for command, rates in rounds.items():
        rows.append([command, f"{statistics.mean(one[NO_LIMIT] for one in rates):,.0f}"])
        for other, name in pairs:
            ratio, error = paired_ratio([(one[other], one[name]) for one in rates])
            rows[-1].append(f"{ratio:.3f} ± {error:.3f}")
    print_rows("load", [f"{NO_LIMIT}, per s", *(f"{name} / {other}" for other, name in pairs)], rows)


def main() -> None:
    """Measure, and print the tables."""
    parser = argparse.ArgumentParser(description="Measure a bounded cache beside Redis.")
    parser.add_argument("--only", nargs="+", choices=["hits", "speed"], default=["hits", "speed"])
    parser.add_argument("--fit", type=int, default=5_000, help="keys that fit [%(default)s]")
    parser.add_argument("--reads", type=int, default=100_000, help="length of the trace [%(default)s]")
    parser.add_argument("--keys", type=int, default=20_000, help="keys that SET writes [%(default)s]")
    parser.add_argument("--cache-bytes", default="", help="of each node, instead of the default")
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=list(LOADS), metavar="LOAD")
    parser.add_argument("--baseline", metavar="PYTHON", help="of an environment with another build")
    parser.add_argument("--starts", type=int, default=4, help="starts of the clusters [%(default)s]")
    parser.add_argument("--turns", type=int, default=25, help="of each load after each start [%(default)s]")
    parser.add_argument("--seconds", type=float, default=0.2, help="length of a turn [%(default)s]")
    options = parser.parse_args()
    print(*Machine.inspect(Path(tempfile.gettempdir())).lines(), sep="\n")
    if "hits" in options.only:
        with (
            tempfile.TemporaryDirectory() as name,
            Ours(Path(name, "nodes")) as ours,
            Redis(Path(name, "redis")) as theirs,
        ):
            hits(ours, theirs, options.fit, options.reads)
    if "speed" in options.only:
        speed(options)


if __name__ == "__main__":
    run_main(main)
