"""A replica whose disk, state and peers are the test's own."""

from __future__ import annotations

from random import Random

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.protocol.reply import Publication
from balsadb.raft.messages import Append, Heartbeat, Propose
from balsadb.raft.node import Node, Options, Recovered, Role
from balsadb.raft.ready import WriteBatch
from balsadb.raft.types import Configuration, Entry, Member
from balsadb.replica.applying.prefetch import Prefetch
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind
from balsadb.server.runtime.record_reader import read_rest
from kv.conftest import at_level
from kv.conftest import write as write_checkpoint

WALL_MS = 1_700_000_000_000
BOOT = 4
STORE = b"store"


def write_of(key: str, value: str = "v") -> Request:
    return Request(
        ConnectionOrder(),
        RequestKind.WRITE,
        [[b"APPEND", key.encode(), value.encode()]],
        [],
        1,
        len(key) + len(value),
    )


class Rig:
    """A replica whose disk, state and peers are the test's own."""

    def __init__(self, node_id: int, voters: tuple[int, ...], level: int = NEWEST, **options) -> None:
        members = tuple(Member(node, f"h:{node}", f"c:{node}", STORE) for node in voters)
        configuration = Configuration(voters=voters, members=members, cluster_id=b"c")
        raft = Options(election_ticks=10, heartbeat_ticks=2)
        self.node = Node(node_id, configuration, Recovered(), raft, Random(1), WALL_MS, boot=BOOT)
        self.base = MemoryBackend()
        self.machine = at_level(StateMachine(voters, self.base), level)
        self.replica = Replica(
            self.node,
            self.machine,
            BOOT,
            # Payloads leave at once unless a test says otherwise.
            ReplicaOptions(**{"collect_commands_min": 1, **options}),
            store_id=STORE,
            client_address=f"c:{node_id}",
        )
        self.now_ms = 0
        self.wall_ms = WALL_MS
        self.writing: WriteBatch | None = None
        self.prompt = True
        """Whether the disk is done at once."""
        self.prompt_reads = True
        """Whether keys are read from it at once."""
        self.checkpoints: list = []
        self.snapshots: list[tuple[int, int]] = []
        self.sent: list = []
        self.finished: list[Request] = []
        self.messages: list[Publication] = []
        self.prefetches: list[Prefetch] = []
        """Keys that the replica wants read."""
        self.computations: list = []
        """What it wants computed in a worker thread."""

    @property
    def published(self) -> list[bytes]:
        return [message.content for message in self.messages]

    def turn(self) -> None:
        """Run turns until there is nothing to do."""
        for _ in range(1_000):
            effects = self.replica.turn(self.now_ms, self.wall_ms, self.writing is None)
            self.checkpoints += effects.checkpoints
            self.snapshots += effects.snapshots
            self.sent += effects.messages
            self.finished += effects.finished
            self.messages += effects.published
            if effects.write is not None:
                self.writing = effects.write
                if self.prompt:
                    self.persist()
            if effects.computation is not None:
                self.computations.append(effects.computation)
            if effects.prefetch is not None:
                self.prefetches.append(effects.prefetch)
                if self.prompt_reads:
                    self.read()
                    continue
            if effects.write is None and not effects.again:
                return
        raise AssertionError("the replica never comes to rest")

    def read(self) -> list[bytes]:
        """Read what is wanted first from the disk; returns the keys."""
        prefetch = self.prefetches.pop(0)
        self.replica.prefetched(prefetch, read_rest(prefetch, []))
        return prefetch.keys

    def persist(self) -> None:
        assert self.writing is not None
        number, self.writing = self.writing.number, None
        self.replica.persisted(number)

    def tick(self, count: int = 1) -> None:
        for _ in range(count):
            self.pass_time(10)
            self.replica.tick(self.now_ms, self.wall_ms)
            self.turn()

    def pass_time(self, milliseconds: int) -> None:
        """Let both clocks go on."""
        self.now_ms += milliseconds
        self.wall_ms += milliseconds

    def lead(self) -> None:
        """Let a lone voter become leader."""
        for _ in range(100):
            if self.node.role is Role.LEADER and self.node.applied_index:
                return
            self.tick()
        raise AssertionError("not elected")

    def submit(self, *keys: str) -> list[Request]:
        """One payload, and so one entry, for each key."""
        requests = []
        for key in keys:
            requests.append(write_of(key))
            self.replica.submit(requests[-1])
            self.turn()
        return requests

    def submit_blindly(self, key: str) -> Request:
        """Set a key without a look at it."""
        request = Request(ConnectionOrder(), RequestKind.WRITE, [[b"SET", key.encode(), b"v"]], [], 1, 1)
        self.replica.submit(request)
        self.turn()
        return request

    def write(self, tail_first: int = 1 << 40, *, count: int = 1_000) -> int:
        """Bring checkpoints to the base, as the checkpoint writer does; returns how many."""
        written = 0
        while self.checkpoints and written < count:
            checkpoint = self.checkpoints.pop(0)
            while self.machine.store.key_count.count(checkpoint):
                pass
            write_checkpoint(self.base, checkpoint)
            self.replica.checkpoint_written(checkpoint, tail_first)
            written += 1
        return written

    # As a follower of node 1:

    def follow(self, term: int = 1, commit: int = 0) -> None:
        self.replica.step(Heartbeat(1, self.node.id, term, commit, 0, 0))
        self.turn()

    def append(self, *entries: Entry, commit: int = 0, term: int = 0) -> None:
        """Take entries from node 1."""
        first, term = entries[0], term or entries[-1].term
        previous = first.index - 1
        previous_term = self.node.log.term_at(previous)
        encoded = tuple(entry.encoded for entry in entries)
        self.replica.step(Append(1, self.node.id, term, previous, previous_term, commit, 0, encoded))
        self.turn()

    def proposed(self) -> list[tuple[int, bytes]]:
        """Term and payload of everything that was proposed to the leader."""
        return [(m.term, payload) for m in self.sent if isinstance(m, Propose) for payload in m.payloads]
