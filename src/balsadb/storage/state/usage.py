"""Measures the space that RocksDB takes on its disk, and the space that its next compaction may need."""

from __future__ import annotations

import contextlib
import os
from typing import Final, NamedTuple

from rocksdict import Rdict

from balsadb.storage.io.files import free_bytes
from balsadb.storage.state.links import TABLE

MIB: Final = 1024 * 1024
DEEP_COMPACTION_BYTES: Final = 256 * MIB
"""Bound on the input of a compaction below level 0. RocksDB aims at no more than 25 files."""
LISTED_BYTES_MAX: Final = 4096 * MIB
"""The files of a larger state are not listed. That would take too long, and the output of one compaction is
small compared with the reserve of such a disk."""
STABLE_BYTES: Final = 2 * MIB
ATTEMPTS: Final = 3
"""A measurement is repeated if the free space changes by more than `STABLE_BYTES` while it is taken."""
MEASURED_RECORDS: Final = 1024
RECORD_BYTES: Final = 24
INDEX_SHARE: Final = 32
"""An SST file needs at most `RECORD_BYTES` for a record's lengths, sequence number and filter bits, and about
a 32nd of the records' size for its index."""


class Usage(NamedTuple):
    """The bytes of a state's files, and of the free space around them."""

    free: int
    """Free space, as it will be when the unfinished and obsolete SST files are gone, except `pinned`."""
    state: int
    """The live SST files."""
    upper: int
    """The files of level 0 and of the level into which they are compacted."""
    is_layered: bool
    """True if more than one level below level 0 has files."""
    is_merged: bool
    """True if all files are in the last level, so that no deleted or overwritten record takes space."""
    pinned: int = 0
    """The obsolete SST files that read views keep on the disk."""

    def compaction_bytes(self, live: int | None = None) -> int:
        """Return an upper bound of what one compaction writes before it deletes its input.

        `live` bounds the size of the records that are neither deleted nor overwritten, if that is known.
        """
        if live is None:
            return min(self.state, max(self.upper, DEEP_COMPACTION_BYTES))
        # A compaction of lower levels also copies dead records whose tombstones are still further up.
        return min(self.state, max(min(self.upper, live), DEEP_COMPACTION_BYTES if self.is_layered else 0))


def measure(database: Rdict, path: str, has_views: bool) -> Usage:
    """Measure the database at `path`, while its background threads keep working. Raises OSError."""
    for _ in range(ATTEMPTS):
        version, free = _number(database, "current-super-version-number"), free_bytes(path)
        state, levels = _number(database, "live-sst-files-size"), _levels(database)
        is_listed = free < 4 * state and state <= LISTED_BYTES_MAX
        pinned = max(0, _number(database, "total-sst-files-size") - state) if has_views else 0
        passing = max(0, _passing_bytes(database, path) - pinned) if is_listed else 0
        is_same = version == _number(database, "current-super-version-number")
        if is_same and abs(free - free_bytes(path)) <= STABLE_BYTES:
            break
    upper = levels.get(0, 0) + levels.get(_number(database, "base-level"), 0)
    is_layered, is_merged = len(levels.keys() - {0}) > 1, len(levels) <= (0 not in levels)
    return Usage(free + passing, state, upper, is_layered, is_merged, pinned)


def measure_from(database: Rdict, key: bytes) -> tuple[int, bytes | None]:
    """Return what about a MiB of records from `key` on takes in an SST file, and the key after them."""
    cursor, total = database.iter(), 0
    cursor.seek(key)
    for _ in range(MEASURED_RECORDS):
        if not cursor.valid() or total > MIB:
            break
        total += len(cursor.key()) + len(cursor.value()) + RECORD_BYTES
        cursor.next()
    cursor.status()
    return total + total // INDEX_SHARE, cursor.key() if cursor.valid() else None


def _number(database: Rdict, name: str) -> int:
    return database.property_int_value(f"rocksdb.{name}") or 0


def _levels(database: Rdict) -> dict[int, int]:
    """Return the size of each level that has files, rounded up."""
    # After two lines of headings, each line has a level, its number of files, and its size in MiB.
    rows = [line.split() for line in (database.property_value("rocksdb.levelstats") or "").splitlines()[2:]]
    return {int(level): (int(size) + 1) * MIB for level, files, size in rows if int(files)}


def _passing_bytes(database: Rdict, path: str) -> int:
    """Return the size of the SST files that are still being written, or are about to be deleted."""
    live = {str(file["name"]).lstrip("/") for file in database.live_files()}
    total = 0
    for name in os.listdir(path):
        if name.endswith(TABLE) and name not in live:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(f"{path}/{name}").st_size
    return total
