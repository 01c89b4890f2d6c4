"""Decides when applied changes are checkpointed, and how far the log is compacted (rules C1, C3, C5)."""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.store.checkpoint import Checkpoint
from balsadb.kv.store.read_cache import RECORD_MEMORY_BYTES
from balsadb.raft.node import Node
from balsadb.raft.ready import WriteBatch
from balsadb.raft.roles import Leader
from balsadb.raft.types import Index, NodeId
from balsadb.replica.limits import UNLIMITED_BYTES, WRITE_BYTES, ReplicaOptions

LOG_KEPT_MAX: Final = 4
"""During a snapshot transfer, the log after the snapshot may grow to about this multiple of
`--snapshot-log-bytes`.

The limit is computed from `release_bytes`, which is at most half of `--snapshot-log-bytes` (rule C5).
"""
KEPT_STEPS_MAX: Final = 16
"""On a disk with little room, that log is limited to this multiple of the argument of `limit`."""
DROPPED_WEIGHT: Final = 16
"""Toward the checkpoint threshold, a record deleted in bulk (as by FLUSHDB) counts as this many changed keys,
because it may be a page of 8 KiB."""
QUIET_TICKS: Final = 100
"""After this many ticks without a further blind write, a checkpoint corrects the counts that INFO shows."""
QUIET_INTERVAL_TICKS: Final = 60_000
"""The least time between two such checkpoints, since each adds an SST file that RocksDB must compact."""


