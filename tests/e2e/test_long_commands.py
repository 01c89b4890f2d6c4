"""Real nodes with commands that are long or too large."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address

pytestmark = pytest.mark.slow


def connect(address: str) -> redis.Redis:
    return redis.Redis(*parse_address(address), socket_timeout=100, retry=Retry(NoBackoff(), 0))


@pytest.mark.long
@pytest.mark.alone
def test_the_leader_stays_and_other_clients_wait_while_endless_scripts_run():
    with LocalCluster(settings={"request-timeout-ms": 1_000}) as cluster, ThreadPoolExecutor() as pool:
        clients = [connect(address) for address in cluster.servers]
        clients[0].hset("the feature level", "is", "raised")
        clients[0].config_set("script-max-steps", 20_000_000)
        term = clients[0].info("raft")["raft_term"]
        scripts = clients[0].pipeline()
        for _ in range(4):
            scripts.eval("while true do end", 0)
        began, running = time.monotonic(), pool.submit(scripts.execute, raise_on_error=False)
        time.sleep(0.3)
        writes = [pool.submit(connect(address).incr, "n") for address in cluster.servers]
        slowest = 0.0
        while not running.done():
            for client in clients:
                asked = time.monotonic()
                client.ping()
                slowest = max(slowest, time.monotonic() - asked)
            time.sleep(0.05)
        assert time.monotonic() - began > 1.5, "else nothing was tried"
        assert all("more than" in str(error) for error in running.result())
        assert sorted(write.result() for write in writes) == [1, 2, 3]
        assert [client.info("raft")["raft_term"] for client in clients] == [term] * 3
        assert slowest < 0.4


@pytest.mark.parametrize(
    ("command", "error"),
    [
        (("SET", 1, 2**27 + 1), "an argument may have at most 134217728 bytes"),
        (("RPUSH", 3, 90_000_000), "a command may have at most 268435456 bytes"),
        # A node closes a connection whose command takes 30 s to arrive.
        pytest.param(
            ("RPUSH", 2**21 - 1, 1), "a command may have at most 2097152 arguments", marks=pytest.mark.alone
        ),
    ],
    ids=["argument", "command", "arguments"],
)
def test_a_command_that_is_too_large_gets_an_error_and_keeps_its_connection(shared_cluster, command, error):
    name, count, size = command
    command = [name, "large", *[b"x" * size] * count]
    with connect(shared_cluster.servers[0]) as client:
        connection = client.client_id()
        # Not in a pipeline, where redis-py takes minutes to quote the command in its exception.
        client.execute_command("MULTI")
        client.execute_command("SET", "large", "v")
        with pytest.raises(redis.ResponseError, match=error):
            client.execute_command(*command)
        with pytest.raises(redis.ResponseError, match="previous errors"):
            client.execute_command("EXEC")
        assert (client.client_id(), client.exists("large")) == (connection, 0)


def test_large_commands_and_long_replies_pass_through_any_node(shared_cluster):
    value, members = bytes(range(256)) * 80_000, [b"%06d" % number for number in range(150_000)]
    with connect(shared_cluster.servers[1]) as writer, connect(shared_cluster.servers[2]) as reader:
        assert writer.pipeline().set("large", value).rpush("long", *members).execute() == [True, len(members)]
        assert reader.pipeline(transaction=False).get("large").lrange("long", 0, -1).execute() == [
            value,
            members,
        ]
        writer.delete("large", "long")
