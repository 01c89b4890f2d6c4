"""The columns of the matrix. Each is a context manager, and the outage lasts as long as its block.

A column calls `begin_calls` to start the calls that its outage interrupts.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import NamedTuple

from balsadb.testing import LocalCluster
from outages.servers import DISK_KIB, Cluster, RealRedis, wait_for_writes

Cue = Callable[[], None]
IN_FLIGHT_SECONDS = 0.2
"""Enough for a call to reach the leader, and too little for the leader to miss its followers."""
RESERVE_KIB = 10 * 1024
"""A node with so little free space counts as full."""


def _stall(nodes: LocalCluster, begin_calls: Cue) -> tuple[int, list[int]]:
    """Freeze the followers and begin the calls, so that their writes wait in the log of the leader."""
    leader = nodes.wait_leader()
    followers = [node for node in nodes.nodes if node != leader]
    _each(nodes.pause, followers)
    begin_calls()
    time.sleep(IN_FLIGHT_SECONDS)
    return leader, followers


def _each(action: Callable[[int], None], nodes: list[int]) -> None:
    for node in nodes:
        action(node)


def _balsadb(*words: object) -> None:
    subprocess.run([sys.executable, "-m", "balsadb", *map(str, words)], check=True, stdout=subprocess.DEVNULL)


@contextmanager
def killed_leader(cluster: Cluster, begin_calls: Cue) -> Iterator[None]:
    leader, followers = _stall(cluster.nodes, begin_calls)
    cluster.nodes.kill(leader)
    _each(cluster.nodes.resume, followers)
    yield
    cluster.nodes.start()


@contextmanager
def frozen_leader(cluster: Cluster, begin_calls: Cue) -> Iterator[None]:
    leader, followers = _stall(cluster.nodes, begin_calls)
    cluster.nodes.pause(leader)
    _each(cluster.nodes.resume, followers)
    yield
    cluster.nodes.resume(leader)


@contextmanager
def lost_majority(cluster: Cluster, begin_calls: Cue) -> Iterator[None]:
    _, followers = _stall(cluster.nodes, begin_calls)
    _each(cluster.nodes.kill, followers)
    yield
    cluster.nodes.start()


@contextmanager
def all_frozen(cluster: Cluster, begin_calls: Cue) -> Iterator[None]:
    leader, followers = _stall(cluster.nodes, begin_calls)
    cluster.nodes.pause(leader)
    yield
    _each(cluster.nodes.resume, [leader, *followers])


@contextmanager
def all_killed(cluster: Cluster, begin_calls: Cue) -> Iterator[None]:
    _stall(cluster.nodes, begin_calls)
    cluster.nodes.kill()
    yield
    cluster.nodes.start()


@contextmanager
def full_disks(cluster: Cluster, begin_calls: Cue) -> Iterator[None]:
    _, followers = _stall(cluster.nodes, begin_calls)
    for disk in cluster.disks:
        disk.leave_room(RESERVE_KIB)
    _each(cluster.nodes.resume, followers)
    wait_for_writes(cluster, refused=True)
    yield
    for disk in cluster.disks:
        disk.leave_room(DISK_KIB)


@contextmanager
def restore(cluster: Cluster, begin_calls: Cue) -> Iterator[None]:
    """No call returns between the backup and the outage, so the restored cluster must have every write."""
    backup = cluster.nodes.directory / "backup.balsa"
    _balsadb("backup", backup, "--servers", ",".join(cluster.nodes.servers))
    with all_killed(cluster, begin_calls):
        yield
        for node in cluster.nodes.nodes.values():
            shutil.rmtree(node.data_dir)
            _balsadb("restore", backup, "--config", node.config_path)
    backup.unlink()


@contextmanager
def frozen_redis(server: RealRedis, begin_calls: Cue) -> Iterator[None]:
    server.pause()
    begin_calls()
    yield
    server.resume()


@contextmanager
def killed_redis(server: RealRedis, begin_calls: Cue) -> Iterator[None]:
    server.pause()
    begin_calls()
    time.sleep(IN_FLIGHT_SECONDS)
    server.kill()
    yield
    server.start()


@contextmanager
def full_redis(server: RealRedis, begin_calls: Cue) -> Iterator[None]:
    with server.client(0) as client:
        client.client_pause(round(2000 * IN_FLIGHT_SECONDS))  # Redis then runs the commands in their order
        begin_calls()
        time.sleep(IN_FLIGHT_SECONDS)
        client.config_set("maxmemory", 1)
        yield
        client.config_set("maxmemory", 0)


class Column(NamedTuple):
    """One kind of outage."""

    title: str
    outages: tuple[Callable[..., AbstractContextManager[None]], ...]
    only_delays: bool = True
    """Whether a call must succeed if the outage is shorter than its timeout."""
    restarts_all: bool = False
    """Whether it ends with nodes that accept connections before they can run commands."""


COLUMNS = {
    "failover": Column("failover", (killed_leader, frozen_leader)),
    "majority": Column("majority lost", (lost_majority,)),
    "frozen": Column("all frozen", (all_frozen,)),
    "killed": Column("all killed", (all_killed,), restarts_all=True),
    "full": Column("disks full", (full_disks,), only_delays=False),
    "restore": Column("restore", (restore,), only_delays=False, restarts_all=True),
}
REDIS_COLUMNS = {
    "redis-frozen": Column("Redis frozen", (frozen_redis,)),
    "redis-killed": Column("Redis killed", (killed_redis,), only_delays=False),
    "redis-full": Column("Redis at maxmemory", (full_redis,), only_delays=False),
}
"""The stock clients on a real Redis, to tell a library's faults from ours."""
