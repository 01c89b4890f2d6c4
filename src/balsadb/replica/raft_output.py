"""Passes Raft's output on: I/O to the turn's effects, and answers to the requests that wait for them."""

from __future__ import annotations

from balsadb.raft.ready import Ready
from balsadb.replica.applying.checkpoints import Checkpoints
from balsadb.replica.batching.applying import ApplyBatching
from balsadb.replica.cluster.disk import DiskPace
from balsadb.replica.effects import Effects
from balsadb.replica.recovery.repair import Repair
from balsadb.replica.requests.deadlines import Deadlines
from balsadb.replica.requests.queues import Queues
from balsadb.replica.space.room import Room


class RaftOutput:
    """Handles all of a `Ready` except for its committed entries."""

    def __init__(
        self,
        queues: Queues,
        deadlines: Deadlines,
        disk: DiskPace,
        checkpoints: Checkpoints,
        room: Room,
        applying: ApplyBatching,
        repair: Repair,
    ) -> None:
        self._queues = queues
        self._deadlines = deadlines
        self._disk = disk
        self._checkpoints = checkpoints
        self._room = room
        self._applying = applying
        self._repair = repair

    def take(self, ready: Ready, effects: Effects) -> bool:
        """Pass on `ready`, and tell whether it had more than I/O, and so may give a stage work."""
        write = ready.write
        if write is not None:
            effects.write = write
            size = self._checkpoints.logged(write)
            self._disk.began(self._deadlines.now_ms, size)
            self._room.logged(write, size)
            self._applying.room -= size
        effects.messages.extend(ready.messages)
        if ready.fetches:
            effects.fetches += ready.fetches
        if not (ready.reads or ready.answers or ready.dropped_reads or ready.snapshots):
            return False
        for follower, least in ready.snapshots:
            self._repair.send_snapshot(follower, least, effects)
        queues = self._queues
        for response in ready.answers:
            outcome = queues.changes.answered(response, self._deadlines.late_ms)
            if outcome is not None:
                queues.requests.finish(outcome[0], [outcome[1]])
        if ready.dropped_reads:
            queues.reads.drop(ready.dropped_reads)
        for request, reply in queues.reads.confirm(ready.reads):
            queues.requests.finish(request, [reply])
        return True
