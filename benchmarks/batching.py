"""How long clients wait for each other, in a model: three replicas in virtual time, without any server.

    python benchmarks/batching.py

The leader lets payloads wait for those of other nodes, and each node lets commands wait for clients that were
just answered (`replica/batching/`). Whether that pays depends on the network and on
what clients do between two commands, and on a real machine the difference is smaller than the noise. Here a
turn, a reply and an entry take a fixed time, so two versions of the code can be compared by single percents.
The figures themselves mean nothing.
"""

from __future__ import annotations

import heapq
import random
import statistics
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from balsadb.kv.machine import StateMachine
from balsadb.kv.memory import MemoryBase
from balsadb.raft.messages import Message
from balsadb.raft.node import Node, Options, Recovered, Role
from balsadb.raft.types import Configuration, Member, NodeId
from balsadb.replica import ConnectionOrder, Effects, Replica, ReplicaOptions, Request, RequestKind

NODES = (1, 2, 3)
WALL_MS = 1_700_000_000_000
TICK_MS = 10.0
SYNC_MS = 0.3
TURN_MS, REPLY_MS, ENTRY_MS = 0.06, 0.004, 0.002
"""Processor time of a turn, and what each reply and each entry adds."""
UNTIL_LED_MS = 2_000.0
MEASURED_MS = 2_000.0
WARM_UP_MS = 500.0


@dataclass(frozen=True)
class Load:
    """How many clients are at the leader and at each follower, and how long messages and clients take."""

    name: str
    clients: tuple[int, int, int]
    way_ms: float = 0.05
    """From one node to another."""
    pause_ms: float = 0.0
    """Between a reply and the next command, on average."""


LOADS = (
    Load("one rack, all busy", (20, 20, 20)),
    Load("one rack, one at a follower", (20, 1, 0)),
    Load("one rack, they think for 10 ms", (8, 8, 8), pause_ms=10),
    Load("one rack, many think for 10 ms", (80, 80, 80), pause_ms=10),
    Load("zones, all busy", (20, 20, 20), way_ms=0.5),
    Load("zones, one at a follower", (20, 1, 0), way_ms=0.5),
    Load("far away, all busy", (20, 20, 20), way_ms=25),
)


class Server:
    """A replica with its share of the model."""

    def __init__(self, node: NodeId, way_ms: float) -> None:
        members = tuple(Member(n, f"h:{n}", f"c:{n}", b"%d" % n) for n in NODES)
        configuration = Configuration(voters=NODES, members=members, cluster_id=b"c")
        raft = Node(node, configuration, Recovered(), Options(), random.Random(node), WALL_MS, boot=1)
        machine = StateMachine(NODES, MemoryBase())
        self.replica = Replica(raft, machine, 1, ReplicaOptions(), store_id=b"%d" % node)
        for peer in NODES:
            if peer != node:
                self.replica.peer_up(peer, int(2_000 * way_ms))
        self.disk_idle = True
        self.awake = self.called = self.ticked = False
        self.free_ms = 0.0
        """When the turn under way ends."""
        self.writes = 0


