"""Detects a slow local disk, so that a leader with one can transfer leadership."""

from __future__ import annotations

from typing import Final

from balsadb.raft.node import Node
from balsadb.raft.types import Index, NodeId
from balsadb.replica.limits import ReplicaOptions

SMALL_WRITE_BYTES: Final = 16 * 1024


class DiskPace:
    """Times the log writes, of which at most one is in flight."""

    __slots__ = ("_began_ms", "_is_small", "_options", "_slow_since_ms", "latency_ms")

    def __init__(self, options: ReplicaOptions) -> None:
        self._options = options
        self._began_ms = -1
        """When the write in flight began; -1 if there is none."""
        self._slow_since_ms = -1
        """When the current streak of slow writes began; -1 if the last write was fast."""
        self._is_small = False
        self.latency_ms = 0
        """How long a write takes apart from its size: as long as the last small one, or any quicker since."""

    def began(self, now_ms: int, size: int) -> None:
        """Note that a write of `size` bytes was handed to the disk."""
        self._is_small = size <= SMALL_WRITE_BYTES
        self._began_ms = now_ms

    def finished(self, now_ms: int) -> None:
        """Note that the write is on disk."""
        took_ms = now_ms - self._began_ms
        if self._is_small or took_ms < self.latency_ms:
            self.latency_ms = took_ms
        if took_ms < self._options.slow_write_ms:
            self._slow_since_ms = -1
        elif self._slow_since_ms < 0:
            self._slow_since_ms = self._began_ms
        self._began_ms = -1

    def compare(self, node: Node) -> None:
        """End the streak after a large write unless a follower is ahead: overload makes all disks slow."""
        if self._slow_since_ms >= 0 and not self._is_small and not _find_ahead(node):
            self._slow_since_ms = -1

    def slow(self, now_ms: int) -> bool:
        """Tell whether all log writes of the last `slow_disk_ms` were slow, counting the one in flight."""
        since = self._slow_since_ms
        if since < 0 and self._began_ms >= 0 and now_ms - self._began_ms >= self._options.slow_write_ms:
            since = self._began_ms
        return since >= 0 and now_ms - since >= self._options.slow_disk_ms


def _find_ahead(node: Node) -> dict[NodeId, Index]:
    return {peer: match for peer, match in node.matches().items() if match > node.durable_index}


def leave_slow_disk(node: Node) -> None:
    """Transfer leadership to a follower whose durable log is ahead of this node's, if any."""
    ahead = _find_ahead(node)
    if ahead:
        node.transfer_leadership(max(ahead, key=lambda peer: (ahead[peer], -peer)))
