"""The proxy is a primary to its clients, whichever node answers."""

import pytest
import redis

from balsadb.testing import LocalCluster
from kit.waiting import wait_until
from local_proxy import local_proxy

pytestmark = pytest.mark.slow


def role_in_hello(client):
    reply = client.execute_command("HELLO")
    return reply["role"] if isinstance(reply, dict) else reply[reply.index("role") + 1]


@pytest.mark.extra
def test_info_role_and_hello_of_a_follower_become_those_of_a_primary():
    unreachable = {node: f"127.0.0.1:{node}" for node in (1, 2, 3)}  # so that the proxy stays with its node
    with LocalCluster(nodes=3, advertise=unreachable, settings={"election_timeout_ms": 2_000}) as cluster:
        follower = cluster.servers[cluster.wait_leader() % 3]
        with local_proxy([follower]) as proxy:
            for protocol in 2, 3:
                with redis.Redis("127.0.0.1", proxy.port, protocol=protocol, decode_responses=True) as client:
                    info = client.info("everything")
                    assert (info["raft_role"], info["role"]) == ("follower", "master")
                    assert not {"master_host", "master_link_status", "slave_read_only"} & info.keys()
                    assert client.info("replication")["master_repl_offset"] > 0
                    assert client.execute_command("ROLE")[::2] == ["master", []]
                    assert role_in_hello(client) == "master"
                    text = "\r\nrole:slave\r\n"
                    assert client.pipeline(False).echo(text).info("server").execute()[0] == text


@pytest.mark.extra
def test_a_client_that_begins_with_hello_is_connected_to_the_leader():
    def role_of_its_node():
        with redis.Redis("127.0.0.1", proxy.port, protocol=3) as client:
            return client.info("raft")["raft_role"]

    with LocalCluster(nodes=3, settings={"election_timeout_ms": 2_000}) as cluster:
        leader = cluster.servers[cluster.wait_leader() - 1]
        with local_proxy(sorted(cluster.servers, key=lambda server: server == leader)) as proxy:
            wait_until(lambda: proxy.metric("members") == 3)
            wait_until(lambda: [role_of_its_node() for _ in range(5)] == ["leader"] * 5)
