"""Detects a slow local disk, so that a leader with one can transfer leadership."""

from __future__ import annotations

from balsadb.raft.node import Node
from balsadb.replica.limits import ReplicaOptions


class DiskPace:
    """Times the log writes, of which at most one is in flight."""

    __slots__ = ("_began_ms", "_options", "_slow_since_ms")

    def __init__(self, options: ReplicaOptions) -> None:
        self._options = options
        self._began_ms = -1
        """When the write in flight began; -1 if there is none."""
        self._slow_since_ms = -1
        """When the current streak of slow writes began; -1 if the last write was fast."""

    def began(self, now_ms: int) -> None:
        """Note that a write was handed to the disk."""
        self._began_ms = now_ms

    def finished(self, now_ms: int) -> None:
        """Note that the write is on disk."""
        if now_ms - self._began_ms < self._options.slow_write_ms:
            self._slow_since_ms = -1
        elif self._slow_since_ms < 0:
            self._slow_since_ms = self._began_ms
        self._began_ms = -1

    def slow(self, now_ms: int) -> bool:
        """Tell whether all log writes of the last `slow_disk_ms` were slow, counting the one in flight."""
        since = self._slow_since_ms
        if since < 0 and self._began_ms >= 0 and now_ms - self._began_ms >= self._options.slow_write_ms:
            since = self._began_ms
        return since >= 0 and now_ms - since >= self._options.slow_disk_ms


def leave_slow_disk(node: Node) -> None:
    """Transfer leadership to a follower whose durable log is ahead of this node's, if any."""
    ahead = {peer: match for peer, match in node.matches().items() if match > node.durable_index}
    if ahead:
        node.transfer_leadership(max(ahead, key=lambda peer: (ahead[peer], -peer)))
