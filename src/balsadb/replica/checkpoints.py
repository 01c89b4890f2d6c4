"""When changes are brought to the state on disk, and which part of the log may go (rules C1, C3, C5)."""

from __future__ import annotations

from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.store.checkpoint import Checkpoint
from balsadb.raft.node import Node
from balsadb.raft.ready import WriteBatch
from balsadb.raft.types import Index, NodeId
from balsadb.replica.limits import WRITE_BYTES, ReplicaOptions

LOG_KEPT_MAX: Final = 4
"""While the state is sent, the log behind it may grow to about this many times `--snapshot-log-bytes`, of
which `release_bytes` is half or a little less (rule C5)."""
DROPPED_WEIGHT: Final = 16
"""A dropped record counts as this many changed keys: it may be a page of 8 KiB."""


class Checkpoints:
    """The checkpoints of one replica."""

    def __init__(self, node: Node, machine: StateMachine, options: ReplicaOptions, log_bytes: int) -> None:
        """`log_bytes` is how much log there is that a durable checkpoint could let go."""
        self._node = node
        self._machine = machine
        self._options = options
        self.durable_index = machine.applied_index
        """Index of the newest durable checkpoint: what a start begins with."""
        self.wanted = False
        """True when a checkpoint is to be made whatever its size."""
        self._logged_bytes = log_bytes
        """Bytes of entries written to the log so far, that of the start included."""
        self._checkpoint_logged_bytes = 0
        """The same when the newest checkpoint was made."""
        self._sending: dict[NodeId, tuple[Index, int, int]] = {}
        """Followers that are being sent the state: its index, how much was logged at that time, its size.
        The log behind it stays for a while (rule C5)."""

    def logged(self, write: WriteBatch) -> None:
        """Note what goes to the log."""
        self._logged_bytes += WRITE_BYTES + sum([len(e.encoded) for e in write.entries])

    @property
    def urgent(self) -> bool:
        """Tell whether a checkpoint is to be made even if no entry follows. Only a checkpoint gives the
        space of dropped records back."""
        store = self._machine.store
        much = DROPPED_WEIGHT * store.dropped_records >= self._options.checkpoint_keys_max
        return self.wanted or (much and not store.checkpoints)  # entries must not wait for others meanwhile

    @property
    def due(self) -> bool:
        """Tell whether the next entry must wait for a checkpoint."""
        machine, options = self._machine, self._options
        return (
            self.urgent
            or machine.store.cleared  # nothing is forgotten from memory until that is written
            or machine.changed_keys >= options.checkpoint_keys_max
            or machine.changed_bytes >= options.checkpoint_bytes_max
            or self._log_due
        )

    @property
    def near(self) -> bool:
        """Tell whether half of what leads to the next checkpoint has come: the one before should be done
        soon."""
        machine, options = self._machine, self._options
        return (
            2 * machine.changed_keys >= options.checkpoint_keys_max
            or 2 * machine.changed_bytes >= options.checkpoint_bytes_max
            or 2 * (self._logged_bytes - self._checkpoint_logged_bytes) >= options.release_bytes
        )

    @property
    def _log_due(self) -> bool:
        """Tell whether so much log has come since the newest checkpoint that some of it must go."""
        return self._logged_bytes - self._checkpoint_logged_bytes >= self._options.release_bytes

    def freeze(self) -> Checkpoint | None:
        """Make a checkpoint of what is applied; None when it can't be made now.

        An entry may be applied before the own disk has it. A checkpoint waits for that: after a power loss
        the state must not be ahead of the log (rule C3).
        """
        machine, node = self._machine, self._node
        if (
            node.stateless
            or machine.applied_index > node.durable_index
            or len(machine.store.checkpoints) >= self._options.checkpoints_max
        ):
            return None
        if self._log_due and machine.store.checkpoints:
            return None  # the log must not grow faster than checkpoints are written, so clients wait for that
        self.wanted, self._checkpoint_logged_bytes = False, self._logged_bytes
        return machine.freeze()

    def written(self, checkpoint: Checkpoint, tail_first: Index) -> None:
        """Note that the oldest checkpoint is in the base, durably; the log before it may go.

        `tail_first` is the first entry of the part of the log that is kept for slow followers.
        """
        self._machine.written(checkpoint)
        self.durable_index = checkpoint.index
        bound = 2 * LOG_KEPT_MAX * self._options.release_bytes
        kept = [
            index
            for index, logged, size in self._sending.values()
            if self._logged_bytes - logged <= max(bound, size)  # rule C5: it is too slow otherwise
        ]
        self._node.compact(min([checkpoint.index, tail_first - 1, *kept]))

    def sending(self, follower: NodeId, index: Index, size: int) -> None:
        """Note that a follower is being sent the state as of `index`, of `size` bytes."""
        self._sending[follower] = index, self._logged_bytes, size

    def sent(self, follower: NodeId) -> None:
        """Note that this has ended."""
        self._sending.pop(follower, None)
