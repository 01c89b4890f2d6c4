"""What INFO and ACL LOG count, on a node with real connections."""

from __future__ import annotations

import contextlib
import itertools
import socket
import time

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from balsadb import BlockingClerk
from balsadb.kv.state.observations import Stopwatch
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address

PASSWORD = "the operator's"


@pytest.fixture(scope="module")
def server():
    with LocalCluster(nodes=1, password=PASSWORD) as cluster:
        cluster.wait_ready()
        yield cluster.servers[0]


def connect(server, **options):
    return redis.Redis(
        *parse_address(server), retry=Retry(NoBackoff(), 0), **{"password": PASSWORD, **options}
    )


@pytest.fixture
def client(server):
    with connect(server) as connected:
        connected.acl_log_reset()
        connected.config_resetstat()
        yield connected


def test_the_stopwatch_adds_up_runs_of_commands_but_not_the_pauses_between_batches():
    clock = itertools.count(0, 10)
    stopwatch = Stopwatch(lambda: next(clock), 1_000)
    for batch in (["SET a", "SET b", "GET a"], ["GET b", "ONCE 1 2 3 SET c", "ACL.AS u 1 2 GET d"]):
        stopwatch.begin()
        for command in batch:
            stopwatch.lap(command.encode().split())
    stopwatch.set_own(False)
    stopwatch.lap([b"SET"])
    stopwatch.set_own(True)
    assert {name: ns for name, ns in stopwatch.totals().items() if ns} == {b"SET": 30, b"GET": 30}


@pytest.mark.slow
def test_commands_are_counted_and_timed_until_a_reset(server, client):
    client.pipeline(transaction=False).set("a", "x").get("a").set("b", "y").execute()
    for refused in ("INCR a", "INCR"):
        with pytest.raises(redis.ResponseError):
            client.execute_command(refused)
    with BlockingClerk([server], password=PASSWORD) as clerk:
        clerk.execute("RPUSH", "list", "x")
    stats = client.info("commandstats")
    assert [stats[f"cmdstat_{name}"]["calls"] for name in ("set", "get", "incr", "rpush")] == [2, 1, 1, 1]
    assert all(stats[f"cmdstat_{name}"]["usec"] > 0 for name in ("set", "rpush", "config"))
    assert (stats["cmdstat_incr"]["rejected_calls"], stats["cmdstat_incr"]["failed_calls"]) == (1, 1)
    assert "cmdstat_set" not in client.info()
    commands = client.info()["total_commands_processed"]
    client.config_resetstat()
    assert client.info()["total_commands_processed"] < commands
    assert not {"cmdstat_set", "cmdstat_rpush", "errorstat_ERR"} & client.info("all").keys()


@pytest.mark.slow
def test_error_codes_of_scripts_are_counted_up_to_a_limit(client):
    pipeline = client.pipeline(transaction=False)
    for code in ["A:B", "A:B", *(f"E{number}" for number in range(200))]:
        pipeline.eval("return redis.error_reply(ARGV[1] .. ' text')", 0, code)
    pipeline.execute(raise_on_error=False)
    counts = {  # redis-py 5.0 leaves a lone `count=2` as text
        name: int(error.removeprefix("count=")) if isinstance(error, str) else error["count"]
        for name, error in client.info("errorstats").items()
    }
    assert (counts["errorstat_A_B"], len(counts)) == (2, 129)
    assert sum(counts.values()) == client.info()["total_error_replies"] == 202


@pytest.mark.slow
def test_every_byte_is_counted_once(server, client):
    def traffic(sent: bytes, received: int) -> tuple[int, int]:
        client.config_resetstat()
        with socket.create_connection(parse_address(server)) as raw, raw.makefile("rb") as replies:
            raw.sendall(sent)
            assert len(replies.read(received)) == received
        stats = client.info("stats")
        return stats["total_net_input_bytes"], stats["total_net_output_bytes"]

    sent = b'PING\r\nAUTH "%b"\r\nPING\r\n' % PASSWORD.encode()
    received = len(b"-NOAUTH Authentication required.\r\n+OK\r\n+PONG\r\n")
    before = traffic(b"", 0)
    assert traffic(sent, received) == (before[0] + len(sent), before[1] + received)


@pytest.mark.slow
def test_the_run_id_and_the_last_save_are_those_of_the_start(client):
    before = time.time()
    info = client.info()
    assert len(str(info["run_id"])) == 40
    assert before - 3 <= client.lastsave().timestamp() + info["uptime_in_seconds"] <= time.time() + 3


@pytest.mark.slow
def test_the_acl_log_groups_denials_and_hides_what_may_be_a_password(server, client):
    client.execute_command("ACL SETUSER ada on >wonder ~own:* &own +get +publish +client|setinfo")
    with connect(server, username="ada", password="wonder") as ada:
        for command in ("GET other", "CONFIG GET x", "PUBLISH news x", "GET other", "AUTH ada wrong"):
            with pytest.raises(redis.RedisError):
                ada.execute_command(*command.split())
    with (
        connect(server, username="a secret", protocol=2) as stranger,
        contextlib.suppress(redis.AuthenticationError),
    ):
        stranger.ping()
    log = client.acl_log()
    assert [(one["reason"], one["object"], one["username"], int(one["count"])) for one in log] == [
        ("auth", "AUTH", "(unknown)", 1),
        ("auth", "AUTH", "ada", 1),
        ("key", "other", "ada", 2),
        ("channel", "news", "ada", 1),
        ("command", "config|get", "ada", 1),
    ]
    assert all(one["client-info"]["addr"].startswith("127.0.0.1:") for one in log)
    assert client.info("stats")["acl_access_denied_key"] == 2
    assert client.acl_log(1)[0]["entry-id"] == log[0]["entry-id"]
    client.config_set("acllog-max-len", 2)
    assert len(client.acl_log()) == 2
    assert client.acl_log_reset()
    assert client.acl_log() == []
