"""Clusters that are offered more writes than they can take (rules B7, B8, C5)."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter

import pytest

from balsadb.kv.protocol.batch import FORMAT_VERSION, decode_batch
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.messages import Message
from balsadb.raft.types import Index, NodeId, Term
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.storage.wal.log import WalWrite
from balsadb.wire.frame import encode_messages
from sim.lab import cluster
from sim.lab.cluster import LabCluster
from sim.lab.network import LabNetwork

pytestmark = pytest.mark.slow

BYTES_A_SECOND = 1_000_000
VALUE_BYTES = 100_000
BEST_RATE = BYTES_A_SECOND / VALUE_BYTES
WRITERS = 48


class NarrowNetwork(LabNetwork):
    """Each link carries its messages one after the other, at `BYTES_A_SECOND`."""

    free_us: dict[tuple[NodeId, NodeId], int]

    def send(self, message: Message) -> None:
        link, now_us = (message.source, message.target), self._scheduler.now_us
        takes_us = len(encode_messages([message])) * 1_000_000 // BYTES_A_SECOND
        self.free_us[link] = max(now_us, self.free_us.get(link, 0)) + takes_us
        self._scheduler.after(self.free_us[link] - now_us, super().send, message)


class Overloaded(LabCluster):
    """Three servers with a bottleneck, which know the writes that they have applied."""

    def __init__(self, bottleneck: str = "network", snapshots: bool = False) -> None:
        super().__init__(3, snapshots=snapshots)
        self.ran: set[bytes] = set()
        self.writers: list[Client] = []
        if bottleneck == "network":
            self.network = NarrowNetwork(self.scheduler, self._fork(self.rng), self.plan, self._deliver)
            self.network.free_us = {}
            self.network.set_unreliable(False)
        else:
            for server in self.servers.values():
                server.sync_us = _narrow_disk if bottleneck == "disk" else _late_disk

    def applied(self, node: NodeId, index: Index, term: Term, payload: bytes) -> None:
        super().applied(node, index, term, payload)
        batch = decode_batch(payload) if payload[:1] <= bytes([FORMAT_VERSION]) else None
        self.ran.update(argv[2][:20] for argv in (batch.commands if batch else ()) if argv[0] == b"SET")

    def load(self, nodes: list[NodeId], writers: int = WRITERS, depth: int = 1) -> Counter[bytes]:
        """Start heavy writers, and return the count of their answers."""
        answers: Counter[bytes] = Counter()
        self.writers += [
            Client(self, nodes[at % len(nodes)], VALUE_BYTES, answers, depth) for at in range(writers)
        ]
        return answers

    def applied_index(self, node: NodeId) -> Index:
        return self.servers[node].replica.machine.applied_index

    def finish(self) -> None:
        for writer in self.writers:
            writer.is_stopped = True
        self.run(5_000)
        super().finish()
        assert not self.ran & {name for writer in self.writers for name in writer.refused}


def _narrow_disk(write: WalWrite) -> int:
    return 1_000 + sum(write.entry_lengths) * 1_000_000 // BYTES_A_SECOND


def _late_disk(write: WalWrite) -> int:
    return 200_000


class Client:
    """Keeps `depth` requests in flight at one server: writes of `size` bytes, or reads if that is 0."""

    def __init__(
        self, lab: Overloaded, node: NodeId, size: int, answers: Counter[bytes], depth: int = 1
    ) -> None:
        self.is_stopped = False
        self.longest_ms = 0
        self.refused: list[bytes] = []
        self._lab, self._server, self._size, self._answers = lab, lab.servers[node], size, answers
        self._order = ConnectionOrder(self)
        for _ in range(depth):
            self._send()

    def _send(self) -> None:
        if self.is_stopped:
            return
        name = self._lab.new_value(19)
        argv = [b"SET", b"load", name.ljust(self._size)] if self._size else [b"EXISTS", b"load"]
        kind = RequestKind.WRITE if self._size else RequestKind.READ
        request = Request(self._order, kind, [argv], [], 1, sum(map(len, argv)))
        request.context = name, self._lab.now_ms
        self._server.replica.submit(request, self._server.monotonic_ms())
        self._server.wake()

    def answered(self, request: Request) -> None:
        (reply,), (name, sent_ms) = request.replies, request.context
        code = reply.text.split()[0] if isinstance(reply, ErrorReply) else b"OK"
        self._answers[code] += 1
        self.longest_ms = max(self.longest_ms, self._lab.now_ms - sent_ms)
        if code == b"TRYAGAIN":
            self.refused.append(name)
        self._lab.scheduler.after(1_000 if self._size >= VALUE_BYTES else 50_000, self._send)


@pytest.mark.parametrize("through", ["leader", "follower", "all", "pipelines"])
@pytest.mark.parametrize("bottleneck", ["network", "disk"])
def test_an_overloaded_cluster_acknowledges_what_it_applies(bottleneck, through):
    with Overloaded(bottleneck) as lab:
        leader = lab.check_one_leader()
        term = lab.term(leader)
        nodes = {"follower": [lab.neighbour(leader, 1)], "all": [1, 2, 3]}.get(through, [leader])
        answers = lab.load(nodes, *((6, 8) if through == "pipelines" else (WRITERS, 1)))
        lab.run(6_000)
        assert set(answers) == {b"OK", b"TRYAGAIN"}
        assert answers[b"OK"] >= 0.8 * 6 * BEST_RATE
        assert lab.check_terms() == term


def test_a_disk_that_is_only_late_takes_many_writes_at_once():
    with Overloaded("latency") as lab:
        answers = lab.load([lab.check_one_leader()], 16)
        lab.run(5_000)
        assert set(answers) == {b"OK"}
        assert answers[b"OK"] >= 8 * 16


@pytest.mark.parametrize("steps", [0, 1], ids=["leader", "follower"])
@pytest.mark.parametrize("size", [0, 100], ids=["reader", "writer"])
def test_a_light_client_does_not_queue_behind_heavy_writers(size, steps):
    """A backup begins with such a read."""
    with Overloaded() as lab:
        leader = lab.check_one_leader()
        lab.load([1, 2, 3] if size else [leader])
        lab.run(2_000)
        answers: Counter[bytes] = Counter()
        light = Client(lab, lab.neighbour(leader, steps), size, answers)
        lab.writers.append(light)
        lab.run(5_000)
        assert set(answers) == {b"OK"}
        assert light.longest_ms < 1_200


def catch_up_under_load(lab: Overloaded, away_ms: int) -> None:
    leader = lab.check_one_leader()
    follower = lab.neighbour(leader, 1)
    lab.cut(follower)
    answers = lab.load([leader])
    lab.run(away_ms)
    lab.connect(follower)
    assert lab.wait(lambda: lab.applied_index(follower) >= lab.applied_index(leader), 30_000)
    assert b"UNKNOWN" not in answers


def test_a_follower_catches_up_from_the_log_under_overload():
    with Overloaded() as lab:
        catch_up_under_load(lab, 4_000)
        assert lab.installs == 0


def test_a_follower_catches_up_from_one_snapshot_under_overload(monkeypatch):
    monkeypatch.setattr(cluster, "LOG_BYTES_MAX", 1_500_000)
    lab = Overloaded(snapshots=True)
    for server in lab.servers.values():
        slow_down_transfers(server, monkeypatch)
    with lab:
        catch_up_under_load(lab, 4_000)
        assert lab.installs == 1


def slow_down_transfers(server, monkeypatch) -> None:
    """Let a snapshot take three seconds, so that its follower is far behind again when it has it."""
    call = server._call

    @contextlib.asynccontextmanager
    async def call_late(node: NodeId):
        await asyncio.sleep(3)
        async with call(node) as channel:
            yield channel

    monkeypatch.setattr(server, "_call", call_late)
