"""Real processes with a bug in a command: what clients see, and that nothing acknowledged is lost.

`pytest -s` prints the longest pause that a writing client has seen in each case.
"""

from __future__ import annotations

import re
import signal
import threading
import time
from functools import partial
from pathlib import Path

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from balsadb import BlockingClerk
from balsadb.errors import ClientError, CommandError
from balsadb.storage.state.rocksdb import StateStore
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.buggy import buggy_command
from kit.waiting import wait_until

pytestmark = pytest.mark.extra

SECRET = b"a value that no log may show"


@pytest.fixture(scope="module")
def command(tmp_path_factory):
    return buggy_command(tmp_path_factory.mktemp("buggy"))


def at(cluster, node: int) -> redis.Redis:
    host, port = parse_address(cluster.nodes[node].client_address)
    return redis.Redis(host, port, socket_timeout=30, retry=Retry(NoBackoff(), 0))


until = partial(wait_until, despite=redis.RedisError)


def log_of(cluster, node: int) -> str:
    return cluster.nodes[node].log_path.read_text()


def logged(cluster, node: int, event: str) -> str:
    return until(lambda: re.findall(rf"event={event}\b.*", log_of(cluster, node)))[-1]


class Counter(threading.Thread):
    """A Clerk that counts all the time. Each acknowledged increment must be there once."""

    def __init__(self, cluster) -> None:
        super().__init__(daemon=True)
        self.servers = cluster.servers
        self.seen: list[int] = []
        self.errors: list[ClientError] = []
        self.pause = 0.0
        self.going = True

    def run(self) -> None:
        with BlockingClerk(self.servers, timeout=60) as clerk:
            while self.going:
                began = time.monotonic()
                try:
                    self.seen.append(clerk.increment("count"))
                except ClientError as error:
                    self.errors.append(error)
                self.pause = max(self.pause, time.monotonic() - began)
                time.sleep(0.002)

    def go_on(self) -> None:
        count = len(self.seen)
        until(lambda: len(self.seen) > count + 20)


@pytest.fixture
def cluster(command, request):
    """Three nodes under a client that must notice nothing, and that agree in the end."""
    with LocalCluster(command=command, settings={"request-timeout-ms": 20_000}) as cluster:
        until(lambda: at(cluster, 1).hset("all nodes", "are", "admitted"))
        counter = Counter(cluster)
        counter.start()
        counter.go_on()
        counter.pause = 0.0
        yield cluster
        counter.go_on()
        counter.going = False
        counter.join()
        print(f"\n{request.node.name}: longest pause {counter.pause * 1000:.0f} ms")
        assert counter.errors == []
        assert counter.seen == list(range(1, len(counter.seen) + 1))
        assert_equal(cluster, b"count", b"%d" % len(counter.seen))
        for node in cluster.nodes:
            assert SECRET.decode() not in log_of(cluster, node)


def assert_equal(cluster, key: bytes | str, value: bytes | None) -> None:
    for node in cluster.running:
        assert until(lambda node=node: [at(cluster, node.id).get(key)]) == [value]
        assert at(cluster, node.id).get("half") is None
    index = at(cluster, cluster.running[0].id).execute_command("RAFT", "DIGEST")[0]
    assert len({at(cluster, n.id).execute_command("RAFT", "DIGEST", index)[1] for n in cluster.running}) == 1


def roles(cluster) -> tuple[int, int, int]:
    leader = cluster.wait_leader()
    return leader, *[node for node in cluster.nodes if node != leader]


def test_an_exception_on_all_nodes_is_an_error_reply(cluster):
    client = at(cluster, 2)
    pipeline = client.pipeline(transaction=False).set("before", 1).append("raises:123", SECRET).incr("before")
    before, error, behind = pipeline.execute(raise_on_error=False)
    assert (before, behind) == (True, 2)
    index = re.search(r"the command failed and was undone \(log entry (\d+)\)", str(error))[1]
    for node in cluster.nodes:
        line = logged(cluster, node, "command-failed")
        assert re.search(rf"index={index} position=\d+ command=APPEND error=KeyError .*values.py.*_bug", line)
    with pytest.raises(redis.ResponseError, match="was undone"):
        client.pipeline().incr("before").append("raises:123", SECRET).execute()
    assert 'command="APPEND in EXEC"' in logged(cluster, 2, "command-failed")
    with pytest.raises(redis.ResponseError, match="was undone"):
        client.eval("redis.call('incr', 'before') return redis.pcall('APPEND', 'raises:123', 'x')", 0)
    with BlockingClerk(cluster.servers, timeout=60) as clerk, pytest.raises(CommandError, match="was undone"):
        clerk.append("raises:123", SECRET)
    with pytest.raises(redis.ResponseError, match="internal error"):
        client.strlen("raises:123")
    assert_equal(cluster, "before", b"2")