class Checkpoints:
    """Decides when one replica makes a checkpoint, and compacts the log once it is durable."""

    def __init__(self, node: Node, machine: StateMachine, options: ReplicaOptions, log_bytes: int) -> None:
        """Start from the loaded state. `log_bytes` is the size of the log that a checkpoint could free."""
        self._node = node
        self._machine = machine
        self._options = options
        self.durable_index = machine.applied_index
        """Index of the newest durable checkpoint, from which a restart recovers."""
        self.wanted = False
        """True to force a checkpoint, however little has changed."""
        self._logged_bytes = log_bytes
        """Total bytes written to the log, including what it held at startup."""
        self._checkpoint_logged_bytes = 0
        """Value of `_logged_bytes` at the newest checkpoint."""
        self._loaded_index = node.commit_index
        """A checkpoint before this index would not free the log that was there at startup."""
        self._sending: dict[NodeId, tuple[Index, int, int]] = {}
        """Snapshot transfers by follower: (snapshot index, `_logged_bytes` at the start, snapshot size).

        The log after each snapshot is retained, up to a limit (rule C5).
        """
        self._following: dict[NodeId, list[tuple[Index, int]]] = {}
        """For each follower that still replays the log after its snapshot, the index and `_logged_bytes` of
        that snapshot and of the checkpoints since, from the newest one that the follower has reached."""
        self._changed_bytes_max, self._release_bytes = options.checkpoint_bytes_max, options.release_bytes
        self._kept_bytes_max = UNLIMITED_BYTES
        self._blind_keys = self._blind_tick = self._next_quiet_tick = 0
        self._retired_index = 0
        """The entries up to this index have an older feature level, and are not kept for slow followers."""

    def retire(self, index: Index) -> None:
        """Make a checkpoint after an entry that has raised the feature level, and compact up to it."""
        self._retired_index, self.wanted = index, True

    def tick(self) -> None:
        """Ask for a checkpoint if blind writes (`kv.store.key_count`) have ended and are still unchecked."""
        blind_keys = len(self._machine.store.buffer.blind)
        now = self._node.core.now
        if blind_keys != self._blind_keys:
            self._blind_keys = blind_keys
            self._blind_tick = now
        if now >= self.due_tick:
            self.wanted = True
            self._next_quiet_tick = now + QUIET_INTERVAL_TICKS

    @property
    def due_tick(self) -> int:
        """The first tick that may ask for a checkpoint."""
        since = self._blind_tick if self._blind_keys else self._node.core.now
        return max(since + QUIET_TICKS, self._next_quiet_tick)

    def limit(self, size: int, room: int) -> None:
        """Make a checkpoint after `size` bytes of changes or of log, if that is sooner than usual.

        The log that is kept for a snapshot transfer must fit into `room` bytes.
        """
        self._changed_bytes_max = min(size, self._options.checkpoint_bytes_max)
        self._release_bytes = min(size, self._options.release_bytes)
        self._kept_bytes_max = min(KEPT_STEPS_MAX * size, room)

    def logged(self, write: WriteBatch) -> int:
        """Return a WAL write's size, and add it to the logged bytes, whose growth triggers checkpoints."""
        size = WRITE_BYTES
        for entry in write.entries:
            size += len(entry.encoded)
        self._logged_bytes += size
        return size

    @property
    def urgent(self) -> bool:
        """Tell whether a checkpoint is needed now, without waiting for another entry.

        That is so if one was requested, or if many records were deleted in bulk: only a checkpoint frees
        their disk space.
        """
        store = self._machine.store
        if not store.buffer.dropped_records:
            return self.wanted
        much = DROPPED_WEIGHT * store.buffer.dropped_records >= self._options.checkpoint_keys_max
        # Bulk deletions trigger no checkpoint while another is being written, because applying stalls when
        # too many checkpoints wait for the disk.
        return self.wanted or (much and not store.checkpoints)

    @property
    def due(self) -> bool:
        """Tell whether the next entry must wait for a checkpoint."""
        machine = self._machine
        buffer = machine.store.buffer
        return (
            self.wanted
            or (buffer.dropped_records > 0 and self.urgent)
            # After all keys were deleted, the cache evicts nothing until the deletion is checkpointed.
            or buffer.cleared
            or machine.changed_keys >= self._options.checkpoint_keys_max
            or machine.changed_bytes - buffer.longest_edited >= self._changed_bytes_max
            or self._log_due
        )

    @property
    def hold_too_much(self) -> bool:
        """Tell whether the next entry must wait until a checkpoint is written, which frees its memory."""
        size = 0
        for checkpoint in self._machine.store.checkpoints:
            size += checkpoint.size + RECORD_MEMORY_BYTES * len(checkpoint.changes)
        return size > self._options.unwritten_bytes_max

    @property
    def has_large(self) -> bool:
        """Tell whether a large write is being saved, which can delay the writes to the log for seconds."""
        return any(
            4 * one.size > self._options.unwritten_bytes_max for one in self._machine.store.checkpoints
        )

    @property
    def near(self) -> bool:
        """Tell whether changed keys, changed bytes or log bytes are halfway to triggering a checkpoint."""
        machine, options = self._machine, self._options
        return (
            2 * machine.changed_keys >= options.checkpoint_keys_max
            or 2 * (machine.changed_bytes - machine.store.buffer.longest_edited) >= self._changed_bytes_max
            or 2 * (self._logged_bytes - self._checkpoint_logged_bytes) >= self._release_bytes
        )

    @property
    def _log_due(self) -> bool:
        """Tell whether the log has grown enough since the newest checkpoint to need compaction."""
        if self._logged_bytes - self._checkpoint_logged_bytes < self._release_bytes:
            return False
        return self._machine.applied_index >= self._loaded_index

    def freeze(self) -> Checkpoint | None:
        """Make a checkpoint of what is applied; None when it can't be made now.

        An entry may be applied before it is durable in the local log. No checkpoint is made until the entry
        is durable, so that the state is never ahead of the log after a power loss (rule C3).
        """
        machine, node = self._machine, self._node
        if (
            node.stateless
            or machine.applied_index > node.durable_index
            or len(machine.store.checkpoints) >= self._options.checkpoints_max
        ):
            return None
        if self._log_due and machine.store.checkpoints:
            return None  # backpressure: the log must not grow faster than checkpoints are written
        self.wanted = False
        if machine.applied_index >= self._loaded_index:
            self._checkpoint_logged_bytes = self._logged_bytes
        return machine.freeze()

    def written(self, checkpoint: Checkpoint, tail_first: Index) -> None:
        """Record that the oldest pending checkpoint is durable, and compact the log up to it.

        `tail_first` is the first entry of the part of the log that is kept for slow followers.
        """
        self._machine.written(checkpoint)
        self.durable_index = checkpoint.index
        tail_first = max(tail_first, self._find_retired() + 1)
        self._follow_replays(checkpoint.index, tail_first)
        bound = 2 * LOG_KEPT_MAX * self._options.release_bytes
        kept = [
            index
            for index, logged, size in self._sending.values()
            # Rule C5: keep the entries after a snapshot in transfer, unless the log has grown too much since
            # the transfer began.
            if self._logged_bytes - logged <= min(max(bound, size), self._kept_bytes_max)
        ]
        self._node.compact(min([checkpoint.index, tail_first - 1, *kept]))

    def _find_retired(self) -> Index:
        """Return `_retired_index`, or less if a follower that keeps up would need a snapshot."""
        core = self._node.core
        peers = core.state.peers if isinstance(core.state, Leader) else []
        recent = core.now - core.options.election_ticks
        return min([self._retired_index, *[peer.match for peer in peers if peer.heard > recent]])

    def _follow_replays(self, index: Index, tail_first: Index) -> None:
        """Release the log that followers have replayed since their snapshots, at the checkpoint `index`."""
        core = self._node.core
        state = core.state
        for follower, marks in list(self._following.items()):
            peer = state.progress.get(follower) if isinstance(state, Leader) else None
            # A standby's link may be slow, and a second snapshot would cost the leader more than the log.
            is_near = follower not in core.configuration.standbys
            is_gone = peer is None or (is_near and core.now - peer.heard > core.options.election_ticks)
            if peer is None or is_gone or peer.match >= min(index, tail_first - 1):
                self.sent(follower, 0)
                continue
            marks.append((index, self._logged_bytes))
            while marks[1][0] <= peer.match:
                del marks[0]
            reached = max(marks[0][0], peer.match)
            if reached < core.log.base_index:
                self.sent(follower, 0)
            else:
                self._sending[follower] = reached, marks[0][1], self._sending[follower][2]

    def sending(self, follower: NodeId, index: Index, size: int) -> None:
        """Record the start of a transfer to `follower` of a snapshot at `index`, of `size` bytes."""
        self._sending[follower] = index, self._logged_bytes, size
        self._following.pop(follower, None)

    def sent(self, follower: NodeId, index: Index) -> None:
        """Record that `follower` goes on from `index` after a transfer; 0 if no log is to be kept for it."""
        if index and follower in self._sending:
            self._following[follower] = [(index, self._sending[follower][1])]
        else:
            self._sending.pop(follower, None)
            self._following.pop(follower, None)
