"""Decides when the cluster refuses writes because its disks are nearly full.

Each node measures its own disk, and tells the others in its `ApplyReport`s. Once the voters that have room no
longer form a quorum, the leader logs `RAFT.FULL`, and from that entry on every state machine rejects the
commands that add data. So one full disk of three does not stop the writes, unless another node is down.

A node that applies more slowly than the majority collects entries in its log, without a limit. Before they
fill its disk, it asks all nodes to pause their writes.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.table import lookup
from balsadb.protocol.errors import DISKS_FULL
from balsadb.protocol.reply import ErrorReply
from balsadb.raft.node import Node
from balsadb.raft.quorum import agreed_number, halves_of, is_quorum_of
from balsadb.raft.ready import WriteBatch
from balsadb.replica.limits import UNLIMITED_BYTES
from balsadb.replica.recovery.reports import Reports
from balsadb.replica.requests.refusals import NO_ROOM_FOR_COMMAND
from balsadb.replica.requests.request import Request

CHECKED_BYTES: Final = 1024 * 1024
"""A larger write request is compared with the room on the disks before it is proposed."""
COPIES: Final = 4
"""How often a large request can be on a disk at once: in the log, as stored parts, as a value, and in the
output of a compaction."""
BEHIND_STEPS: Final = 6
"""A node asks for a pause while its unapplied entries exceed this multiple of `Room.step`, until half of them
are applied."""
STUCK_TICKS: Final = 200
"""A node that has applied nothing for this long no longer holds up the others."""


class Room:
    """The room on the voters' disks, as one node knows it."""

    def __init__(self, node: Node, machine: StateMachine, reports: Reports) -> None:
        self._node = node
        self._machine = machine
        self._reports = reports
        self.step = UNLIMITED_BYTES
        """The limit that this node's free space puts on a checkpoint."""
        self.unapplied_bytes = 0
        self._unapplied: deque[tuple[int, int]] = deque()
        """The last index and the size of each log write with unapplied entries."""
        self._progress = 0
        """The tick at which a log write was last applied completely, or none was unapplied."""

    def logged(self, write: WriteBatch, size: int) -> None:
        """Note a write of `size` bytes to the log."""
        if write.entries:
            # Forget the writes that this one replaces. Their indexes may not be reached for a long time.
            while self._unapplied and self._unapplied[-1][0] >= write.entries[0].index:
                self.unapplied_bytes -= self._unapplied.pop()[1]
            self._unapplied.append((write.entries[-1].index, size))
            self.unapplied_bytes += size

    def tick(self) -> bool:
        """Decide whether this node asks for a pause of the writes, and tell whether any node does."""
        unapplied, reports, now = self._unapplied, self._reports, self._node.core.now
        while unapplied and unapplied[0][0] <= self._machine.applied_index:
            self.unapplied_bytes -= unapplied.popleft()[1]
            self._progress = now
        if not unapplied:
            self._progress = now
        bytes_max = BEHIND_STEPS * self.step // (2 if reports.disk_behind else 1)
        is_behind = self.unapplied_bytes > bytes_max and now - self._progress < STUCK_TICKS
        if is_behind != reports.disk_behind:
            reports.disk_behind, reports.wanted = is_behind, True
        return reports.any_disk_behind

    def is_exhausted(self) -> bool:
        """Tell whether the cluster should refuse writes. Without enough reports, the last decision stays."""
        reports, was_exhausted = self._reports, self._machine.state.settings.disks_full
        if not (was_exhausted or reports.any_disk_full):
            return False
        disks, halves = reports.disks(), halves_of(self._node.configuration)
        if is_quorum_of(halves, [node for node, disk in disks.items() if not disk[0]]):
            return False
        return was_exhausted or any(node in disks and disks[node][0] for half in halves for node in half)

    def refusal(self, request: Request, logged: int, is_stale: bool) -> ErrorReply | None:
        """Return the error for a write request of which nothing more should enter the log, or None.

        `logged` bytes of it were proposed as parts. With `is_stale`, this node's state may be out of date.
        """
        if self._machine.state.settings.disks_full and not is_stale and _only_adds_data(request):
            return DISKS_FULL
        # A logged part lacks only its copy in the value; the reports count the others.
        needed = COPIES * request.size - (COPIES - 1) * logged
        if request.size <= CHECKED_BYTES or needed <= self._quorum_bytes():
            return None
        return NO_ROOM_FOR_COMMAND

    def _quorum_bytes(self) -> int:
        """Return how many more bytes a quorum of the disks can take."""
        rooms = {node: disk[1] for node, disk in self._reports.disks().items()}
        return agreed_number(halves_of(self._node.configuration), rooms) or UNLIMITED_BYTES


def _only_adds_data(request: Request) -> bool:
    """Tell whether the state machine would reject every command of a request while the disks are full."""
    if request.reads or request.scripts:
        return False
    for argv in request.commands:
        command = lookup(argv[0])
        if command is None or b"denyoom" not in command.flags:
            return False
    return True
