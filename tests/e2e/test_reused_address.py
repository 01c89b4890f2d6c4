"""A node of another cluster, or of a restored one, takes over the client address of a stopped member."""

from __future__ import annotations

import asyncio
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

import balsadb.redis
from balsadb import BlockingClerk, Clerk
from balsadb.errors import CommandError
from balsadb.testing import LocalCluster
from e2e.test_backup import succeed
from local_proxy import local_proxy

pytestmark = [pytest.mark.slow, pytest.mark.extra]
CALL_SECONDS = 60


def test_clients_stay_with_their_cluster_although_all_of_it_is_down():
    with (
        LocalCluster(nodes=3) as cluster,
        local_proxy(cluster.servers) as proxy,
        BlockingClerk(cluster.servers, timeout=CALL_SECONDS) as clerk,
        balsadb.redis.Redis.from_url(
            "redis://" + ",".join(cluster.servers), socket_timeout=CALL_SECONDS
        ) as direct,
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
            restart = threading.Timer(3, lambda: [cluster.start(id) for id in cluster.nodes if id != leader])
            restart.start()
            try:
                with ThreadPoolExecutor() as pool:
                    counts = pool.map(lambda call: call("n"), [clerk.increment, direct.incr, proxied.incr])
                    assert sorted(counts) == [1, 2, 3]
            finally:
                restart.join()
            assert count() == [7] * 3


def test_the_proxy_logs_in_past_a_server_with_another_password():
    with (
        LocalCluster(nodes=1, password="theirs") as other,
        LocalCluster(nodes=1, password="ours") as cluster,
        local_proxy([*other.servers, *cluster.servers]) as proxy,
    ):

        def count(password: str, protocol: int) -> int:
            url = f"redis://:{password}@127.0.0.1:{proxy.port}?protocol={protocol}"
            with redis.Redis.from_url(url) as client:
                return client.incr("n")

        assert [count("ours", protocol) for protocol in (2, 3, 2)] == [1, 2, 3]
        with pytest.raises(redis.AuthenticationError):
            count("wrong", 2)


def test_a_watch_does_not_continue_in_a_restored_cluster(tmp_path):
    def restore() -> None:
        cluster.kill()
        shutil.rmtree(cluster.nodes[1].data_dir)
        succeed("restore", tmp_path / "file", "--config", cluster.nodes[1].config_path)
        cluster.start()
        for number in range(20):  # past the watches' revision
            clerk.put("k", number)

    async def wait_through_restore() -> None:
        async with Clerk(cluster.servers, timeout=CALL_SECONDS) as other:
            watch = other.watch("k", since=revision)
            assert (await anext(watch)).value == b"rolled back"
            await asyncio.gather(anext(watch), asyncio.to_thread(restore))

    with LocalCluster(nodes=1) as cluster, BlockingClerk(cluster.servers, timeout=CALL_SECONDS) as clerk:
        succeed("backup", tmp_path / "file", "--servers", cluster.servers[0])
        revision = clerk.revision()
        clerk.put("k", "rolled back")
        idle = clerk.watch("k", since=revision)
        assert next(idle).value == b"rolled back"
        with pytest.raises(CommandError, match="COMPACTED the cluster was restored"):
            asyncio.run(wait_through_restore())
        with pytest.raises(CommandError, match="COMPACTED the cluster was restored"):
            next(idle)
        revision = clerk.revision()
        clerk.put("k", "new")
        assert next(clerk.watch("k", since=revision)).value == b"new"
