"""Spread a database from one shard to eight, with a kill in each spread, under load.

    python tests/programs/spread.py

Clerks, `balsadb.redis` and plain clients of the proxy count, append, read and use MSET and MGET. They know
only the addresses of home, which the new nodes join too. The exit status is 1 if a history is not
linearizable, a counter is not exact, a client sees an error, or a shard ends with much more than its share of
keys or disk.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import random
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis

DATABASE = 1
VALUE_BYTES = 1_000
SHARED_KEYS = [b"shared:%d" % number for number in range(32)]
STEPS = {"at the start": "", "fenced": "is fenced", "decided": "is decided"}
"""The steps at which a node may be killed, each with what the command says there."""


def work(number: int, execute, stop: threading.Event) -> tuple[list, int]:
    """Use the database until told to stop, and return the history and the number of increments."""
    from balsadb.sim.history import Action, Operation

    dice, history = random.Random(number), []
    counters = {b"counter:%d:%d" % (number, at): 0 for at in range(32)}
    while not stop.wait(0.03):
        key = dice.choice(list(counters))
        counters[key] += 1
        assert execute("INCR", key) == counters[key], f"{key} is not exact"
        keys, value, called = (
            dice.sample(SHARED_KEYS, 3),
            b"%d.%d," % (number, len(history)),
            time.monotonic(),
        )
        action = dice.choice([Action.GET, Action.APPEND, Action.PUT])
        if action is Action.GET:
            results = execute("MGET", *keys)
        elif action is Action.APPEND:
            results = [execute("APPEND", keys[0], value)]
        else:
            execute("MSET", *[word for one in keys for word in (one, value)])
            results = [None] * len(keys)
        argument, returned = b"" if action is Action.GET else value, time.monotonic()
        history += [
            Operation(number, action, one, argument, result, called, returned)
            for one, result in zip(keys, results, strict=False)
        ]
    assert [int(one or 0) for one in execute("MGET", *counters)] == list(counters.values())
    return history, sum(counters.values())


def spread(home, name: str, dice: random.Random) -> None:
    """Run the command, and at a random step kill a new node, or the leaders of two other shards."""
    new = home.start_shard(name, len(home.nodes))
    command = [sys.executable, "-m", "balsadb", "shard", "spread", name, f"--database={DATABASE}", "--divide"]
    command += ["--servers", ",".join(home.servers), "--timeout=180"]
    step, words = dice.choice(list(STEPS.items()))
    victims = [(new, dice.choice(list(new.nodes)))] if dice.random() < 0.4 else []
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, text=True, env={**os.environ, "PYTHONUNBUFFERED": "1"}
    ) as run:
        lines = []
        for line in run.stdout:
            lines.append(line)
            if words in line or " serves " in line:
                break
        others = [one for one in (home, *home.shards.values()) if one is not new]
        victims = victims or [(one, one.leader() or 1) for one in dice.sample(others, min(2, len(others)))]
        for cluster, node in victims:
            cluster.kill(node)
        time.sleep(1)
        for cluster, node in victims:
            cluster.start(node)
        lines += run.stdout
    assert run.returncode == 0, "".join(lines)
    print(f"{lines[-1].partition(' at ')[0]}; {len(victims)} killed, {step}", flush=True)


def state_bytes(cluster) -> int:
    """Return the size of the largest state on disk among the nodes of a shard."""
    sizes = []
    for node in cluster.nodes.values():
        with contextlib.suppress(FileNotFoundError):  # a compaction deletes files meanwhile
            files = [path.stat() for path in Path(node.data_dir).rglob("*.sst")]
            sizes.append(sum({one.st_ino: one.st_size for one in files}.values()))  # a snapshot has links
    return max(sizes, default=0)


def check_shares(home, keys: int, before: int) -> None:
    """Wait until each shard has about its share of the keys and of the disk."""
    from spreads import await_sweeps

    shards = [home, *home.shards.values()]
    await_sweeps(home, len(shards))
    counts = []
    for shard in shards:
        shard.wait_ready()
        with redis.Redis.from_url(f"redis://{shard.servers[0]}/{DATABASE}") as client:
            counts.append(client.info("keyspace")[f"db{DATABASE}"]["keys"])
    deadline = time.monotonic() + 60
    while max(sizes := [state_bytes(shard) for shard in shards]) > 1.25 * before / len(shards):
        assert time.monotonic() < deadline, f"of {before:,} bytes, the shards have {sizes}"
        time.sleep(1)
    print(f"keys of a shard: {min(counts):,} to {max(counts):,} of {sum(counts):,}")
    print(f"state of a shard: {min(sizes) / 1e6:.1f} to {max(sizes) / 1e6:.1f} of {before / 1e6:.1f} MB")
    assert sum(counts) >= keys
    assert max(counts) < 1.1 * sum(counts) / len(shards)


def main() -> None:
    """Do what the command line says."""
    import balsadb.redis
    from balsadb import BlockingClerk
    from balsadb.sim.checkers.linearizability import CheckResult, check
    from balsadb.testing import LocalCluster
    from local_proxy import local_proxy

    parser = argparse.ArgumentParser(description="Spread a database under load and kills.")
    parser.add_argument("--shards", type=int, default=8, choices=[2, 4, 8, 16])
    parser.add_argument(
        "--keys", type=int, default=16_000, help=f"of {VALUE_BYTES} bytes, written beforehand"
    )
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    dice, stop = random.Random(options.seed), threading.Event()
    with contextlib.ExitStack() as stack:
        home = stack.enter_context(LocalCluster(nodes=3))
        proxy = stack.enter_context(local_proxy(home.servers))
        clerk = stack.enter_context(BlockingClerk(home.servers, db=DATABASE, timeout=30))
        ours = balsadb.redis.Redis.from_url(
            f"balsadb://{','.join(home.servers)}/{DATABASE}", socket_timeout=30
        )
        proxied = redis.Redis.from_url(f"redis://127.0.0.1:{proxy.port}/{DATABASE}", retry=None)
        for first in range(0, options.keys, 1_000):
            clerk.mput({b"key:%d" % at: dice.randbytes(VALUE_BYTES) for at in range(first, first + 1_000)})
        clients = [clerk.execute, ours.execute_command, proxied.execute_command] * 2
        with ThreadPoolExecutor(len(clients)) as pool:
            workers = [pool.submit(work, number, execute, stop) for number, execute in enumerate(clients)]
            try:
                for number in range(2, options.shards + 1):
                    spread(home, f"cache{number}", dice)
            finally:
                stop.set()
            histories, increments = zip(*[worker.result() for worker in workers], strict=True)
        history = [operation for one in histories for operation in one]
        finding = check(history)
        print(f"{len(history):,} operations are {finding.outcome.value}; {sum(increments):,} INCRs exact")
        assert finding.outcome is CheckResult.LINEARIZABLE, finding.key
        assert len(clerk.execute("KEYS", "key:*")) == options.keys
        check_shares(home, options.keys, options.keys * VALUE_BYTES)


if __name__ == "__main__":
    sys.path.append(str(Path(__file__).parents[1]))
    main()
