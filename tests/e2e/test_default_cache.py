"""A node caches more than 64 MiB of records, unless `cache-bytes` fixes the size."""

import pytest
import redis

from balsadb.testing import LocalCluster
from kit.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extra]
MIB = 1 << 20


@pytest.mark.parametrize(("settings", "is_lent"), [({}, True), ({"cache-bytes": "256MiB"}, False)])
def test_the_default_cache_follows_the_memory_budget(settings, is_lent):
    with (
        LocalCluster(1, settings={"memory-bytes": "2GiB", **settings}) as cluster,
        redis.from_url(f"redis://{cluster.servers[0]}") as client,
    ):
        for key in range(100):
            client.set(str(key), bytes(MIB))
        index = client.info()["raft_applied_index"]
        client.execute_command("RAFT", "SNAPSHOT")
        wait_until(lambda: client.info()["raft_snapshot_index"] >= index, 60)
        wait_until(lambda: (client.memory_stats()["records.cached"] >= 100 * MIB) is is_lent)
