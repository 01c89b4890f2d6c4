"""A simulated machine that runs the production `Agent`, with simulated copies and calls to client ports."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from balsadb.errors import LocalFault
from balsadb.kv.apply.splitting import SHARD
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import StateMetadata, decode_metadata, encode_metadata
from balsadb.protocol.reply import Reply
from balsadb.raft.types import Configuration, NodeId
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.shards.agent import Agent
from balsadb.shards.reports import ASK_FOR_REPORT
from balsadb.shards.surroundings import Rewrite, make_report
from balsadb.sim.env.connections import Host
from balsadb.sim.env.loop import Handle
from balsadb.sim.env.state import FIRST
from balsadb.sim.server import Cluster, Server
from balsadb.sim.shards.watch import Watch

COPY_US_MAX = (2_000, 20_000, 150_000)
"""Upper bounds, one picked at random, for the time that a step on the copy's files takes."""
LOST_CALLS = 0.1
"""Probability that a call to a client port, or its reply, is lost while there are faults."""


class Family(Protocol):
    """What a server needs of all groups."""

    fence_ms: int

    def find(self, node: NodeId) -> ShardServer: ...

    def adopt(self, server: ShardServer, state: MemoryBackend) -> None: ...


class Caller:
    """Owns a request, and passes its reply on."""

    def __init__(self, done: Callable[[Reply], None]) -> None:
        self._done = done

    def answered(self, request: Request) -> None:
        """Take the reply."""
        assert request.replies is not None
        self._done(request.replies[0])


def submit(server: Server, words: list[bytes], done: Callable[[Reply], None]) -> None:
    """Give a write to a server, if it runs."""
    if server.replica is not None:
        request = Request(
            ConnectionOrder(Caller(done)), RequestKind.WRITE, [words], [], 1, sum(map(len, words))
        )
        server.replica.submit(request, server.monotonic_ms())
        server.wake()


def start_from(server: ShardServer, state: MemoryBackend) -> None:
    """Start the first process of a machine in its group, with a state and no log."""
    server.state.lose()
    server.state.states[FIRST] = state
    server.state.installed = decode_metadata(state.data).index
    server.is_elsewhere = False
    server.start()


class ShardServer(Server):
    """Implements `shards.surroundings.Surroundings`."""

    def __init__(
        self, family: Family, world: Cluster, node: NodeId, rng: random.Random, joins: Configuration | None
    ) -> None:
        super().__init__(world, node, rng, joins)
        self.copy: MemoryBackend | None = None
        """The durable copy for a split."""
        self.is_elsewhere = False
        """True while the machine belongs to another group."""
        self.watch = Watch(self, lambda: world.connections.ended(self._loop, silently=False))
        self._family = family
        self._is_chosen = False
        self._agent: Agent | None = None
        self._timer: Handle | None = None

    def start(self) -> None:
        """Start a process, in the new shard if the copy has been chosen."""
        if self._is_chosen and not self.is_elsewhere:
            assert self.copy is not None
            self.is_elsewhere = self.damaged = True
            self.broken = "it has left for the new shard"
            self._family.adopt(self, self.copy)
        elif not self.is_elsewhere:
            super().start()

    def _run(self, replica: Replica) -> None:
        super()._run(replica)
        prepared = None if self.copy is None else decode_metadata(self.copy.data)
        self._agent = Agent(replica, self, prepared, self._family.fence_ms)
        replica.queues.shards.on_change = self._hurry
        self._hurry()
        if self._world.plan.losses:
            self.watch.begin(replica, self._loop)

    def _hurry(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self._loop.call_later(0, self._step_agent)

    def _step_agent(self) -> None:
        assert self._agent is not None
        seconds = self._agent.step(self.monotonic_ms())
        self._timer = None if seconds is None else self._loop.call_later(seconds, self._step_agent)

    def decided(self, shard: str, is_split: bool) -> None:
        """Add the outcome of a split to the trace."""
        self._world.note(f"server {self.id} learns of the {'split' if is_split else 'abort'}", self.id)

    # ------------------------------------------------------------------ the copy

    def _soon(self, work: Callable[[], None], then: Callable[[], None]) -> None:
        """Do a step on files, and report it a little later. The process may die before either."""

        def run() -> None:
            work()
            self._after(self._rng.randrange(self._rng.choice(COPY_US_MAX)), then)

        self._after(self._rng.randrange(self._rng.choice(COPY_US_MAX)), run)

    def prepare(self, rewrite: Rewrite, done: Callable[[StateMetadata | None], None]) -> None:
        """Copy the state store."""

        def copy() -> None:
            try:
                self.disk.step("create", "split", grows=True)
            except LocalFault:
                return
            state = self.state.base.copy()
            if state.data and (child := rewrite(decode_metadata(state.data))) is not None:
                state.data, self.copy = encode_metadata(child), state
                self._world.note(f"server {self.id} has a copy of entry {child.index}", self.id)

        self._soon(copy, lambda: done(None if self.copy is None else decode_metadata(self.copy.data)))

    def discard(self, done: Callable[[], None]) -> None:
        """Delete the copy."""
        self._soon(lambda: setattr(self, "copy", None), done)

    def adopt(self) -> None:
        """Choose the copy, and restart."""
        self._soon(
            lambda: setattr(self, "_is_chosen", True), lambda: self._world.scheduler.after(0, self._restart)
        )

    def _restart(self) -> None:
        if self.replica is not None:
            self.end(power_loss=False)
            self.start()

    # --------------------------------------------------------------- client ports

    def accept_client(self) -> tuple[Host, asyncio.Protocol] | None:
        """Accept a Clerk's connection, if the port is open."""
        return super().accept_client() if self.watch.admits_clients else None

    def ask(
        self, address: str, words: Sequence[bytes], seconds: float, done: Callable[[Reply], None]
    ) -> None:
        """Send a command to another server. It may arrive, or be answered, after the timeout."""
        loop, waiting = self._loop, [done]

        def finish(reply: Reply) -> None:
            if waiting:
                waiting.pop()(reply)

        def answer(reply: Reply) -> None:
            self._travel(lambda: loop.call_soon(finish, reply))

        def arrive() -> None:
            target = self._family.find(int(address.rpartition(":")[2]))
            if target.replica is None or not target.watch.admits_clients:
                answer(None)
            elif target.paused:
                pass
            elif tuple(words) == ASK_FOR_REPORT:
                answer(make_report(target.replica))
            else:
                submit(target, [SHARD, *words[2:]], answer)

        loop.call_later(seconds, finish, None)
        self._travel(arrive)

    def _travel(self, then: Callable[..., Any]) -> None:
        world = self._world
        if world.healthy or self._rng.random() >= LOST_CALLS:
            world.scheduler.after(world.network.draw_delay(self._rng), then)
