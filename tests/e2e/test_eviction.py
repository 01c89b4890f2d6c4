"""A bounded cache on three nodes, as a Redis client sees it."""

import pytest
import redis

from balsadb.testing import LocalCluster
from kit.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extra]
LIMIT = 200_000


def connect(cluster, node, db):
    return redis.Redis.from_url(f"redis://{cluster.nodes[node].client_address}/{db}", socket_timeout=60)


def test_a_cache_stays_bounded_through_a_followers_reads_and_restarts():
    settings = {"maxmemory": f"db1={LIMIT}", "maxmemory_policy": "db1=allkeys-lru"}
    with LocalCluster(nodes=3, settings=settings) as cluster:
        follower = cluster.wait_leader() % 3 + 1
        cache, tasks = connect(cluster, follower, 1), connect(cluster, follower, 0)
        wait_until(lambda: cache.config_get("maxmemory-db1") == {"maxmemory-db1": str(LIMIT)})
        tasks.set("lock", "mine", ex=1000)
        cache.set("hot", "x")
        for batch in range(100):
            cache.mset({f"{batch}:{number}": "x" * 1000 for number in range(5)})
            assert cache.get("hot") == b"x"
        info = cache.info("everything")
        assert 0.9 * LIMIT < info["used_memory_db1"] < 1.1 * LIMIT
        assert info["evicted_keys"] == 501 - info["db1"]["keys"]
        assert info["db0"]["expires"] == 1

        cache.config_set("maxmemory-db1", "1kb", "maxmemory-policy-db1", "noeviction")
        assert sorted(cache.config_get("maxmemory*db*")) == ["maxmemory-db1", "maxmemory-policy-db1"]
        for node in cluster.nodes:
            cluster.kill(node)
        cluster.start()
        cluster.wait_ready()
        cache, tasks = connect(cluster, follower, 1), connect(cluster, follower, 0)
        with pytest.raises(redis.ResponseError, match="used memory > 'maxmemory'"):
            cache.set("more", "x")
        assert tasks.set("lock", "yours", get=True) == b"mine"


def test_a_database_that_is_larger_than_the_record_cache_keeps_its_size_when_keys_come_back():
    limit, value = 6_000_000, "x" * 931
    settings = {"maxmemory": limit, "maxmemory_policy": "allkeys-lru"}
    settings |= {"cache_bytes": "16MiB", "snapshot_log_bytes": "4MiB"}
    with LocalCluster(nodes=3, settings=settings) as cluster:
        cache = connect(cluster, cluster.wait_leader() % 3 + 1, 0)
        wait_until(lambda: cache.config_get("maxmemory") == {"maxmemory": str(limit)})
        for start in 3 * [*range(0, 10_000, 100)]:
            cache.mset({f"k{number:04}": value for number in range(start, start + 100)})
        # The eviction may go on between the two commands.
        wait_until(lambda: limit >= cache.info()["used_memory_db0"] == 1_000 * cache.dbsize())
        assert 1_000 * cache.dbsize() > 0.9 * limit
        assert cache.exists("k0000", "k9999") == 1
