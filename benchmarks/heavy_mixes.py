"""Draws mixes of heavy readers, and runs them on a cluster whose memory is capped."""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from balsadb.testing import LocalCluster
from harness import BenchError, answers, pack_command, raft_fact, resp_call, resp_calls
from heavy_clients import Manner, Outcomes, Request
from heavy_data import DataSet, create_passage_index
from heavy_reads import HeavyRead
from kit.waiting import wait_until
from large_values import Cap
from light_clients import LightClients, Seen

PATIENCE_SECONDS = 120
PIPELINE_BYTES = 64 << 10
"""The data is loaded in pipelines of about this size, so that no log entry takes long to apply."""
RESTART_EVERY = 6
"""A follower restarts in one of this many mixes."""
MANNERS = (Manner.PROMPT, Manner.SLOW, Manner.HANGS_UP, Manner.PROMPT, Manner.PROMPT)
PLACES = {"leader": slice(0, 1), "follower": slice(1, 2), "all": slice(None)}
"""The nodes that readers connect to, in the order of `Trial.nodes`."""


@dataclass(frozen=True)
class Mix:
    """Readers that run at the same time."""

    reads: Sequence[HeavyRead]
    readers: int = 1
    seconds: float | None = None
    """How long they repeat their reads; None if each read is sent once and awaited."""
    place: str = "leader"
    builds: bool = False
    restarts: bool = False
    seed: int = 0


