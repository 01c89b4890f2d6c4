"""Queues whose consumers wait at all nodes while one leader after the other is killed.

BALSADB_CONSUMER_KILLS says how many are; from 50 on there are many producers and consumers. Clients of
redis-py use a queue of their own beside them. What they lose or get twice is only counted and printed.
"""

from __future__ import annotations

import asyncio
import os
import random
import time
from collections import Counter
from typing import Any

import pytest
import redis.asyncio

from balsadb import Clerk, ClerkOptions

pytestmark = pytest.mark.long

KILLS = int(os.environ.get("BALSADB_CONSUMER_KILLS", "2"))
PRODUCERS, CONSUMERS = (20, 17) if KILLS >= 50 else (3, 3)
"""In all, and at each node; each with a Clerk of its own."""


class Queue:
    """Producers, consumers, and what each of them has seen."""

    def __init__(self, servers: list[str]) -> None:
        self.servers = servers
        self.produced: list[bytes] = []
        self.taken: Counter[bytes] = Counter()
        self.moved: dict[str, list[bytes]] = {}
        """What consumers have brought to lists of their own, by their names."""
        self.waits = 0
        """How often a consumer was told that there was nothing."""
        self.retries = 0
        self.is_empty = asyncio.Event()
        self.closed = False
        self.drained = False

    def clerk(self, node: int) -> Clerk[bytes]:
        """Return a Clerk that stays at a node as long as that lives."""
        servers = self.servers[node:] + self.servers[:node]
        return Clerk(servers, timeout=60, options=ClerkOptions(prefer_leader=False, wait_interval=1))

    async def produce(self, number: int) -> None:
        chance, count = random.Random(number), 0
        async with self.clerk(number % len(self.servers)) as clerk:
            while not self.closed:
                some = [b"%d:%d" % (number, count + i) for i in range(chance.choice((1, 1, 1, 2, 20)))]
                await clerk.rpush("jobs", *some)
                self.produced += some
                count += len(some)
                if len(self.taken) < len(self.produced):
                    self.is_empty.clear()
                if chance.random() < 0.9:  # so that consumers wait, however slow the machine is
                    await self.is_empty.wait()
                await asyncio.sleep(chance.choice((0, 0.01, 0.05)))
            self.retries += clerk.retries

    async def consume(self, node: int, number: int) -> None:
        chance, own = random.Random(node * 100 + number), f"mine:{node}:{number}"
        moves = self.moved.setdefault(own, []) if number % 2 else None
        async with self.clerk(node) as clerk:
            while True:
                last = self.drained
                # Times so short that some are over in the moment in which an element comes.
                seconds = chance.choice((0.01, 0.05, 5))
                if moves is None:
                    found = await clerk.blpop("jobs", seconds)
                    element = found and found[1]
                else:
                    element = await clerk.blmove("jobs", own, seconds)
                    moves += [element] if element else []
                if element:
                    self.taken[element] += 1
                    if len(self.taken) >= len(self.produced):
                        self.is_empty.set()
                    continue
                self.waits += 1
                if last:
                    break
            self.retries += clerk.retries


def kill_leaders(cluster) -> float:
    """Kill one leader after the other; return for how long that went on."""
    begin = time.monotonic()
    for _ in range(KILLS):
        cluster.wait_ready(60)
        time.sleep(0.5)
        leader = cluster.wait_leader()
        cluster.kill(leader)
        time.sleep(0.5)
        cluster.start(leader)
    return time.monotonic() - begin


class PlainQueue:
    """Clients of redis-py that try again when a connection breaks, as programs do."""

    def __init__(self, servers: list[str]) -> None:
        self.servers = servers
        self.produced: set[bytes] = set()
        self.taken: Counter[bytes] = Counter()
        self.closed = False

    async def _insist(self, client: redis.asyncio.Redis, *command: object) -> Any:
        while True:
            try:
                return await client.execute_command(*command)
            except redis.RedisError:
                await asyncio.sleep(0.05)

    async def produce(self, node: int) -> None:
        count = 0
        async with redis.asyncio.Redis.from_url(f"redis://{self.servers[node]}") as client:
            while not self.closed:
                element = b"%d:%d" % (node, count)
                await self._insist(client, "RPUSH", "plain", element)
                self.produced.add(element)
                count += 1
                await asyncio.sleep(0.005)

    async def consume(self, node: int) -> None:
        async with redis.asyncio.Redis.from_url(f"redis://{self.servers[node]}") as client:
            while True:
                last = self.closed
                found = await self._insist(client, "BLPOP", "plain", 1)
                if found:
                    self.taken[found[1]] += 1
                elif last:
                    break


async def play(cluster) -> None:
    queue, plain = Queue(cluster.servers), PlainQueue(cluster.servers)
    nodes = range(len(cluster.servers))
    async with asyncio.TaskGroup() as consumers:
        for node in nodes:
            for number in range(CONSUMERS):
                consumers.create_task(queue.consume(node, number))
            consumers.create_task(plain.consume(node))
        async with asyncio.TaskGroup() as producers:
            for number in range(PRODUCERS):
                producers.create_task(queue.produce(number))
            for node in nodes:
                producers.create_task(plain.produce(node))
            seconds = await asyncio.to_thread(kill_leaders, cluster)
            queue.closed = plain.closed = True
        queue.drained = True

    doubled = [element for element, times in queue.taken.items() if times > 1]
    print(
        f"\n{KILLS} leaders killed in {seconds:.0f} s: {len(queue.produced):,} elements produced, "
        f"{len(queue.taken):,} consumed, {len(doubled)} of them twice; {queue.waits:,} waits ended with "
        f"nothing, {queue.retries:,} commands were sent again\n"
        f"redis-py by itself: {len(plain.produced):,} produced, {len(plain.produced - plain.taken.keys())} "
        f"lost, {sum(times > 1 for times in plain.taken.values())} consumed twice"
    )
    assert doubled == []
    assert set(queue.taken) == set(queue.produced)
    assert queue.retries > 0
    assert queue.waits > len(nodes) * CONSUMERS
    async with Clerk(cluster.servers) as clerk:
        assert await clerk.llen("jobs") == 0
        for name, elements in queue.moved.items():
            assert await clerk.lrange(name, 0, -1) == elements


@pytest.mark.timeout(90 + 30 * KILLS)
def test_every_element_is_consumed_once_while_leaders_are_killed(cluster):
    cluster.wait_ready()
    asyncio.run(play(cluster))
