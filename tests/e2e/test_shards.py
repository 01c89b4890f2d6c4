"""A database moves to a shard of real processes, and programs follow it."""

import re
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

import balsadb.redis
from balsadb import BlockingClerk
from balsadb.client.tools.ask import ask, pairs
from balsadb.errors import AuthenticationError, CommandError, OutcomeUnknown
from balsadb.shards.reports import read_report
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from kit.waiting import wait_until
from local_proxy import local_proxy

LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 7 end)"


def shard(cluster, *words):
    command = [sys.executable, "-m", "balsadb", "shard", *words, "--servers", ",".join(cluster.servers)]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def split(cluster, name, *databases, nodes=1):
    new = cluster.shards.get(name) or cluster.start_shard(name, nodes)
    done = shard(cluster, "split", name, "--nodes", str(nodes), *[f"--database={one}" for one in databases])
    assert done.returncode == 0, done.stdout + done.stderr
    return new


def plain(server, database):
    return redis.Redis.from_url(f"redis://{server}/{database}", socket_timeout=30)


def count(client, key, stop):
    """Increment a key until told to stop. No increment may fail, be lost or run twice."""
    done = 0
    while not stop.is_set():
        done += 1
        assert client.execute_command("INCR", key) == done
        time.sleep(0.005)
    return done


def hear(subscriber, publisher):
    def attempt():
        publisher.publish("news", "hello")
        return subscriber.get_message(ignore_subscribe_messages=True, timeout=0.1)

    return wait_until(attempt)["data"]


@pytest.mark.promise
def test_programs_follow_their_database_and_need_no_other_shard():
    with (
        LocalCluster(nodes=1) as cluster,
        local_proxy(cluster.servers) as proxy,
        BlockingClerk(cluster.servers, db=1, timeout=60) as clerk,
        balsadb.redis.Redis.from_url(f"balsadb://{cluster.servers[0]}/1") as ours,
        plain(f"127.0.0.1:{proxy.port}", 1) as proxied,
        proxied.pubsub() as subscriber,
        proxied.pipeline() as kept,
        proxied.pipeline() as spoiled,
        ThreadPoolExecutor() as pool,
    ):
        cluster.start_shard("cache", 1)
        stop = threading.Event()
        counters = {key: pool.submit(count, one, key, stop) for key, one in (("a", ours), ("b", proxied))}
        try:
            clerk.execute("CONFIG", "SET", "notify-keyspace-events", "d")
            revision = clerk.execute("CHANGES", "k", "$")[0]
            clerk.execute("SET", "k", "v", "EX", 1000)
            popping = pool.submit(clerk.execute, "BLPOP", "queue", 0)
            subscriber.subscribe("news")
            kept.watch("k")
            spoiled.watch("other")
            cluster.shards["cache"].wait_ready()
            split(cluster, "cache", 1)
            cluster.kill()
            ours.rpush("queue", "job")
            assert popping.result(60) == [b"queue", b"job"]
        finally:
            stop.set()
        counts = {key: one.result() for key, one in counters.items()}
        assert {key: int(clerk.get(key)) for key in counters} == counts
        assert 800 < clerk.execute("TTL", "k") <= 1000
        assert [change[1] for change in clerk.execute("CHANGES", "k", revision)[1]] == [b"k"]
        assert hear(subscriber, ours) == b"hello"
        ours.set("other", "changed")
        kept.multi()
        assert kept.set("k", "new").execute() == [True]
        spoiled.multi()
        with pytest.raises(redis.WatchError):
            spoiled.set("k", "lost").execute()
        with plain(f"127.0.0.1:{proxy.port}", 1) as late:  # its SELECT is answered although home is down
            assert late.get("k") == b"new"


@pytest.mark.extra
def test_a_new_node_may_choose_its_id():
    with LocalCluster(nodes=1) as cluster:
        with plain(cluster.servers[0], 1) as client:
            client.set("k", "v")
        new = cluster.shards["cache"] = LocalCluster(
            1,
            settings={"shard": "cache", "join": cluster.servers[0]},
            command=[sys.executable, "-m", "balsadb", "serve", "--id", "7"],
        )
        new.start()
        split(cluster, "cache", 1)
        with plain(new.servers[0], 1) as client:
            assert client.get("k") == b"v"
        assert pairs(ask(parse_address(new.servers[0]), ["RAFT", "STATUS"], 10))["id"] == 7


