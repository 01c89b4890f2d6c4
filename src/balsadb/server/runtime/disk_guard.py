"""Keeps a node's disk from filling up: measures it, and applies the `disk_budget` to the node's parts."""

from __future__ import annotations

from collections.abc import Callable
from time import monotonic
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.errors import LocalFault
from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.replica.replica import Replica
from balsadb.server.runtime.checkpoints import CheckpointWriter
from balsadb.server.runtime.disk_budget import Budget, must_close_views, plan, why_close_view
from balsadb.server.runtime.live_size import LiveSize
from balsadb.server.runtime.periodic import Periodic
from balsadb.server.runtime.tombstones import TombstonePurge
from balsadb.storage.directory.search_files import SearchDirectory
from balsadb.storage.state.rocksdb import Compaction
from balsadb.storage.state.usage import Usage
from balsadb.storage.wal.log import Wal

RESTING_LOOK_SECONDS: Final = 0.9
"""A measurement stays valid for this long while nothing is written and the disk has plenty of room."""
LOOK_SECONDS: Final = 0.2
"""Interval between measurements. Under load there is also one for every checkpoint."""
RECLAIM_SECONDS: Final = 1.0
PAUSED_RECLAIM_SECONDS: Final = 5.0
"""Interval between the checkpoints that make deletions take effect on a full disk. It is longer while no
compaction merges their files."""
AFTER_COPY_SECONDS: Final = 5.0
"""Only a sweep forces checkpoints while a snapshot is copied, or this soon after, when a transfer may
restart. Their compaction would make the snapshot's files obsolete, and abort every slow transfer."""
SWEEP_SECONDS: Final = 30.0
SWEPT_SHARE: Final = 0.1
"""A node that is low on space compacts eagerly for `SWEEP_SECONDS` once this share of its keys or records is
deleted, so that the warning ends although no more writes follow. So does one that has split them off."""
PAGE_WEIGHT: Final = 16
PART_WEIGHT: Final = 128 * PAGE_WEIGHT
"""Among the records, a page of a collection and a part of a large request count as this many keys."""
TAIL_STEPS: Final = 4
"""The log that is kept for lagging followers, in steps of the budget."""

_SENTENCES: Final = {
    "ok": "the disk has room again",
    "low": "the disk is filling up; delete data or enlarge the disk before the cluster refuses writes",
    "full": "only the reserve is left on the disk; this node stops if the others have room and writes go on",
}