def test_an_exception_on_all_nodes_that_live_is_one_too(cluster):
    leader, dead, _ = roles(cluster)
    cluster.kill(dead)
    until(lambda: at(cluster, leader).incr("a moment") > 50)
    with pytest.raises(redis.ResponseError, match="was undone"):
        at(cluster, leader).append("raises:123", SECRET)
    Path(f"{cluster.nodes[dead].config_path}.fixed").touch()
    cluster.start(dead)
    assert_equal(cluster, "raises:123", None)


@pytest.mark.parametrize(
    "failing", [pytest.param([1], id="one", marks=pytest.mark.long), pytest.param([0, 1], id="two")]
)
def test_an_exception_on_some_nodes_makes_them_take_a_snapshot(cluster, failing):
    nodes = roles(cluster)
    key = "raises:" + "".join(str(nodes[place]) for place in failing)
    assert at(cluster, nodes[2]).append(key, SECRET) == len(SECRET)
    for place in failing:
        logged(cluster, nodes[place], "repaired")
    assert_equal(cluster, key, SECRET)


@pytest.mark.parametrize(
    "place", [pytest.param(1, id="follower", marks=pytest.mark.long), pytest.param(0, id="leader")]
)
def test_a_node_with_another_result_is_repaired(cluster, place):
    nodes = roles(cluster)
    bad, key = nodes[place], f"drifts:{nodes[place]}"
    began = time.monotonic()
    assert at(cluster, nodes[2]).append(key, SECRET) == len(SECRET)
    assert re.search(r"index=\d+ peers=\d,\d", logged(cluster, bad, "diverged"))
    noticed = time.monotonic()
    logged(cluster, bad, "repaired")
    print(f"\nnoticed after {noticed - began:.2f} s, repaired after {time.monotonic() - began:.2f} s")
    assert_equal(cluster, key, SECRET)
    (kept,) = (cluster.nodes[bad].data_dir / "group-0/diverged").iterdir()
    store = StateStore(str(kept), read_only=True)
    assert store.get(key.encode())[0] == b"another"
    store.close()


@pytest.mark.parametrize("bug", ["dies", pytest.param("spins", marks=pytest.mark.long)])
def test_an_entry_that_ends_every_node_is_skipped_as_the_manual_says(command, bug):
    with LocalCluster(command=command, settings={"watchdog-ms": 3_000 if bug == "spins" else 0}) as cluster:
        until(lambda: at(cluster, 1).hset("all nodes", "are", "admitted"))
        assert at(cluster, 1).set("kept", "yes")
        with pytest.raises(redis.RedisError):
            at(cluster, cluster.wait_leader()).append(f"{bug}:123", "x")

        def named() -> list[str]:
            cluster.start()  # as a supervisor does
            until(lambda: len(cluster.running) < 2)
            logs = [log_of(cluster, node.id) for node in cluster.nodes.values() if not node.running]
            event = r"event=applying index=(\d+)\n\Z" if bug == "dies" else r"watchdog: .* index=(\d+) "
            return [index for log in logs for index in re.findall(event, log)]

        (index,) = set(until(named))
        cluster.kill()
        cluster.settings["skip-entry"] = int(index)
        cluster.start()
        cluster.wait_ready()
        assert_equal(cluster, "kept", b"yes")
        assert f"event=command-skipped index={index} " in log_of(cluster, 1)
        cluster.stop()
        del cluster.settings["skip-entry"]
        cluster.start()
        assert_equal(cluster, f"{bug}:123", None)


def hang(cluster, bug: str) -> None:
    host, port = parse_address(cluster.nodes[1].client_address)
    with pytest.raises(redis.RedisError):
        redis.Redis(host, port, socket_timeout=0.5, retry=Retry(NoBackoff(), 0)).strlen(f"{bug}:1")


@pytest.mark.parametrize(
    ("bug", "status"),
    [("sleeps", 4), pytest.param("spins", 4, marks=pytest.mark.long), ("keeps-the-gil", signal.SIGVTALRM)],
)
def test_a_node_that_hangs_logs_its_stack_and_ends(command, bug, status):
    with LocalCluster(1, command=command, settings={"watchdog-ms": 2_000}) as cluster:
        hang(cluster, bug)
        assert cluster.nodes[1].process.wait(100) == status
        assert re.search(r"values.py\W+line \d+,? in _bug", log_of(cluster, 1))


@pytest.mark.parametrize("bug", ["sleeps", pytest.param("spins", marks=pytest.mark.long)])
def test_sigterm_ends_a_node_that_hangs(command, bug):
    with LocalCluster(1, command=command, settings={"watchdog-ms": 0}) as cluster:
        hang(cluster, bug)
        cluster.stop(timeout=60)
        assert "in _bug" in logged(cluster, 1, "stopped")


def test_a_node_that_was_frozen_is_not_taken_for_one_that_hangs():
    with LocalCluster(1, settings={"watchdog-ms": 2_000}) as cluster:
        cluster.pause(1)
        time.sleep(3)
        cluster.resume(1)
        until(lambda: at(cluster, 1).incr("alive") > 200)