@pytest.mark.extra
def test_split_names_what_it_would_break_and_can_be_repeated():
    with LocalCluster(nodes=1) as cluster, plain(cluster.servers[0], 1) as client:
        assert "balsadb serve --join" in shard(cluster, "split", "cache", "--database=1", "--dry-run").stderr
        new = cluster.start_shard("cache", 1)
        client.client_setname("worker")
        client.set("k", "v")
        client.copy("k", "k", destination_db=0)
        with plain(cluster.servers[0], 0) as other, other.pubsub() as subscriber:
            subscriber.subscribe("news")
            hear(subscriber, client)
        new.wait_ready()
        foretold = shard(cluster, "split", "cache", "--database=1", "--dry-run")
        refused = shard(cluster, "split", "cache", "--database=1")
        assert (foretold.returncode, refused.returncode, client.get("k")) == (0, 1, b"v")
        for text in (
            "COPY went from database 1 to 0",
            "message went from database 1 to 0",
            "127.0.0.1 worker",
            "--force",
        ):
            assert text in foretold.stdout
            assert text in refused.stderr
        for flags in ["--force"], []:
            assert shard(cluster, "split", "cache", "--database=1", *flags).returncode == 0
        assert shard(cluster, "split", "cache", "--database=2").returncode == 2
        with pytest.raises(redis.ResponseError, match=f"ELSEWHERE .* at {new.servers[0]}; .*balsadb proxy"):
            client.get("k")
        with plain(cluster.servers[0], 3) as other:
            with pytest.raises(redis.ResponseError, match="another shard"):
                other.pipeline().select(1).get("k").select(0).execute()
            assert other.client_info()["db"] == 3
        with plain(new.servers[0], 1) as direct:
            assert direct.get("k") == b"v"
        listed = [line.split()[:2] for line in shard(new, "list").stdout.splitlines()[1:]]
        assert listed == [["home", "0,2-15"], ["cache", "1"]]


@pytest.mark.extra
def test_a_split_flushes_caches_checkpoints_its_deletions_and_refers_no_client_to_its_own_node():
    with LocalCluster(nodes=1) as cluster:
        new = cluster.start_shard("cache", 1)
        new.wait_ready()
        with (
            socket.create_connection(parse_address(cluster.servers[0]), 60) as cache,
            socket.create_connection(parse_address(new.servers[0]), 60) as blocked,
        ):
            cache.sendall(b"HELLO 3\r\nCLIENT TRACKING ON BCAST\r\n")
            blocked.sendall(b"SELECT 1\r\nBLPOP queue 0\r\n")
            refused = shard(cluster, "split", "cache", "--database=1")
            assert "database 0 would get no invalidations for database 1" in refused.stderr
            assert shard(cluster, "split", "cache", "--database=1", "--force").returncode == 0
            assert blocked.makefile("rb").read() == b"+OK\r\n"
            lines = cache.makefile("rb")
            assert b"invalidate\r\n" in lines
            assert next(lines) == b"_\r\n"
        node = parse_address(new.servers[0])
        born = read_report(ask(node, ["RAFT", "SHARDS"], 10)).map.itself.born
        wait_until(lambda: pairs(ask(node, ["RAFT", "STATUS"], 10))["snapshot_index"] > born)


@pytest.mark.extra
def test_users_and_functions_are_the_same_in_a_grandchild():
    with LocalCluster(nodes=1, settings={"request-timeout-ms": 1500}) as cluster:
        middle = split(cluster, "middle", 1, 2)
        last = split(middle, "last", 2)
        with (
            BlockingClerk(cluster.servers, db=2, timeout=60) as clerk,
            BlockingClerk(last.servers) as at_home,
        ):
            clerk.execute("ACL", "SETUSER", "reader", "on", ">secret", "+get", "+select", "~*")
            assert clerk.execute("FUNCTION", "LOAD", LIBRARY) == b"lib"
            assert at_home.execute("FCALL", "f", 0) == 7
            with BlockingClerk(middle.servers, db=2, username="reader", password="secret") as reader:
                assert reader.get("k") is None
                with pytest.raises(CommandError, match="NOPERM"):
                    reader.execute("FUNCTION", "FLUSH")
                middle.kill()
                with pytest.raises(OutcomeUnknown, match="the shard middle has not confirmed"):
                    at_home.execute("ACL", "DELUSER", "reader")
                with pytest.raises((AuthenticationError, CommandError)):
                    reader.get("k")
            middle.start()
            middle.wait_ready()
            wait_until(lambda: ask(parse_address(middle.servers[0]), ["ACL", "USERS"], 10) == [b"default"])