class Model:
    """Events in the order of their times."""

    def __init__(self, load: Load) -> None:
        self.load = load
        self.now_ms = 0.0
        self.servers = {node: Server(node, load.way_ms) for node in NODES}
        self.waits: dict[NodeId, list[float]] = {node: [] for node in NODES}
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._count = 0
        self._random = random.Random(1)
        for node in NODES:
            self.after(node, partial(self._tick, node))

    def after(self, pause_ms: float, what: Callable[[], None]) -> None:
        """Have something happen later."""
        self._count += 1
        heapq.heappush(self._events, (self.now_ms + pause_ms, self._count, what))

    def run(self, until_ms: float) -> None:
        """Let time pass."""
        while self._events[0][0] < until_ms:
            self.now_ms, _, what = heapq.heappop(self._events)
            what()

    def send(self, node: NodeId, order: ConnectionOrder) -> None:
        """Let a client send its next command."""
        key = b"key:%d" % self._random.randrange(1_000)
        request = Request(order, RequestKind.WRITE, [[b"SET", key, b"value"]], [], 1, 10)
        request.context = self.now_ms
        self.servers[node].replica.submit(request, int(self.now_ms))
        self._wake(node)

    def _tick(self, node: NodeId) -> None:
        self.servers[node].ticked = True
        self._wake(node)
        self.after(TICK_MS, partial(self._tick, node))

    def _wake(self, node: NodeId) -> None:
        server = self.servers[node]
        if not server.awake:
            server.awake = True
            self.after(max(0.0, server.free_ms - self.now_ms), partial(self._turn, node))

    def _turn(self, node: NodeId) -> None:
        server = self.servers[node]
        server.awake = False
        replica, now_ms = server.replica, int(self.now_ms)
        if server.ticked:
            server.ticked = False
            replica.tick(now_ms, WALL_MS + now_ms)
        before = replica.machine.applied_index
        effects = replica.turn(now_ms, WALL_MS + now_ms, server.disk_idle)
        entries = replica.machine.applied_index - before
        took_ms = TURN_MS + REPLY_MS * len(effects.finished) + ENTRY_MS * entries
        server.free_ms = self.now_ms + took_ms
        self._do(node, effects, took_ms)

    def _do(self, node: NodeId, effects: Effects, took_ms: float) -> None:
        server = self.servers[node]
        for message in effects.messages:
            self.after(took_ms + self.load.way_ms, partial(self._receive, message))
        if effects.write is not None:
            server.disk_idle = False
            server.writes += 1
            number = effects.write.number
            self.after(
                took_ms + SYNC_MS * (1 + 0.2 * self._random.random()), partial(self._synced, node, number)
            )
        for request in effects.finished:
            self.waits[node].append(self.now_ms + took_ms - request.context)
            pause_ms = self.load.pause_ms * self._random.expovariate(1.0) + 0.08
            self.after(took_ms + pause_ms, partial(self.send, node, request.order))
        if effects.again:
            self._wake(node)
        elif effects.soon and not server.called:
            server.called = True
            self.after(took_ms + server.replica.options.return_ms_max, partial(self._call, node))

    def _call(self, node: NodeId) -> None:
        self.servers[node].called = False
        self._wake(node)

    def _synced(self, node: NodeId, number: int) -> None:
        server = self.servers[node]
        server.disk_idle = True
        server.replica.persisted(number)
        self._wake(node)

    def _receive(self, message: Message) -> None:
        replica, now_ms = self.servers[message.target].replica, int(self.now_ms)
        replica.tell_time(now_ms, WALL_MS + now_ms)
        replica.step(message)
        if replica.has_work:
            self._wake(message.target)


def measure(load: Load) -> str:
    """Run a load, and return a line of the table."""
    model = Model(load)
    model.run(UNTIL_LED_MS)
    leader = next(n for n, server in model.servers.items() if server.replica.node.role is Role.LEADER)
    places = sorted(NODES, key=lambda node: node != leader)
    for node, clients in zip(places, load.clients, strict=True):
        for _ in range(clients):
            model.after(random.Random(node).random(), partial(model.send, node, ConnectionOrder()))
    model.run(UNTIL_LED_MS + WARM_UP_MS)
    for waits in model.waits.values():
        waits.clear()
    writes = model.servers[leader].writes
    model.run(UNTIL_LED_MS + WARM_UP_MS + MEASURED_MS)
    written = (model.servers[leader].writes - writes) * 1_000 / MEASURED_MS
    means = [statistics.mean(model.waits[node]) if model.waits[node] else 0.0 for node in places]
    rate = sum(map(len, model.waits.values())) * 1_000 / MEASURED_MS
    columns = "".join(f"{mean:10.2f}" if mean else f"{'-':>10}" for mean in means)
    return f"{load.name:32}{rate:10,.0f}{written:12,.0f}{columns}"


def main() -> None:
    """Print the table."""
    print(f"{'':32}{'SET/s':>10}{'log writes/s':>12}   mean ms at the leader and at each follower")
    for load in LOADS:
        print(measure(load), flush=True)


if __name__ == "__main__":
    main()
