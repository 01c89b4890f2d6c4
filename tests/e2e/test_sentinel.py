"""redis-py's Sentinel client finds the cluster, and goes on when the leader is killed."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
import redis
from redis.sentinel import Sentinel

from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from kit.waiting import wait_until


def sentinel(cluster, **options):
    return Sentinel([parse_address(server) for server in cluster.servers], **options)


@pytest.mark.parametrize("protocol", [2, 3])
def test_master_and_replicas_are_found_on_every_node(shared_cluster, protocol):
    leader = shared_cluster.nodes[shared_cluster.wait_leader()]
    for server in shared_cluster.servers:
        asked = Sentinel([parse_address(server)], min_other_sentinels=2, protocol=protocol)
        assert asked.discover_master("mymaster") == parse_address(leader.client_address)
        others = {parse_address(other) for other in shared_cluster.servers if other != leader.client_address}
        assert set(asked.discover_slaves("mymaster")) == others
        with pytest.raises(redis.sentinel.MasterNotFoundError):
            asked.discover_master("another")


def test_writes_go_on_when_the_master_is_killed_and_subscribers_hear_of_the_next(cluster):
    leader = cluster.wait_leader()
    old = cluster.nodes[leader].client_address.replace(":", " ")
    (other, *_) = [server for server in cluster.servers if server != cluster.nodes[leader].client_address]
    host, port = parse_address(other)
    listener = redis.Redis(host, port).pubsub(ignore_subscribe_messages=True)
    listener.subscribe("+switch-master")
    listener.get_message(timeout=5)
    master = sentinel(cluster).master_for("mymaster")
    assert master.incr("n") == 1

    cluster.kill(leader)
    # redis-py finds its connection closed, and must be told of a node that lives at once: it asks only once.
    assert master.incr("n") == 2

    new = cluster.nodes[cluster.wait_leader()].client_address.replace(":", " ")
    deadline = time.monotonic() + 10
    while (message := listener.get_message(timeout=0.1)) is None and time.monotonic() < deadline:
        pass
    assert message is not None
    assert message["data"].decode() == f"mymaster {old} {new}"


def test_a_node_that_is_asked_in_an_election_waits_for_its_winner(cluster):
    leader = cluster.wait_leader()
    asked, other = (node for node in cluster.nodes if node != leader)
    address = cluster.nodes[asked].client_address
    with redis.Redis(*parse_address(address), socket_timeout=60) as client:
        cluster.pause(other)  # it stays connected for a while, so the election can't end before it resumes
        cluster.kill(leader)
        wait_until(lambda: client.info("replication")["master_link_status"] == "down")
        with ThreadPoolExecutor(1) as pool:
            answer = pool.submit(client.execute_command, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
            wait([answer], timeout=0.2)
            assert not answer.done() or answer.result() is None
            cluster.resume(other)
        wait_until(lambda: client.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"))


def test_a_password_and_other_names(tmp_path):
    settings = {"master-names": "cache, queue"}
    with LocalCluster(nodes=1, directory=tmp_path, password="secret", settings=settings) as cluster:
        cluster.wait_ready()
        refusal = "already authenticated|Authentication required"  # of HELLO, or of SENTINEL with RESP2
        with pytest.raises(redis.sentinel.MasterNotFoundError, match=refusal):
            sentinel(cluster, password="secret").discover_master("cache")
        found = sentinel(cluster, sentinel_kwargs={"password": "secret"}, password="secret")
        assert found.master_for("queue").set("k", "v")
        assert found.master_for("cache").get("k") == b"v"
