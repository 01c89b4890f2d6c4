"""Chooses the cluster-wide settings with which an abandoned shard starts again.

A database's own limit or policy hides every later change of `maxmemory` or `maxmemory-policy`. So a database
gets one only if it had one, or if the general setting would also change another database of the shard. In the
second case, the setting is marked as derived.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from balsadb.cli.shard.shares import Part
from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.state.memory_limits import DATABASE_SETTINGS, LIMIT, POLICY, of_database
from balsadb.protocol.hash_slots import SLOTS
from balsadb.storage.backup.file import BackupInfo
from balsadb.storage.backup.merged_settings import merge_settings


def choose_settings(
    shards: ShardMap, home: ClusterSettings, backup: BackupInfo | None, parts: Mapping[int, Sequence[Part]]
) -> ClusterSettings:
    """`shards` is the abandoned shard's new map, and `parts` has the shards of its spread databases."""
    settings = home if backup is None else _saved_settings(shards, home, backup)
    is_alone = len(shards.owned_by(shards.itself)) == 1
    for number, siblings in parts.items():
        slots = len(shards.slots_of(shards.itself, number))
        stored = slots if backup is None else SLOTS  # the sweep of a backup lowers the limit at its end
        if shares := [(part.share, len(part.slots)) for part in siblings if part.share is not None]:
            share, their_slots = shares[-1]
            model = share.settings
            limit = share.limit * stored // their_slots
        elif backup is not None and any(number in part.databases for part in backup.missing):
            # This limit is the sum of only some shares, so the sweep must not divide it among all slots.
            model = settings
            limit = settings.memory.pool_of[number].limit * stored // slots
        else:
            continue
        settings = _imitate(settings, model, number, limit, is_alone)
    return settings


def _saved_settings(shards: ShardMap, home: ClusterSettings, backup: BackupInfo) -> ClusterSettings:
    """Return the settings of the saved shard that had the same whole databases, or else the merged ones."""
    databases = shards.owned_by(shards.itself)
    owners = [part for part in backup.shards if set(part.databases) & set(databases)]
    is_same = [part.databases for part in owners] == [databases] and not any(map(shards.is_spread, databases))
    own = owners[0].settings if is_same else None
    return _merged_settings(home, backup) if own is None else ClusterSettings(own)


def _merged_settings(home: ClusterSettings, backup: BackupInfo) -> ClusterSettings:
    """Return a backup's settings with the derived ones marked, which they are not at feature level 5."""
    saved = ClusterSettings(backup.settings)
    if not backup.shards:
        return saved
    parts = [
        (ClusterSettings(one.settings), one.databases) for one in backup.shards if one.settings is not None
    ]
    if parts:
        return saved.with_derived(merge_settings(parts).derived)
    # Release 0.5.0 saved only the merged values. Home still has those that were chosen before the split.
    return saved.with_derived(name for name in DATABASE_SETTINGS if not home.is_chosen(name))


def _imitate(
    settings: ClusterSettings, model: ClusterSettings, database: int, limit: int, is_alone: bool
) -> ClusterSettings:
    """Give a database a limit and the policy of `model`, by the settings that `model` uses for them."""
    own_limit = of_database(LIMIT, database)
    own_policy = of_database(POLICY, database)
    values = {own_limit: b"%d" % limit, own_policy: model.memory.policies[database]}
    if is_alone and model.memory.pool_of[database] is model.memory.shared:
        values |= {LIMIT: b"%d" % limit, own_limit: b"0"}
    if is_alone or settings.shown[POLICY] == model.shown[POLICY]:
        values |= {POLICY: model.shown[POLICY], own_policy: model.shown[own_policy]}
    own = {own_limit, own_policy}
    chosen = {name for name in own if model.is_chosen(name)}
    changes = {name: value for name, value in values.items() if value != settings.shown[name]}
    return settings.updated(changes).with_derived({*settings.derived, *own} - chosen)
