"""The keys of other shards, which a new shard stores at first, don't push out its own."""

from msgspec.structs import replace

from balsadb.kv.protocol.shard_map import INDEX_GAP, Shard, ShardMap
from balsadb.kv.state.ownership import Ownership
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.writes.flag_settings import due_settings
from replica.test_eviction import KEY_BYTES, Leader

HOME = Shard("home", 0, tuple(range(16)))


def become(rig: Leader, shard: Shard) -> None:
    shards = ShardMap("family", shard.key, (HOME, shard)).sweeping(ShardMap())
    rig.machine._space.change_state(shards=Ownership(replace(shards, is_swept=False)))
    rig.machine.state = rig.machine._space.state


def test_nothing_is_evicted_for_the_databases_of_other_shards():
    rig = Leader()
    rig.fill(range(20), database=1)
    rig.fill(range(15))
    become(rig, Shard("cache", 9, (1,)))
    rig.do(f"CONFIG.SET maxmemory {25 * KEY_BYTES} maxmemory-policy allkeys-lru")
    for _ in range(10):
        rig.tick()
    rig.do("RAFT.SHARD SERVERS a:1")
    assert rig.numbers(1) == list(range(20))
    rig.fill(range(20, 40), database=1)
    assert rig.size(1) <= 25 * KEY_BYTES


def test_the_flags_of_an_abandoned_shard_wait_for_its_sweep():
    rig = Leader()
    options = ReplicaOptions(cluster_settings=((b"maxmemory-db1", b"9000"),))
    become(rig, Shard("half", 9, (1,), first_slot=8192, restarted=INDEX_GAP))
    assert due_settings(rig.machine, options) == []
    rig.do("RAFT.SHARD SERVERS a:1", "RAFT.SHARD SWEEP")
    assert due_settings(rig.machine, options)[-2:] == [b"maxmemory-db1", b"9000"]
