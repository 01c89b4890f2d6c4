"""A node of another cluster takes over the client address of a stopped member."""

from __future__ import annotations

import pytest
import redis

import balsadb.redis
from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from local_proxy import local_proxy

CALL_SECONDS = 60


@pytest.mark.slow
@pytest.mark.extra
def test_clients_stay_with_their_cluster_until_all_of_it_is_gone():
    with (
        LocalCluster(nodes=3) as cluster,
        local_proxy(cluster.servers) as proxy,
        BlockingClerk(cluster.servers, timeout=CALL_SECONDS) as clerk,
        balsadb.redis.Redis.from_url("redis://" + ",".join(cluster.servers)) as direct,
        redis.Redis("127.0.0.1", proxy.port, socket_timeout=CALL_SECONDS) as proxied,
    ):

        def count() -> list[int]:
            return [clerk.increment("clerk"), direct.incr("direct"), proxied.incr("proxied")]

        leader = cluster.wait_leader()
        for number in range(1, 6):  # they move to the leader
            assert count() == [number] * 3
        cluster.stop(leader)
        other = LocalCluster(nodes=1)
        other.nodes[1].client_address = cluster.nodes[leader].client_address
        with other:
            assert count() == [6] * 3
            cluster.kill()
            assert [clerk.get("clerk"), direct.get("direct"), proxied.get("proxied")] == [None] * 3
            assert count() == [1] * 3