class DiskGuard:
    """Watches the disk of one node."""

    def __init__(
        self,
        replica: Replica,
        wal: Wal,
        checkpoints: CheckpointWriter,
        is_copied: Callable[[], bool],
        release_snapshot: Callable[[], None],
        discard_snapshot: Callable[[], None],
        wake: Callable[[], None],
        count_sharers: Callable[[ShardMap], int] = lambda shards: 1,
        search_files: SearchDirectory | None = None,
    ) -> None:
        """`is_copied` tells whether a snapshot of the state is being sent, received or backed up.

        `release_snapshot` deletes the outgoing snapshot if no transfer uses it; `discard_snapshot` also
        aborts transfers, if that frees space. `count_sharers` returns the number of nodes on this disk, each
        of which plans with an equal part of the free space.
        """
        self._replica = replica
        self._wal = wal
        self._checkpoints = checkpoints
        self._is_copied = is_copied
        self._release_snapshot = release_snapshot
        self._discard_snapshot = discard_snapshot
        self._wake = wake
        self._count_sharers = count_sharers
        self._search_files = search_files
        self.sharers = 1
        self._is_refusing = False
        self._reclaimed = self._sweep_end = self._copy_end = 0.0
        self._keys_peak = self._records_peak = 0
        """The most keys and weighted records since the last sweep began."""
        self._dropped = replica.view.shards.dropped
        self._is_for_shards = False
        self._live = LiveSize(checkpoints.store)
        self._purge = TombstonePurge(checkpoints.store)
        self.budget = Budget()
        self._valid_until = 0.0
        self._applied_index = 0
        self._looking = Periodic("measuring the disk", LOOK_SECONDS, self._look_if_due)

    def start(self) -> None:
        """Measure now, and periodically from now on."""
        # A restart must not reset the hysteresis.
        self.budget = Budget(is_full=self._replica.view.settings.disks_full)
        self._looking.start()

    def stop(self) -> None:
        """Stop measuring."""
        self._looking.stop()

    def _look_if_due(self) -> None:
        replica = self._replica
        is_unchanged = replica.rest.is_on and replica.view.applied_index == self._applied_index
        has_room = self.budget.compaction is Compaction.LAZY and not self.budget.is_low
        if not (is_unchanged and has_room and monotonic() < self._valid_until) or self._is_copied():
            self._applied_index = replica.view.applied_index
            self._valid_until = monotonic() + RESTING_LOOK_SECONDS
            self.look()

    def look(self) -> None:
        """Measure the disk, and adapt the node to the result."""
        if not self._looking.running:
            return
        replica, checkpoints, before = self._replica, self._checkpoints, self.budget
        try:
            usage = checkpoints.store.usage()
        except OSError:
            return  # out of file descriptors; any real fault of the disk stops the node at its next write
        self.sharers = self._count_sharers(replica.view.shards.map)
        usage = usage._replace(free=usage.free // self.sharers)
        unsaved = replica.unapplied_bytes + replica.view.changed_bytes + checkpoints.waiting_bytes
        if self._live.store is not checkpoints.store:
            self._live, self._purge = LiveSize(checkpoints.store), TombstonePurge(checkpoints.store)
        live = self._live.bound(checkpoints.written_bytes)
        budget = self.budget = plan(before, usage, self._wal.bytes, unsaved, live, self._is_copied())
        if checkpoints.store.oldest_view() is not None:
            # A compaction keeps the dead records that a read view still sees.
            without_views = budget
            budget = self.budget = plan(before, usage, self._wal.bytes, unsaved, None, is_copied=True)
            self._close_views(usage, without_views)
        is_sweeping = self._is_sweeping()
        is_copied = self._is_copied() or monotonic() < self._copy_end
        is_purging = self._purge.is_on(monotonic(), usage, checkpoints.written, is_copied)
        if (is_sweeping or is_purging) and budget.compaction is Compaction.LAZY:
            budget = self.budget = budget._replace(compaction=Compaction.EAGER)
        replica.note_disk(budget.is_full, budget.room - budget.margin // 2, budget.step)
        checkpoints.limit_tail(TAIL_STEPS * budget.step)
        if budget.is_low or budget.is_tight:
            self._release_snapshot()  # its hard links keep a compaction's input on disk
        if budget.room < 0 or usage.free < budget.margin:
            self._discard_snapshot()
        self._wal.save_space(budget.step, budget.is_tight)
        try:
            checkpoints.store.save_space(budget.compaction, budget.is_tight)
            self._reclaim(usage, is_sweeping)
            if self._search_files is not None:
                self._search_files.limit(0 if budget.is_low else budget.spare, checkpoints.store.get_many)
        except LocalFault as error:
            event_log.say("disk", "warning", state=budget.state, message=str(error))
        self._tell(before, usage)

    def _close_views(self, usage: Usage, without_views: Budget) -> None:
        store, is_urgent = self._checkpoints.store, must_close_views(usage, self.budget)
        while (view := store.oldest_view()) is not None:
            why = why_close_view(monotonic() - view.opened, usage.pinned, self.budget, without_views)
            if is_urgent:
                why = "long reads kept obsolete files on a disk that was about to run out of space"
            if why is not None:
                event_log.say("reader-closed", "warning", message=f"the oldest long read was ended: {why}")
                store.close_view(view, why)
            if not is_urgent:
                return

    def _is_sweeping(self) -> bool:
        counts, kept = self._replica.view.statistics, 1 - SWEPT_SHARE
        keys, parts = counts.keys_about, counts.part_count
        records = keys + PAGE_WEIGHT * counts.page_count + PART_WEIGHT * parts
        self._keys_peak, self._records_peak = max(self._keys_peak, keys), max(self._records_peak, records)
        dropped = self._replica.view.shards.dropped
        has_dropped, self._dropped = dropped not in (None, self._dropped), dropped or self._dropped
        if has_dropped:
            self._release_snapshot()  # it holds the files with the other shards' keys
        if (self.budget.is_low or has_dropped) and (
            keys < kept * self._keys_peak or records < kept * self._records_peak
        ):
            self._keys_peak, self._records_peak, self._sweep_end = keys, records, monotonic() + SWEEP_SECONDS
            self._is_for_shards = not self.budget.is_low
        return (self.budget.is_low or self._is_for_shards) and monotonic() < self._sweep_end

    def _reclaim(self, usage: Usage, is_sweeping: bool) -> None:
        """Make deletions free their space, although few writes follow them."""
        replica, store, compaction = self._replica, self._checkpoints.store, self.budget.compaction
        if compaction is Compaction.PAUSED and not self._checkpoints.waiting:
            self._live.advance(self._checkpoints.written_bytes, usage.free)
        if self._is_copied():
            self._copy_end = monotonic() + AFTER_COPY_SECONDS
        is_urgent = is_sweeping or (self.budget.is_full and monotonic() >= self._copy_end)
        seconds = PAUSED_RECLAIM_SECONDS if compaction is Compaction.PAUSED else RECLAIM_SECONDS
        if compaction is Compaction.LAZY or monotonic() - self._reclaimed < seconds or store.is_writing():
            return
        self._reclaimed = monotonic()
        if is_urgent and replica.has_unsaved_records:
            replica.take_snapshot()
            self._wake()
        elif compaction is Compaction.EAGER and not usage.is_merged:
            store.compact_soon()

    def _tell(self, before: Budget, usage: Usage) -> None:
        budget = self.budget
        if budget.state != before.state or (budget.is_full and not before.margin):
            event_log.say(
                "disk",
                "warning" if budget.is_low else "info",
                state=budget.state,
                free_bytes=usage.free,
                spare_bytes=budget.spare,
                message=_SENTENCES[budget.state],
            )
        is_refusing = self._replica.view.settings.disks_full
        if is_refusing and not self._is_refusing:
            sentence = "too few voters have room on their disks; delete data or enlarge the disks"
            event_log.say("writes-refused", "error", message=sentence)
        elif self._is_refusing and not is_refusing:
            event_log.say("writes-resumed")
        self._is_refusing = is_refusing