def draw(reads: Sequence[HeavyRead], count: int, readers: int, seconds: float, seed: int) -> Iterator[Mix]:
    """Yield mixes of up to `readers` clients. No read is drawn again until all have been drawn."""
    chance = random.Random(seed)
    deck: list[HeavyRead] = []
    undrawn = len(reads)
    for number in range(count):
        deck = deck or chance.sample(reads, len(reads))
        size = min(readers, max(chance.randint(1, 6), math.ceil(undrawn / (count - number))))
        drawn = deck[:size]
        del deck[:size]
        undrawn -= len(drawn)
        restarts = number % RESTART_EVERY == 1
        yield Mix(
            drawn,
            readers=max(len(drawn), readers // chance.choice((1, 1, 3, 10))),
            seconds=seconds,
            place="all" if restarts else chance.choice(("leader", *PLACES)),
            builds=number % 4 < 2,
            restarts=restarts,
            seed=chance.getrandbits(32),
        )


def load(cluster: LocalCluster, data: DataSet) -> None:
    """Write a data set, and wait until every node has it."""
    leader = cluster.wait_leader()
    address = cluster.nodes[leader].client_address
    wait_until(lambda: answers(address, "FT._LIST"), PATIENCE_SECONDS, "the newest feature level")
    if len(cluster.nodes) == 3:
        cluster.stop(leader % 3 + 1)  # a snapshot costs this follower less CPU time than the writes
    for pipeline in _pipelines(data):
        for reply in resp_calls(address, pipeline, PATIENCE_SECONDS):
            if isinstance(reply, Exception):
                raise BenchError(f"the data could not be loaded: {reply}")
    cluster.start()
    wait_until(lambda: _serves(cluster), PATIENCE_SECONDS, "every node to answer")


def _pipelines(data: DataSet) -> Iterator[list[bytes]]:
    pipeline: list[bytes] = []
    size = 0
    for argv in data.commands():
        pipeline.append(pack_command(*argv))
        size += len(pipeline[-1])
        if size >= PIPELINE_BYTES:
            yield pipeline
            pipeline = []
            size = 0
    yield pipeline


def _serves(cluster: LocalCluster) -> bool:
    return all(answers(address, "EXISTS", "absent") for address in cluster.servers)


class Trial:
    """Runs mixes beside the light clients, and collects what happened."""

    def __init__(self, cluster: LocalCluster, cap_mib: int) -> None:
        self._cluster = cluster
        leader = cluster.wait_leader()
        self.nodes = sorted(cluster.nodes.values(), key=lambda node: node.id != leader)
        """The leader, the follower that keeps running, and the follower that is restarted."""
        self.outcomes = Outcomes()
        self.seen = Seen()
        self.deaths: list[str] = []
        self.elections = 0
        self.peak_mib = 0
        self._term = self._highest_term()
        self._light = LightClients([node.client_address for node in self.nodes[:2]])
        self._cap = Cap(cluster, cap_mib)

    def close(self) -> None:
        """Stop watching the cluster."""
        self._cap.close()
        self._light.close()

    def run(self, mix: Mix) -> str:
        """Run a mix, and return a line about it. Nodes that have died are started again afterwards."""
        answered = self.outcomes.answered.total()
        failed = self.outcomes.failed
        self._build(mix.builds)
        began = time.monotonic()
        asyncio.run(self._read(mix))
        seconds = time.monotonic() - began
        events = ["build"] * mix.builds + ["restart"] * mix.restarts + self._recover()
        seen = self._light.take()
        events += ["LOCK LOST"] * bool(seen.locks_lost) + ["LIGHT COMMAND FAILED"] * bool(seen.failures)
        self.seen.add(seen)
        peaks = dict(zip(self._cluster.nodes, self._cap.look(anew=True), strict=True))
        self.peak_mib = max(self.peak_mib, *peaks.values())
        return (
            f"{seconds:4.1f} s  p50 {seen.quantile_ms(0.5):3.0f}  "
            f"p99 {seen.quantile_ms(0.99):4.0f}  max {seen.quantile_ms(1):4.0f} ms  "
            f"{'/'.join(f'{peaks[node.id]:4}' for node in self.nodes)} MiB  "
            f"{self.outcomes.answered.total() - answered:4} ok {self.outcomes.failed - failed:4} failed  "
            f"{', '.join([f'{mix.readers:3} at {mix.place}', *events])}: "
            f"{' '.join(read.name for read in mix.reads)}"
        )

    def _build(self, builds: bool) -> None:
        """Drop the index of the previous mix or run, if there is one, and perhaps begin to build it again."""
        address = self.nodes[0].client_address
        with contextlib.suppress(BenchError):
            resp_call(address, "FT.DROPINDEX", "built", seconds=PATIENCE_SECONDS)
        if builds:
            resp_call(address, *create_passage_index("built"), seconds=PATIENCE_SECONDS)

    async def _read(self, mix: Mix) -> None:
        addresses = [node.client_address for node in self.nodes[PLACES[mix.place]]]
        requests = [Request(read, self.outcomes) for read in mix.reads]
        if mix.seconds is None:
            await asyncio.gather(*(request.send(addresses[0], PATIENCE_SECONDS) for request in requests))
            return
        async with asyncio.TaskGroup() as group:
            tasks = []
            for number in range(mix.readers):
                chance = random.Random(mix.seed + number)
                turn, which = divmod(number, len(requests))
                manner = MANNERS[turn % len(MANNERS)]
                reader = requests[which].repeat(chance.choice(addresses), manner, chance)
                tasks.append(group.create_task(reader))
            await asyncio.sleep(mix.seconds / 4)
            if mix.restarts and self.nodes[2].running:
                await asyncio.to_thread(self._cluster.restart, self.nodes[2].id)
            await asyncio.sleep(mix.seconds * 3 / 4)
            for task in tasks:
                task.cancel()

    def _recover(self) -> list[str]:
        """Wait until all nodes serve, and return the deaths and elections since the last call."""
        deaths: list[str] = []

        def recovered() -> bool:
            for node in self.nodes:
                if not node.running:
                    deaths.append(f"NODE {node.id} {node.exit_text}")
                    self._cluster.start(node.id)
            return _serves(self._cluster)

        wait_until(recovered, PATIENCE_SECONDS, "every node to answer")
        self.deaths += deaths
        term = self._highest_term()
        elections = term - self._term
        self._term = term
        self.elections += elections
        return deaths + ["ELECTION"] * bool(elections)

    def _highest_term(self) -> int:
        return max(raft_fact(node.client_address, "raft_term") for node in self._cluster.running)
