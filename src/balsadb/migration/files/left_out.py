"""The shards that `balsadb export --without` does not read."""

from __future__ import annotations

from collections.abc import Collection

from balsadb.kv.protocol.command_slots import first_cursor
from balsadb.kv.protocol.hash_slots import SLOTS
from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.storage.backup.coverage import check_names


class LeftOut:
    """Steers a SCAN past those shards."""

    def __init__(self, shards: ShardMap, names: Collection[str]) -> None:
        """Raises UsageError for a name that no shard has."""
        check_names(names, shards)
        self._shards = shards
        self.names = sorted(set(names))

    def touches(self, database: int) -> bool:
        """Tell whether some or all of a database is left out."""
        return any(shard.name in self.names for _, shard in self._shards.ranges(database))

    def skip(self, database: int, cursor: int) -> int | None:
        """Return the cursor to send in place of `cursor`; None if the rest of the database is left out."""
        for slots, shard in self._shards.ranges(database):
            if shard.name in self.names and cursor == first_cursor(slots.start):
                if slots.stop == SLOTS:
                    return None
                cursor = first_cursor(slots.stop)
        return cursor
