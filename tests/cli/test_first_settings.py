"""An abandoned shard obeys later changes of `maxmemory` and its policy, wherever its settings came from."""

import pytest

from balsadb.cli.shard.first_settings import choose_settings
from balsadb.cli.shard.shares import Part, Share
from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.kv.state.cluster_settings import DEFAULT_SETTINGS
from balsadb.kv.state.derived_settings import configured
from balsadb.storage.backup.file import BackupInfo
from balsadb.storage.backup.parts import PartInfo

HOME = Shard("home", 0, tuple(range(16)))
LOST = Shard("lost", 9, (1, 2))
GENERAL = DEFAULT_SETTINGS.updated({b"maxmemory": b"9000", b"maxmemory-policy": b"allkeys-lru"})
OWN = DEFAULT_SETTINGS.updated({b"maxmemory-db1": b"9000", b"maxmemory-policy-db1": b"allkeys-lru"})


def check(first, follows: bool) -> None:
    later = configured(first, {b"maxmemory": b"0", b"maxmemory-policy": b"noeviction"}, LOST.databases)
    before, after = [(one.memory.pool_of[1].limit, one.memory.policies[1]) for one in (first, later)]
    assert before == (9000, b"allkeys-lru")
    assert after == ((0, b"noeviction") if follows else before)


@pytest.mark.parametrize(
    ("home", "saved", "follows"),
    [
        (DEFAULT_SETTINGS, None, True),
        (OWN, None, False),
        (DEFAULT_SETTINGS, GENERAL.changed, True),
        (DEFAULT_SETTINGS, OWN.changed, False),
    ],
)
def test_from_a_backup_at_level_5(home, saved, follows):
    parts = PartInfo("home", b"", 1, (0, 2), saved and ()), PartInfo("lost", b"", 1, (1,), saved)
    backup = BackupInfo(1, b"", 1, 1, 0, 0, 0, level=5, settings=OWN.changed, shards=parts)
    check(choose_settings(ShardMap("family", LOST.key, (HOME, LOST)), home, backup, {}), follows)


@pytest.mark.parametrize("model", [GENERAL, OWN])
def test_with_a_spread_database_beside_another(model):
    shards = ShardMap("family", LOST.key, (HOME, LOST, Shard("half", 19, (1,), first_slot=8192)))
    share = Share(("a", 1), 8192, model, 9000, model is OWN, "allkeys-lru", 0)
    parts = {1: [Part("half", range(8192, 16384), share)]}
    check(choose_settings(shards, DEFAULT_SETTINGS, None, parts), model is GENERAL)
