"""What clients and tools see of a standby. `test_standby_guide.py` has the distance and the takeover."""

from __future__ import annotations

import json
import urllib.request

import pytest
import redis

from balsadb import BlockingClerk
from balsadb.client.tools.ask import ask, pairs
from balsadb.errors import CommandError, UsageError
from balsadb.server.config.making import make_config
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.test_recover import balsadb
from kit.waiting import wait_until
from local_proxy import local_proxy

ABOUT_NODES = (
    "CLERK HELLO",
    "CLUSTER SLOTS",
    "CLUSTER SHARDS",
    "CLUSTER NODES",
    "SENTINEL MASTER mymaster",
    "SENTINEL REPLICAS mymaster",
    "SENTINEL SENTINELS mymaster",
    "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster",
    "INFO replication",
    "ROLE",
)


def say(node, command):
    return ask(parse_address(node.client_address), command.split(), 10.0)


def metric(node):
    with urllib.request.urlopen(f"http://{node.http_address}/metrics", timeout=10) as reply:
        [line] = [line for line in reply.read().decode().splitlines() if line.startswith("balsadb_standby")]
    assert '{member="2"}' in line
    return float(line.split()[-1])


def ports_in(reply):
    """Return the numbers of a reply, among which are the ports that it names."""
    return set("".join(letter if letter.isalnum() else " " for letter in repr(reply)).split())


@pytest.mark.slow
def test_tools_show_a_standby_and_no_answer_sends_a_client_there(tmp_path):
    with LocalCluster(1, directory=tmp_path, node_settings={2: {"standby": True}}) as cluster:
        voter, standby = cluster.nodes[1], cluster.join(2)
        cluster.wait_ready()
        servers = "--servers", voter.client_address
        assert say(standby, "INCR key") == 1
        assert pairs(say(standby, "RAFT STATUS"))["role"] == b"standby"
        wait_until(lambda: max(metric(voter), metric(standby)) < 3, 30, "both know the lag")

        own, other = (str(parse_address(node.client_address)[1]) for node in (standby, voter))
        for command in ABOUT_NODES:
            assert own not in ports_in([say(voter, command), say(standby, command)]), command
        assert other in ports_in(say(standby, "CLUSTER SLOTS"))
        assert say(standby, "CLUSTER MYID") != say(voter, "CLUSTER MYID")
        with pytest.raises(CommandError, match="shards or standbys"):
            say(voter, "RAFT SHARD JOIN family b 9 127.0.0.1:1 127.0.0.1:2")

        assert "note: the standby, node 2, is " in balsadb("doctor", *servers).stdout
        cluster.kill(2)
        rows = json.loads(balsadb("status", "--json", *servers).stdout)["servers"]
        assert [row.get("standby_lag_ms", 0) > 0 for row in rows] == [False, True]
        assert " s behind: connection refused" in balsadb("status", *servers).stdout

        cluster.restart(1)
        cluster.wait_leader()
        assert metric(voter) == float("inf")
        assert "warning: the standby, node 2, is behind by an unknown" in balsadb("doctor", *servers).stdout

        cluster.start(2)
        cluster.wait_ready()
        cluster.kill(1)
        wait_until(lambda: not pairs(say(standby, "RAFT STATUS"))["leader"], 30, "the leader is gone")
        cluster.restart(2)
        wait_until(
            lambda: balsadb("status", "--servers", standby.client_address).returncode == 0, 30, "it runs"
        )
        assert own not in ports_in([say(standby, "CLUSTER SLOTS"), say(standby, "SENTINEL MASTERS")])
        assert 0 < metric(standby) < 300


@pytest.mark.parametrize(
    ("more", "refusal"),
    [
        ({"id": 1, "cluster": "1=a:8001"}, "joins a cluster that runs"),
        ({"name": "a", "peers": "a", "shards": "b"}, "shards or standbys"),
        ({"shard": "b", "join": "a:7001"}, "shards or standbys"),
    ],
)
def test_settings_that_do_not_fit_a_standby_are_refused(more, refusal):
    with pytest.raises(UsageError, match=refusal):
        make_config({"standby": True, "data_dir": "data", "listen": "127.0.0.1:7001", **more})


@pytest.mark.slow
@pytest.mark.extra
def test_running_programs_switch_to_a_standby_that_took_over_while_the_old_nodes_run(tmp_path):
    with LocalCluster(3, directory=tmp_path, node_settings={4: {"standby": True}}) as cluster:
        standby = cluster.join(4)
        cluster.wait_ready()
        with (
            BlockingClerk(cluster.servers, timeout=30) as clerk,
            local_proxy(cluster.servers) as proxy,
            redis.Redis(port=proxy.port, socket_timeout=30) as proxied,
        ):
            assert (clerk.increment("key"), proxied.incr("key")) == (1, 2)
            assert say(standby, "GET key") == b"2"
            cluster.stop(4)
            word = json.loads(balsadb("recover", standby.data_dir, "--json").stdout)["confirm"]
            assert "That entry is from 20" in balsadb("recover", standby.data_dir).stdout
            assert balsadb("recover", standby.data_dir, "--confirm", word).returncode == 0
            cluster.start(4)
            logs = [cluster.nodes[node].log_path for node in (1, 2, 3)]
            wait_until(lambda: all("event=removed" in log.read_text() for log in logs), 30, "they stop")

            assert clerk.get("key") == b"2"
            assert proxied.get("key") == b"2"
            advice = balsadb("doctor", "--servers", ",".join(cluster.servers)).stdout
            assert "Stop the nodes that were removed" in advice
