"""What one shard contributes to a backup: the databases that its state owns, by the state's own map."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from balsadb.errors import DataError, StorageError
from balsadb.kv.apply.sweeping import with_share
from balsadb.kv.protocol.shard_map import ShardMap, decode_map
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.store.databases import Databases
from balsadb.raft.ancestry import ancestors_of
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.types import Index
from balsadb.storage.state.rocksdb import StateStore


class PartInfo(msgspec.Struct, frozen=True):
    """What a backup's header says of one shard."""

    name: str
    cluster_id: bytes
    index: Index
    """The last entry of this shard's log that the backup includes."""
    databases: tuple[int, ...]
    settings: tuple[tuple[bytes, bytes], ...] | None = None
    """The shard's own, for `balsadb shard abandon`. None in a backup of release 0.5.0."""


class MissingShard(msgspec.Struct, frozen=True):
    """What a partial backup's header says of a shard that it lacks."""

    name: str
    databases: tuple[int, ...]
    """Of a spread one, the backup lacks only this shard's slots."""
    log_start: Index
    reason: str
    """Why the shard gave no state; empty if the operator has left it out."""


def map_of(store: StateStore) -> ShardMap:
    """Return the shard map of a state. Raises DataError if it is malformed."""
    metadata = store.metadata
    try:
        return decode_map(b"" if metadata is None else metadata.shards)
    except msgspec.MsgspecError as error:
        problem = f"the shard map can't be read: {error}"
        raise DataError(store.path, None, problem, "Take the backup from another node") from error


def is_part(store: StateStore) -> bool:
    """Tell whether a state lacks the databases of other shards."""
    return len(map_of(store).shards) > 1


class Part:
    """One shard's state.

    A parent owns a database during the fence: no child has acknowledged a write by then. A new shard does not
    own its parent's other databases, although it still stores them.
    """

    def __init__(self, store: StateStore) -> None:
        metadata = store.metadata
        if metadata is None:
            raise StorageError(f"{store.path}: there is no state to be backed up yet")
        self.store = store
        self.metadata = metadata
        self.map = map_of(store)
        self.shard = self.map.itself
        self.owned = self.map.owned_by(self.shard)
        self.databases = Databases()
        self.databases.load(metadata.databases, metadata.births, metadata.kinds)

    def slots(self, database: int) -> range:
        """Return the slots that the state owns of a database."""
        return self.map.slots_of(self.shard, database)

    @property
    def settings(self) -> ClusterSettings:
        """The settings as they will be after the sweeps."""
        settings = ClusterSettings(self.metadata.settings)
        used = [number for number in self.owned if self.databases.size(number, self.metadata.keys)]
        for sweep in self.map.sweeps:
            settings = with_share(settings, self.map, sweep, used)
        return settings

    @property
    def ancestors(self) -> list[bytes]:
        """The shard's family, and the ids of the clusters that it was restored or recovered from."""
        found = []
        with suppress(ValueError):  # RAFT SHARD JOIN accepts any name as the family
            found.append(bytes.fromhex(self.map.family))
        if self.metadata.configuration:
            found += ancestors_of(decode_configuration(self.metadata.configuration))
        return found

    @property
    def info(self) -> PartInfo:
        """The entry for a backup's header."""
        cluster_id = decode_configuration(self.metadata.configuration).cluster_id
        settings = self.settings.with_disks(False).changed
        return PartInfo(self.shard.name, cluster_id, self.metadata.index, self.owned, settings)
