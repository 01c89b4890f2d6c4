"""A cluster-wide setting whose flag was removed returns to its default, and no other does."""

import pytest

from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.kv.state.cluster_settings import DEFAULT_SETTINGS, FLAG_NAMES
from balsadb.kv.state.ownership import Ownership
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.writes.flag_settings import due_settings
from kv.conftest import Fed

CACHE = "maxmemory 5000 maxmemory-policy allkeys-lru"


def lead(fed: Fed, flags: str = "") -> str:
    """Apply a leader's flags, and return the settings that then differ from their defaults."""
    words = flags.encode().split()
    options = ReplicaOptions(cluster_settings=tuple(zip(words[::2], words[1::2], strict=True)))
    if due := due_settings(fed.machine, options):
        assert fed.do([b"CONFIG.SET", *due]) == "+OK"
    assert due_settings(fed.machine, options) == []
    changed = [pair for pair in fed.machine.state.settings.changed if pair[0] in FLAG_NAMES]
    return b" ".join(
        b"%b %b" % pair for pair in changed if pair[1] != DEFAULT_SETTINGS.shown[pair[0]]
    ).decode()


@pytest.mark.parametrize("level", [7, 8])
@pytest.mark.parametrize("kept", ["", "maxmemory 5000", "maxmemory-db1 900 read-leases yes"])
def test_removed_flags_return_to_their_defaults(level, kept):
    fed, flags = Fed(level), "maxmemory 5000 maxmemory-db1 900 maxmemory-policy allkeys-lru read-leases yes"
    assert lead(fed, flags) == flags
    assert lead(fed, kept) == kept
    assert lead(fed, flags) == flags


def test_config_set_outlasts_the_removal_of_other_flags():
    fed = Fed(8)
    fed.do(b"CONFIG.SET maxmemory-db2 700".split())
    assert lead(fed) == "maxmemory-db2 700"
    lead(fed, CACHE)
    fed.do(b"CONFIG.SET maxmemory 7000".split())
    assert lead(fed, CACHE).startswith("maxmemory 7000 ")
    assert lead(fed) == "maxmemory-db2 700"


def test_an_upgrade_records_the_names_without_applying_the_flags_again():
    fed = Fed(7)
    lead(fed, CACHE)
    fed.do(b"CONFIG.SET maxmemory 7000".split())
    fed.do(b"RAFT.LEVEL 8".split())
    assert lead(fed, CACHE) == "maxmemory 7000 maxmemory-policy allkeys-lru"
    assert lead(fed) == ""


def test_a_new_shard_keeps_the_inherited_limits_unless_its_own_flags_are_removed():
    fed, shard = Fed(8), Shard("cache", 9, (1,))
    lead(fed, CACHE)
    shards = ShardMap("family", shard.key, (Shard("home", 0, tuple(range(16))), shard))
    fed.machine._space.change_state(shards=Ownership(shards))
    fed.machine.state = fed.machine._space.state
    assert lead(fed) == lead(fed, CACHE) == CACHE
    assert lead(fed) == ""
