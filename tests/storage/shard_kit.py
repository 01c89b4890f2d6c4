"""Shards without servers: a state machine on a state on disk, which can be split."""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

from msgspec.structs import replace
from state_kit import CLUSTER

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch_types import SelectedCaller
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.protocol.shard_map import INDEX_GAP
from balsadb.kv.state.ownership import Ownership
from balsadb.kv.store.metadata import encode_metadata
from balsadb.protocol.reply import ErrorReply
from balsadb.protocol.wrappers import RUN_AS
from balsadb.raft.configuration import decode_configuration, encode_configuration
from balsadb.raft.entry import encode_entry
from balsadb.raft.types import EntryKind, Member
from balsadb.shards.birth import make_child
from balsadb.storage.repair.sole_voter import _bring
from balsadb.storage.state.rocksdb import StateStore
from kv.old_batches import encode_batch

FAMILY = CLUSTER.cluster_id.hex()
NOW_MS = 1_700_000_000_000


class Group:
    """One shard. Its log time stands still at `time_ms`."""

    def __init__(self, path: Path, groups: list[Group]) -> None:
        """Go on from the state at `path`, or begin a cluster. `groups` collects what is to be closed."""
        self.path, self._groups = path, groups
        groups.append(self)
        self.store = StateStore(str(path))
        self.machine = StateMachine(CLUSTER.voters, self.store, self.store.metadata)
        self.time_ms = max(NOW_MS, self.machine.log_time_ms)
        self._boot, self._sequence = 1 + self.machine.applied_index, 0
        if not self.machine.applied_index:
            self._configure(CLUSTER)
            self.do(0, "RAFT.LEVEL", NEWEST)

    def _configure(self, new) -> None:
        index = self.machine.applied_index + 1
        self.machine.apply_membership(index, 1, self.time_ms, new.everyone(), (), encode_configuration(new))

    def do(self, database: int, *words):
        """Run a command in an entry of its own."""
        machine = self.machine
        self._sequence += 1
        callers = [SelectedCaller(0, 1, b"default", 0, database)] if database else []
        node, level = min(machine.members), machine.level
        payload = encode_batch(node, self._boot, self._sequence, [_argv(words)], callers, level)
        term = max(1, machine.applied_term)
        [reply] = machine.apply_commands(machine.applied_index + 1, term, self.time_ms, payload).replies
        assert not isinstance(reply, ErrorReply), reply
        return reply

    def entry(self, ahead: int, term: int, *words):
        """Return an entry that follows the applied ones by `ahead`, without applying it."""
        machine = self.machine
        payload = encode_batch(
            min(machine.members), self._boot, self._sequence + ahead, [_argv(words)], [], machine.level
        )
        return encode_entry(term, machine.applied_index + ahead, self.time_ms, EntryKind.COMMANDS, payload)

    def read(self, database: int, *words):
        return self.machine.read([RUN_AS, b"default", b"0", b"%d" % database, *_argv(words)])

    def state(self) -> StateStore:
        """Write a checkpoint, and return the store."""
        _bring(self.machine, self.store)
        return self.store

    def copy(self, directory) -> str:
        """Return the path of a copy of the present state."""
        path = f"{tempfile.mkdtemp(dir=directory)}/state"
        self.state().copy_to(path).close()
        return path

    def join(self, name: str, address: str = "new:1") -> int:
        """Add a newcomer, and return its id."""
        old = decode_configuration(self.machine.configuration)
        node = max(old.everyone()) + 1
        self.do(0, "RAFT.SHARD", "JOIN", FAMILY, name, node, f"peer:{node}", address)
        member = Member(node, f"peer:{node}", address, bytes(16))
        self._configure(replace(old, learners=(*old.learners, node), members=(*old.members, member)))
        return node

    def fence(self, name: str, *databases: int, action: str = "FENCE") -> Group:
        """Begin a split, and return the child that its newcomers prepare."""
        if not any(one.shard == name for one in self.machine.state.shards.map.newcomers):
            self.join(name)
        self.do(0, "RAFT.SHARD", action, name, *databases)
        path = self.path.with_name(name)
        shutil.move(self.copy(self.path.parent), path)
        store = StateStore(str(path))
        batch = store.batch()
        batch.metadata(encode_metadata(make_child(store.metadata)))
        store.write(batch)
        store.close()
        return Group(path, self._groups)

    def set_map(self, shards) -> None:
        self.machine._space.change_state(shards=Ownership(shards))

    def note_abandoned(self, name: str) -> None:
        """Make the map say that a shard's log has started anew."""
        shards = self.machine.state.shards.map
        self.set_map(shards.having(replace(shards.named(name), restarted=INDEX_GAP)))

    def decide(self) -> None:
        fence = self.machine.state.shards.map.fence
        for node in fence.nodes:
            self.do(0, "RAFT.SHARD", "PREPARED", fence.index, node)

    def split(self, name: str, *databases: int) -> Group:
        """Make a whole split. The child has not deleted its parent's other databases yet."""
        child = self.fence(name, *databases)
        self.decide()
        return child

    def spread(self, name: str, database: int) -> Group:
        """Make a whole spread. Neither side has deleted the other's keys yet."""
        child = self.fence(name, database, 0, action="SPREAD")
        self.decide()
        return child


def _argv(words) -> list[bytes]:
    return [word if isinstance(word, bytes) else str(word).encode() for word in words]
