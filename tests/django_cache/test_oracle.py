"""The rule of the local cache holds for several processes and threads, whatever happens to the cluster."""

from __future__ import annotations

import os
import pickle
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from math import inf
from pathlib import Path

import pytest
import redis

from balsadb.redis import Redis
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from django_cache.rule import CLOCK_SECONDS, Read, Write, violations
from installed import require_package
from spreads import spread_over

PROCESSES = 2


@contextmanager
def visitors(url, folder, clock_seconds):
    """Run the processes, and then check what they have recorded."""
    with ExitStack() as stack:
        processes = []
        for seed in range(PROCESSES):
            command = [sys.executable, "-m", "django_cache.visitor", url, str(seed), folder / str(seed)]
            environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[1])}
            process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment
            )
            processes.append(stack.enter_context(process))
            stack.callback(process.kill)
        assert all(process.stdout.readline() for process in processes)
        yield
        for process in processes:
            process.stdin.close()
        assert [process.wait(60) for process in processes] == [0] * PROCESSES
    recorded = [pickle.loads((folder / str(seed)).read_bytes()) for seed in range(PROCESSES)]
    found = violations([call for calls in recorded for call in calls], clock_seconds)
    assert not found, f"{len(found)} reads break the rule:\n" + "\n".join(found[:5])
    assert all(sum(isinstance(call, Read) and call.is_hit for call in calls) > 50 for calls in recorded)


def at_each_node(cluster, *command):
    for node in cluster.running:
        with redis.Redis(*parse_address(node.client_address)) as client:
            client.execute_command(*command)


def move_leader(cluster, client, seconds):
    """The connections that track stay behind, at a node that applies a write after it is acknowledged."""
    leader = cluster.wait_leader()
    client.execute_command("RAFT", "TRANSFER", leader % 3 + 1)
    time.sleep(seconds)


def evict(cluster, client, seconds):
    client.config_set("maxmemory-db1", "1mb", "maxmemory-policy-db1", "allkeys-random")
    before = client.info("stats")["evicted_keys"]
    end = time.monotonic() + seconds
    while time.monotonic() < end or client.info("stats")["evicted_keys"] == before:
        client.set(f"filler:{time.monotonic()}", bytes(200_000))
        time.sleep(0.1)
    client.config_set("maxmemory-db1", 0)


def overflow_tracking(cluster, client, seconds):
    at_each_node(cluster, "CONFIG", "SET", "tracking-table-max-keys", 5)
    time.sleep(seconds)
    at_each_node(cluster, "CONFIG", "SET", "tracking-table-max-keys", 0)


def close_connections(cluster, client, seconds):
    for _ in range(4):
        at_each_node(cluster, "CLIENT", "KILL", "TYPE", "normal")
        time.sleep(seconds / 4)


def kill_leader(cluster, client, seconds):
    leader = cluster.wait_leader()
    cluster.kill(leader)
    cluster.wait_leader(other_than=leader)
    cluster.start(leader)
    time.sleep(seconds)
    cluster.wait_ready()


def freeze_leader(cluster, client, seconds):
    leader = cluster.wait_leader()
    cluster.pause(leader)
    time.sleep(2 * seconds)
    cluster.resume(leader)
    time.sleep(seconds)


FAULTS = move_leader, evict, overflow_tracking, close_connections, kill_leader, freeze_leader


@pytest.mark.slow
@pytest.mark.extra
@pytest.mark.parametrize(
    ("rounds", "clock_seconds"),
    [pytest.param(1, inf, marks=pytest.mark.oracle), pytest.param(8, CLOCK_SECONDS, marks=pytest.mark.alone)],
)
def test_no_read_is_older_than_its_request(tmp_path, rounds, clock_seconds):
    """Beside other tests, only the reads that ask the cluster tell when a key has expired."""
    require_package("django")
    with LocalCluster(nodes=3) as cluster:
        url = f"balsadb://{','.join(cluster.servers)}/1"
        with Redis.from_url(url, socket_timeout=60) as client, visitors(url, tmp_path, clock_seconds):
            time.sleep(1)
            for fault in FAULTS * rounds:
                fault(cluster, client, 1)
            spread_over(cluster, 1, 2)
            time.sleep(1)


OLD = Write("k", "old", 1, 1.1, 1, inf)
NEW = Write("k", "new", 2, 2.1, 2, inf)


@pytest.mark.parametrize(
    ("calls", "count"),
    [
        ([NEW, Read("k", "old", 2.15, 2.16, 1, 2.05)], 0),
        ([NEW, Read("k", "old", 2.15, 2.16, 1, 2.11)], 1),  # acknowledged before the request
        ([NEW, Read("k", "old", 2.15, 2.16, 2, 2.05)], 1),  # of its own process
        ([NEW, Read("k", "old", 2.25, 2.26, 1, 2.05)], 1),  # too old
        ([NEW, Read("k", "old", 2.15, 2.16, 1, None)], 1),  # outside a request
        ([NEW._replace(end=inf), Read("k", "old", 5, 6, 2, 4)], 0),
        ([NEW._replace(life=1), Read("k", "new", 3.15, 3.16, 1, 3, is_hit=True)], 1),
        ([Read("k", None, 2, 2.1, 2, None), Read("k", "old", 3, 3.1, 1, 2.95)], 1),  # evicted
        ([Read("k", None, 2, 2.1, 1, 1.95), Read("k", "old", 3, 3.1, 2, None)], 1),
    ],
)
def test_the_checker_knows_each_part_of_the_rule(calls, count):
    assert len(violations([OLD, *calls])) == count
