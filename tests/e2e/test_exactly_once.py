"""Real nodes are killed and frozen, and replies are cut off: every write of every client happens once."""

from __future__ import annotations

import asyncio
import contextlib
import json
import subprocess
import sys
from pathlib import Path

import pytest
import redis.asyncio
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

import balsadb.redis.asyncio
from balsadb import Clerk
from balsadb.testing import LocalCluster
from cutting_proxy import CuttingProxy
from e2e.load import expected, read_everywhere
from kit.waiting import until
from local_proxy import local_proxy
from redis_py.direct import count_direct_commands, in_pipeline

BENCHMARK = Path(__file__).parents[2] / "benchmarks" / "exactly_once.py"
CALL_SECONDS = 100
"""Longer than any fault, so that no call may fail."""
WRITERS = 3
"""Of each client."""
STEP = 30
"""Appends that every writer makes between two faults."""


class Writer:
    """Appends 0, 1, 2, ... to a key of its own, and checks the length that each append returns."""

    def __init__(self, client, key: str) -> None:
        self.key, self.acknowledged, self.is_done = key, 0, False
        self._client = client

    async def run(self) -> None:
        length = 0
        while not self.is_done:
            token = f"{self.acknowledged},"
            length += len(token)
            reply = await self._append(token)
            assert reply >= length, f"a write to {self.key} was lost"
            assert reply <= length, f"a write to {self.key} ran twice"
            self.acknowledged += 1

    async def _append(self, token: str) -> int:
        """Take turns with each kind of call that `balsadb.redis` sends directly."""
        client, kind = self._client, self.acknowledged % 4
        if isinstance(client, Clerk) or kind == 0:
            return await client.append(self.key, token)
        if kind == 1:
            return await client.eval("return redis.call('APPEND', KEYS[1], ARGV[1])", 1, self.key, token)
        halves = [("APPEND", self.key, half) for half in (token[:1], token[1:])]
        _, length, value = await in_pipeline(client, *halves, ("GET", self.key), atomic=kind == 2)
        assert len(value) == length
        return length


async def progress(writers: list[Writer]) -> None:
    goals = [writer.acknowledged + STEP for writer in writers]
    await until(lambda: all(writer.acknowledged >= goal for writer, goal in zip(writers, goals, strict=True)))


async def inject_faults(cluster: LocalCluster, writers: list[Writer]) -> None:
    """Kill the leader, freeze the leader, and kill all nodes. The writers must go on after each."""
    for fault, repair in ((cluster.kill, cluster.start), (cluster.pause, cluster.resume)):
        await progress(writers)
        leader = await asyncio.to_thread(cluster.wait_leader)
        await asyncio.to_thread(fault, leader)
        await progress(writers)
        repair(leader)
        await asyncio.to_thread(cluster.wait_ready)
    await progress(writers)
    await asyncio.to_thread(cluster.kill)
    cluster.start()
    await asyncio.to_thread(cluster.wait_ready)
    await progress(writers)
    for writer in writers:
        writer.is_done = True


async def write_under_faults(cluster: LocalCluster) -> tuple[list[Writer], int]:
    """Return the writers, and the number of replies that were cut off."""
    async with contextlib.AsyncExitStack() as stack:
        cutters = [CuttingProxy(node.client_address, 0.05, node.id) for node in cluster.nodes.values()]
        for node_id, cutter in zip(cluster.nodes, cutters, strict=True):
            cluster.advertise[node_id] = stack.enter_context(cutter).address
        cluster.start()
        await asyncio.to_thread(cluster.wait_ready)
        servers = list(cluster.advertise.values())
        proxy = await asyncio.to_thread(
            stack.enter_context, local_proxy(servers, "--timeout", str(CALL_SECONDS))
        )
        clients = {
            "clerk": Clerk(servers, timeout=CALL_SECONDS),
            "balsadb.redis": balsadb.redis.asyncio.Redis.from_url(
                f"balsadb://{','.join(servers)}", socket_timeout=CALL_SECONDS
            ),
            "proxy": redis.asyncio.Redis(port=proxy.port, socket_timeout=None, retry=Retry(NoBackoff(), 0)),
        }
        for client in clients.values():
            await stack.enter_async_context(client)
        writers = [Writer(client, f"{name}:{n}") for name, client in clients.items() for n in range(WRITERS)]
        async with asyncio.TaskGroup() as group:
            for work in (inject_faults(cluster, writers), *(writer.run() for writer in writers)):
                group.create_task(work)
    return writers, sum(cutter.dropped for cutter in cutters)


@pytest.mark.promise
def test_each_write_runs_once_through_the_clerk_the_proxy_and_balsadb_redis(monkeypatch):
    direct = count_direct_commands(monkeypatch)
    with contextlib.closing(LocalCluster(nodes=3)) as cluster:
        writers, replies_cut = asyncio.run(write_under_faults(cluster))
        for writer in writers:
            assert set(read_everywhere(cluster.servers, writer.key.encode())) == {
                expected(writer.acknowledged)
            }
    assert replies_cut > 20
    assert direct.sent > direct.answered > STEP


@pytest.mark.long
@pytest.mark.timeout(400)
def test_nothing_is_lost_or_doubled_in_the_benchmarks_60000_operations(tmp_path):
    report = tmp_path / "report.json"
    command = [sys.executable, str(BENCHMARK), "--operations", "60000", "--every", "1.5", "--workers", "16"]
    done = subprocess.run(
        [*command, "--directory", str(tmp_path), "--json", str(report)],
        capture_output=True,
        text=True,
        timeout=360,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    found = json.loads(report.read_text())
    assert found["operations"] == 60000
    assert found["answers_cut"] >= 0.1 * (found["answers_cut"] + found["answers_passed"])
    assert found["retries"] > 1000
    assert found["kills"] + found["pauses"] >= 1
    assert found["snapshot_index"] > 0  # the sessions went through snapshots, too
    # The same network doubles what is sent again without a session, so there was something to go wrong.
    assert found["plain_doubled"] > 0
