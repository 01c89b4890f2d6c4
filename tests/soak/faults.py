"""The faults of a soak test. One strikes at a time and leaves a majority, so no call may fail."""

from __future__ import annotations

import contextlib
import random
import signal
import time
from collections.abc import Callable, Iterator

from balsadb.errors import ClientError
from kit.waiting import wait_until
from soak.deployment import LAGGING, MORTAL, PATIENCE_SECONDS, STEADY, Deployment

SHORT_SECONDS = (2.0, 5.0)
"""Longer than an election timeout, and shorter than the log reaches back."""
LONG_SHARE = 0.7
"""A long fault lasts this share of the interval, so that at the default one its node needs a snapshot."""


class Faults:
    """Draws faults from a shuffled deck. Each returns after it has been repaired."""

    def __init__(self, deployment: Deployment, seed: int, interval: float) -> None:
        self._deployment = deployment
        self._cluster = deployment.cluster
        self._links = deployment.links
        self._random = random.Random(f"faults {seed}")
        self._long = LONG_SHARE * interval
        self._deck: list[str] = []
        self._kinds: dict[str, Callable[[], None]] = {
            "kill the leader": lambda: self._restart(self._lead(MORTAL), self._cluster.kill, self._short()),
            "kill a node for long": lambda: self._restart(MORTAL, self._cluster.kill, self._long),
            "stop a node": lambda: self._restart(MORTAL, self._cluster.stop, self._short()),
            "freeze the leader": lambda: self._freeze(self._lead(STEADY), self._short()),
            "freeze a node for long": lambda: self._freeze(LAGGING, self._long),
            "isolate the leader": lambda: self._isolate(self._lead(STEADY), self._short()),
            "isolate the leader for long": lambda: self._isolate(self._lead(LAGGING), self._long),
            "reset the links": self._reset_links,
            "freeze the proxy": self._freeze_proxy,
            "freeze the second shard's leader": self._freeze_shard,
            "transfer leadership": self._transfer,
        }

    def draw(self) -> str:
        """Return the name of the next fault."""
        if not self._deck:
            self._deck = self._random.sample(sorted(self._kinds), len(self._kinds))
        return self._deck.pop()

    def strike(self, name: str) -> None:
        """Cause a fault, repair it, and wait until all nodes serve."""
        self._kinds[name]()
        self._cluster.wait_ready(PATIENCE_SECONDS)

    def _short(self) -> float:
        return min(self._long, self._random.uniform(*SHORT_SECONDS))

    def _lead(self, node: int) -> int:
        def leads() -> bool:
            leader = self._cluster.wait_leader(PATIENCE_SECONDS)
            if leader != node:
                with contextlib.suppress(ClientError):
                    self._deployment.ask(leader, "RAFT", "TRANSFER", node)
            return leader == node

        wait_until(leads, PATIENCE_SECONDS, f"the leadership of node {node}")
        time.sleep(self._short())  # clients follow the leader
        return node

    def _transfer(self) -> None:
        leader = self._cluster.wait_leader(PATIENCE_SECONDS)
        self._lead(self._random.choice([node for node in self._cluster.nodes if node != leader]))

    def _restart(self, node: int, end: Callable[[int], None], seconds: float) -> None:
        end(node)
        time.sleep(seconds)
        self._cluster.start(node)

    def _freeze(self, node: int, seconds: float) -> None:
        self._cluster.pause(node)
        with self._dropping_messages(node):
            time.sleep(seconds)
        self._cluster.resume(node)

    def _isolate(self, node: int, seconds: float) -> None:
        with self._dropping_messages(node):
            time.sleep(seconds)

    @contextlib.contextmanager
    def _dropping_messages(self, node: int) -> Iterator[None]:
        links = [link for ends, link in self._links.items() if node in ends]
        for link in links:
            link.cut()
        yield
        for link in links:
            link.reset()
            link.heal()

    def _reset_links(self) -> None:
        for link in self._links.values():
            link.reset()

    def _freeze_shard(self) -> None:
        shard = self._deployment.shard
        shard.pause(leader := shard.wait_leader(PATIENCE_SECONDS))
        time.sleep(self._short())
        shard.resume(leader)

    def _freeze_proxy(self) -> None:
        self._deployment.proxy.process.send_signal(signal.SIGSTOP)
        time.sleep(self._short())
        self._deployment.proxy.process.send_signal(signal.SIGCONT)