@pytest.mark.extra
def test_a_user_is_confined_in_every_shard():
    with LocalCluster(nodes=1) as cluster:
        child = split(cluster, "child", 1, 2)
        with BlockingClerk(cluster.servers, timeout=60) as admin:
            admin.execute("ACL", "SETUSER", "ada", "on", ">secret", "db=2", "~*", "+@all")
        for servers in cluster.servers, child.servers:
            login = {"username": "ada", "password": "secret", "timeout": 60}
            with BlockingClerk(servers, db=2, **login) as clerk:
                clerk.put("k", "v")
                assert clerk.execute("FUNCTION", "LOAD", "REPLACE", LIBRARY) == b"lib"  # home runs it
                with pytest.raises(CommandError, match="access database"):
                    clerk.execute("MOVE", "k", 1)
            for database in 0, 1:
                with (
                    BlockingClerk(servers, db=database, **login) as clerk,
                    pytest.raises(CommandError, match="access database"),
                ):
                    clerk.put("k", "v")


@pytest.mark.long
def test_a_client_returns_to_a_lone_node_and_can_select_away_from_it_meanwhile():
    with (
        LocalCluster(nodes=1) as cluster,
        local_proxy(cluster.servers) as proxy,
        BlockingClerk(cluster.servers, db=1, timeout=60) as clerk,
        plain(f"127.0.0.1:{proxy.port}", 1) as proxied,
        ThreadPoolExecutor() as pool,
    ):
        new = split(cluster, "cache", 1)
        clerk.put("k", "v")
        assert proxied.get("k") == b"v"
        new.kill()
        waiting = pool.submit(clerk.get, "k")
        assert (proxied.select(0), proxied.get("k")) == (True, None)
        time.sleep(8)  # the Clerk begins to ask home
        new.start()
        assert waiting.result() == b"v"


@pytest.mark.long
def test_a_home_that_is_recovered_without_its_map_gives_the_database_up_again():
    with LocalCluster(nodes=3) as cluster:
        cluster.wait_ready()
        cluster.kill(3)
        cluster.wait_leader()
        new = cluster.start_shard("cache", 1)
        assert shard(cluster, "split", "cache", "--nodes=1", "--database=1", "--force").returncode == 0
        cluster.kill()
        recover = [sys.executable, "-m", "balsadb", "recover", cluster.nodes[3].data_dir]
        advice = subprocess.run(recover, capture_output=True, text=True, check=False).stdout
        subprocess.run([*recover, *re.search(r"--confirm \S+", advice)[0].split()], check=True)
        cluster.start(3)

        def refers():
            with plain(cluster.servers[2], 1) as client:
                try:
                    client.get("k")
                except redis.RedisError as error:
                    return f"at {new.servers[0]};" in str(error)

        wait_until(refers)


@pytest.mark.long
def test_a_node_of_a_shard_restarts_and_is_replaced_with_the_same_flags(tmp_path):
    with LocalCluster(nodes=1) as cluster, BlockingClerk(cluster.servers, db=1, timeout=60) as clerk:
        clerk.put("k", "v")
        new = split(cluster, "cache", 1, nodes=3)
        new.kill()
        new.nodes[1].data_dir.rename(tmp_path / "lost")
        new.start()
        new.wait_ready()

        def is_replaced():
            status = pairs(ask(parse_address(new.servers[0]), ["RAFT", "STATUS"], 10))
            return (
                len(status["voters"]) == 3 and len(status["removed"]) == 1 and not status["outgoing_voters"]
            )

        wait_until(is_replaced)
        new.kill(2)
        assert clerk.get("k") == b"v"


@pytest.mark.long
@pytest.mark.timeout(900)
def test_queues_and_counters_survive_splits_with_faults():
    script = Path(__file__).parents[1] / "programs/split.py"
    done = subprocess.run(
        [sys.executable, script, "--splits", "8"], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
