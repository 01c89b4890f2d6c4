"""Divides a node's free disk space between new data and the reserve that keeps the node running.

    free space = compaction + pending writes + margin + spare
                                               `-- room --'

A node that can't write stops (rule W4), and even deleting data takes space at first: for the log, for a
checkpoint, and for the compaction that drops the deleted records.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from balsadb.storage.state.rocksdb import Compaction
from balsadb.storage.state.usage import MIB, Usage

MARGIN_SHARE: Final = 8
MARGIN_BYTES_MAX: Final = 1024 * MIB
MARGIN_BYTES_MIN: Final = 12 * MIB
"""The margin is an eighth of the space that the node can use, within these bounds."""
STEPS: Final = 32
STEP_BYTES_MIN: Final = MIB
"""Checkpoints, the write window and the log shrink with the room, so that the margin holds all of them."""
WRITTEN_STEPS: Final = 4
"""How many steps of log and checkpoints may be written while a compaction runs."""
LOW_SHARE: Final = 0.25
"""Operators are warned when less than this share of the space that the node can use is spare."""
READER_SECONDS_MIN: Final = 5.0
"""A read view is not closed before this age, so that ordinary long reads succeed on a full disk too."""
READER_SECONDS_MAX: Final = 3600.0
"""Limit on the age of a read view, and on the time that a backup waits for the client that downloads it."""
PINNED_MARGIN_SHARE: Final = 4
"""Read views may pin as many bytes as are spare, and always a quarter of the margin."""


class Budget(NamedTuple):
    """What a node does about its disk, and the figures behind that."""

    room: int = 0
    """Free bytes that neither a compaction nor the pending writes need. Negative if they need more."""
    margin: int = 0
    """The part of `room` that is kept for the log, for deletions, and for writes already in flight."""
    is_low: bool = False
    is_full: bool = False
    """True from when `room` falls below `margin` until it is half as much again."""
    is_tight: bool = False
    """True if deleted files must free their space at once, instead of gradually."""
    compaction: Compaction = Compaction.LAZY

    @property
    def spare(self) -> int:
        """The bytes that new data may still take."""
        return 0 if self.is_full else max(0, self.room - self.margin)

    @property
    def step(self) -> int:
        """The limit on a checkpoint, and on the writes in flight."""
        return max(STEP_BYTES_MIN, self.room // STEPS)

    @property
    def state(self) -> str:
        """`ok`, `low` or `full`."""
        return "full" if self.is_full else "low" if self.is_low else "ok"


def plan(before: Budget, usage: Usage, log: int, unsaved: int, live: int | None, is_copied: bool) -> Budget:
    """Return the budget that follows `before`. Every threshold has hysteresis.

    `log` is the size of the WAL, and `unsaved` that of the changes which no SST file has yet. `live` is for
    `Usage.compaction_bytes`. `is_copied` is True while a snapshot is sent, received or backed up, and while
    a read view is open.
    """
    usable = usage.free + usage.state + log
    margin = min(MARGIN_BYTES_MAX, max(usable // MARGIN_SHARE, MARGIN_BYTES_MIN))
    # Unsaved changes count twice, because they also add to the next compaction.
    room = usage.free - usage.compaction_bytes() - 2 * unsaved
    is_full = room <= (margin * 3 // 2 if before.is_full else margin)
    is_low = is_full or room - margin < usable * LOW_SHARE * (1.2 if before.is_low else 1)
    is_tight = room < usage.compaction_bytes() + 3 * margin
    budget = Budget(room, margin, is_low, is_full, is_tight)
    # A snapshot or a view keeps a compaction's input on disk, so the next compaction has less space.
    needed = usage.compaction_bytes(live) * (2 if is_copied else 1) + 2 * unsaved
    if usage.free < needed + (WRITTEN_STEPS + (before.compaction is Compaction.PAUSED)) * budget.step:
        return budget._replace(compaction=Compaction.PAUSED)
    if room < margin * (2 if before.compaction is Compaction.LAZY else 3):
        return budget._replace(compaction=Compaction.EAGER)
    return budget


def must_close_views(usage: Usage, budget: Budget) -> bool:
    """Tell whether read views pin files on a disk whose margin is in use, so that none may stay."""
    return usage.pinned > 0 and usage.free < budget.margin


def why_close_view(seconds: float, pinned: int, budget: Budget, without_views: Budget) -> str | None:
    """Return the reason to close the oldest read view, which is `seconds` old; None if it may stay.

    All views together pin `pinned` bytes. `without_views` is the budget if they kept no dead records alive.
    """
    if seconds < READER_SECONDS_MIN:
        return None
    if pinned > max(budget.spare, budget.margin // PINNED_MARGIN_SHARE):
        return f"long reads kept {pinned} bytes of obsolete files on a disk that needs the space"
    if budget.compaction is Compaction.PAUSED and without_views.compaction is not Compaction.PAUSED:
        return "long reads kept a full disk from dropping deleted data"
    if seconds > READER_SECONDS_MAX:
        return f"it was open for more than {READER_SECONDS_MAX:.0f} s"
    return None
