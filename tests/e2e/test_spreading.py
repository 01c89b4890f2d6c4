"""One database over several shards of real processes (rules D8 to D10)."""

import asyncio
import json
import re
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from types import SimpleNamespace

import pytest
import redis
from redis.cluster import RedisCluster

import balsadb.redis
import balsadb.redis.asyncio
from balsadb import BlockingClerk, Clerk, ClerkOptions
from balsadb.errors import CommandError, OutcomeUnknown
from balsadb.protocol.hash_slots import key_slot
from balsadb.redis.sockets import Driver
from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.test_shards import count, plain, shard
from kit.waiting import wait_until
from local_proxy import local_proxy
from spreads import await_sweeps, spread_over

KEYS = [b"key:%d" % number for number in range(200)]
LOW, MIDDLE, HIGH = b"b", b"c", b"a"
"""Keys in the first, the second and the last quarter of the slots."""


def command_line(cluster, *words):
    command = [sys.executable, "-m", "balsadb", *map(str, words), "--servers", ",".join(cluster.servers)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_keys_are_where_the_tests_expect_them():
    assert [key_slot(key) // 4096 for key in (LOW, MIDDLE, HIGH)] == [0, 1, 3]


@pytest.mark.promise
def test_programs_follow_their_keys_through_a_spread():
    with (
        LocalCluster(nodes=1) as cluster,
        local_proxy(cluster.servers) as proxy,
        BlockingClerk(cluster.servers, db=1, timeout=60) as clerk,
        balsadb.redis.Redis.from_url(f"balsadb://{cluster.servers[0]}/1") as ours,
        plain(f"127.0.0.1:{proxy.port}", 1) as proxied,
        proxied.pipeline() as watching,
        ThreadPoolExecutor() as pool,
    ):
        clerk.mput(dict.fromkeys(KEYS, "v"))
        clerk.execute("CONFIG", "SET", "maxmemory-db1", 2**26)
        stop = threading.Event()
        counting = {b"{a}1": ours, b"{b}1": ours, b"{a}2": proxied, b"{b}2": proxied}
        counters = {key: pool.submit(count, client, key, stop) for key, client in counting.items()}
        try:
            popping = pool.submit(clerk.execute, "BLPOP", "{a}queue", 0)
            watching.watch(HIGH)
            cursor, scanned = proxied.scan(0, count=50)
            _, new = spread_over(cluster, 1, 2)
            ours.rpush("{a}queue", "job")
            assert popping.result(60) == [b"{a}queue", b"job"]
        finally:
            stop.set()
        assert [one.result() for one in counters.values()] == [int(one) for one in clerk.mget(*counters)]
        while cursor:
            cursor, found = proxied.scan(cursor, count=50)
            scanned += found
        assert set(scanned) >= set(KEYS)
        watching.multi()
        assert watching.set(HIGH, "new").execute() == [True]
        limits = [plain(one.servers[0], 1).config_get("maxmemory-db1") for one in (cluster, new)]
        assert limits == [{"maxmemory-db1": str(2**25)}] * 2
        cluster.kill()
        assert clerk.get(HIGH) == ours.get(HIGH) == proxied.get(HIGH) == b"new"
        with urllib.request.urlopen(f"{proxy.http}/readyz", timeout=30) as page:
            assert page.status == 200


@pytest.fixture(scope="module")
def spread():
    """Database 0 is on four shards, and divides commands."""
    with LocalCluster(nodes=1) as cluster, local_proxy(cluster.servers) as proxy:
        yield SimpleNamespace(home=cluster, shards=spread_over(cluster, 0, 4), proxy=proxy)


@pytest.fixture(params=["proxy", "proxy in RESP3", "balsadb.redis"])
def client(request, spread):
    if request.param == "balsadb.redis":
        made = balsadb.redis.Redis.from_url(f"balsadb://{spread.shards[-1].servers[0]}")
    else:
        made = redis.Redis(port=spread.proxy.port, protocol=2 + ("3" in request.param), socket_timeout=30)
    with made:
        made.flushdb()
        yield made


@pytest.mark.extra
def test_commands_are_divided_and_combined(client):
    assert client.randomkey() is None
    assert client.mset({key: key for key in KEYS})
    assert client.mget([*KEYS, "none", KEYS[0]]) == [*KEYS, None, KEYS[0]]
    assert (client.exists(*KEYS, KEYS[0]), client.touch(*KEYS), client.dbsize()) == (201, 200, 200)
    assert sorted(client.keys()) == sorted(client.scan_iter(count=7)) == sorted(KEYS)
    assert client.randomkey() in KEYS
    assert (client.delete(*KEYS[:50], "none"), client.unlink(*KEYS[:100])) == (50, 50)
    together = (
        client.pipeline().mset({LOW: 1, HIGH: "x"}).incr(LOW).incr(HIGH).mget(HIGH, LOW).expire(HIGH, 99)
    )
    done, number, error, values, expires = together.execute(raise_on_error=False)
    assert (done, number, values, expires) == (True, 2, [b"x", b"2"], True)
    assert "not an integer" in str(error)
    script = client.register_script("return redis.call('INCR', KEYS[1])")
    assert [script([key]) for key in ("{a}n", "{b}n", "{c}n")] == [1, 1, 1]
    assert client.script_exists(script.sha, "0" * 40) == [True, False]
    assert client.flushdb()
    assert client.dbsize() == 0


@pytest.mark.extra
def test_what_cannot_be_divided_has_no_effect(client):
    same_shard = b"{b}", next(key for key in KEYS if 0 < key_slot(key) < 4096)
    for words in (
        ("MSETNX", same_shard[0], 1, same_shard[1], 1),
        ("RENAME", LOW, HIGH),
        ("EVAL", "redis.call('SET', KEYS[1], 1) return redis.pcall('GET', ARGV[1])", 1, *same_shard),
        ("EVAL", "return redis.call('SET', ARGV[1], 1)", 0, LOW),
        ("WATCH", LOW, HIGH),
    ):
        with pytest.raises(redis.ResponseError, match="slot"):
            client.execute_command(*words)
    with pytest.raises(redis.ResponseError, match="slot"):
        client.pipeline().set(HIGH, 1).publish("news", 1).execute()
    with client.pipeline() as watching:
        watching.watch(HIGH)
        watching.multi()
        with pytest.raises(redis.ResponseError, match="slot"):
            watching.set(LOW, 1).execute()
    with pytest.raises(redis.ResponseError, match="Redis Cluster"):
        client.client_tracking_on()
    assert client.dbsize() == 0


@pytest.mark.extra
def test_a_transaction_with_a_malformed_command_is_not_divided(client):
    with pytest.raises(redis.ResponseError, match="wrong number"):
        client.pipeline().set(LOW, 1).execute_command("SET", HIGH).execute()
    assert client.dbsize() == 0


@pytest.mark.extra
def test_a_pipelined_call_finds_the_function_loaded_before_it(client):
    code = "#!lua name=own\nredis.register_function('own', function() return %d end)"
    for version in range(5):
        together = client.pipeline(transaction=False).function_load(code % version, replace=True)
        assert together.fcall("own", 1, HIGH).execute()[1] == version


@pytest.mark.extra
def test_keys_are_copied_within_their_slot(client):
    client.set(HIGH, 1)
    assert client.copy(HIGH, "{a}copy")
    assert client.get("{a}copy") == b"1"


@pytest.mark.extra
def test_a_client_side_cache_cannot_select_a_spread_database(spread):
    with redis.Redis(port=spread.proxy.port, db=1, protocol=3, single_connection_client=True) as caching:
        caching.client_tracking_on()
        with pytest.raises(redis.ResponseError, match="Redis Cluster"):
            caching.select(0)


@pytest.mark.extra
def test_replies_that_wait_for_a_frozen_shard_are_limited(spread):
    with plain(spread.home.servers[0], 0) as direct:
        direct.set(LOW, b"x" * 2**20)
    with socket.create_connection(("127.0.0.1", spread.proxy.port), 25) as greedy, frozen(spread.shards[3]):
        greedy.sendall(b"GET a\r\n" + b"GET b\r\n" * 600)
        with suppress(ConnectionResetError):
            assert greedy.recv(1) == b""


@contextmanager
def frozen(cluster):
    cluster.pause(1)
    try:
        yield
    finally:
        cluster.resume(1)


@pytest.mark.extra
def test_redis_py_does_not_connect_to_a_frozen_shard_to_renew_a_session(spread, monkeypatch):
    monkeypatch.setattr("balsadb.redis.sockets.ClerkOptions", partial(ClerkOptions, session_ttl=3))
    with balsadb.redis.Redis.from_url(f"balsadb://{spread.home.servers[0]}") as client:
        client.mset({LOW: 0, HIGH: 0})
        with frozen(spread.shards[3]), monkeypatch.context() as patch:
            patch.setattr(Driver, "_connect_to", lambda *_: pytest.fail("that would block the caller"))
            for number in range(1, 40):
                assert client.incr(LOW) == number
                time.sleep(0.1)
        assert client.incr(HIGH) == 1


@pytest.mark.extra
def test_a_watch_that_was_ended_does_not_abort_a_later_transaction(client):
    with client.pipeline() as watching:
        watching.watch(HIGH)
        client.set(HIGH, 1)
        watching.unwatch()
        watching.multi()
        assert watching.incr(HIGH).execute() == [2]


@pytest.mark.extra
def test_channels_reach_all_kinds_of_clients(client, spread):
    with client.pubsub() as ordinary, client.pubsub() as sharded, cluster_client(spread) as other:
        ordinary.subscribe("news")
        sharded.ssubscribe(HIGH)
        assert [one.get_message(timeout=30)["data"] for one in (ordinary, sharded)] == [1, 1]
        assert (client.publish("news", "1"), other.spublish(HIGH, "2"), client.spublish(HIGH, "3")) == (
            1,
            1,
            1,
        )
        heard = [one.get_message(timeout=30)["data"] for one in (ordinary, sharded, sharded)]
        assert heard == [b"1", b"2", b"3"]
        sharded.ssubscribe(LOW)
        with pytest.raises(redis.ResponseError, match="same slot"):
            sharded.get_message(timeout=30)


def cluster_client(spread):
    return RedisCluster(*parse_address(spread.shards[1].servers[0]))


@pytest.mark.extra
def test_a_client_for_redis_cluster_routes_by_itself(spread):
    with cluster_client(spread) as client, plain(spread.home.servers[0], 0) as first:
        client.flushdb()
        client.mset_nonatomic({key: key for key in KEYS})
        assert client.mget_nonatomic(KEYS) == KEYS
        assert sorted(client.scan_iter()) == sorted(KEYS)
        assert client.dbsize(target_nodes=client.PRIMARIES) == len(KEYS)
        assert sorted(client.cluster_slots()) == [(first, first + 4095) for first in range(0, 16384, 4096)]
        ids = {client.cluster_myid(node) for node in client.get_primaries()}
        assert {node["node_id"] for node in client.cluster_nodes().values()} == set(map(text, ids))
        assert len(client.cluster_shards()) == len(ids) == 4
        with pytest.raises(redis.ResponseError, match=f"{key_slot(HIGH)} {spread.shards[3].servers[0]}"):
            first.get(HIGH)


def text(word):
    return word.decode() if isinstance(word, bytes) else word


@pytest.mark.extra
def test_clerks_and_asyncio_route_by_key(spread):
    async def use():
        async with (
            Clerk(spread.home.servers) as clerk,
            balsadb.redis.asyncio.Redis.from_url(f"balsadb://{spread.home.servers[0]}") as client,
        ):
            await clerk.mput(dict.fromkeys(KEYS, "v"))
            assert await client.mget(KEYS) == await clerk.mget(*KEYS) == [b"v"] * len(KEYS)
            assert await client.delete(*KEYS) == len(KEYS)
            async with clerk.lock("{job}"):
                assert await clerk.exists(*KEYS) == 0

    asyncio.run(use())
    with BlockingClerk(spread.home.servers, options=ClerkOptions(heartbeat_timeout=None)) as quiet:
        assert quiet.transaction().put(LOW, 1).put(HIGH, 2).mget(HIGH, LOW).run() == [
            None,
            None,
            [b"2", b"1"],
        ]
    assert command_line(spread.home, "get", "a").strip() == "2"


@pytest.mark.extra
def test_a_divided_write_that_fails_in_part_has_an_unknown_outcome(spread):
    with BlockingClerk(spread.home.servers) as admin:
        admin.execute("FLUSHDB")
        admin.execute("ACL", "SETUSER", "few", "on", ">secret", "~a", "+mset", "+dbsize")
    with BlockingClerk(spread.home.servers, username="few", password="secret") as clerk:
        with pytest.raises(OutcomeUnknown, match=r"1 of the 2 parts .*NOPERM"):
            clerk.mput({LOW: 1, HIGH: 1})
        for words in ("MSET", LOW, 1, MIDDLE, 1), ("FLUSHDB",), ("KEYS", "*"):
            with pytest.raises(CommandError, match="NOPERM"):
                clerk.execute(*words)
        assert clerk.execute("DBSIZE") == 1


def fill(clerk):
    clerk.execute("FLUSHDB")
    clerk.mput({key: key for key in KEYS})
    for key in LOW, MIDDLE, HIGH:
        clerk.execute("RPUSH", key, *[key * 20 + b"%d" % number for number in range(3_000)])
        clerk.execute("PEXPIREAT", key, 2**41)


def content(cluster):
    with BlockingClerk(cluster.servers) as clerk:
        strings = {key: clerk.get(key) for key in clerk.execute("KEYS", "key:*")}
        lists = [(clerk.lrange(key, 0, -1), clerk.execute("EXPIRETIME", key)) for key in (LOW, MIDDLE, HIGH)]
        return clerk.execute("DBSIZE"), strings, lists


@pytest.mark.extra
def test_backup_export_and_import_give_equal_data(spread, tmp_path):
    with BlockingClerk(spread.home.servers) as clerk, ExitStack() as stack:
        fill(clerk)
        before = content(spread.home)
        command_line(spread.shards[2], "backup", tmp_path / "backup")
        command_line(spread.shards[1], "export", tmp_path / "dump.rdb")
        clerk.execute("FLUSHDB")
        command_line(spread.home, "import", tmp_path / "dump.rdb")
        assert content(spread.home) == before
        assert before[0] == len(KEYS) + 3
        fewer = stack.enter_context(LocalCluster(nodes=1))
        command_line(fewer, "import", tmp_path / "dump.rdb")
        assert content(fewer) == before
        restored = LocalCluster(nodes=1, directory=tmp_path / "restored")
        (node,) = restored.nodes.values()
        flags = ["--data-dir", node.data_dir, "--id", "1", "--cluster", f"1={node.peer_address}"]
        subprocess.run([sys.executable, "-m", "balsadb", "restore", tmp_path / "backup", *flags], check=True)
        assert content(stack.enter_context(restored)) == before


@pytest.mark.extra
def test_a_node_that_is_referred_while_it_starts_joins_the_other_shard():
    with LocalCluster(nodes=1) as cluster, plain(cluster.servers[0], 0) as home:
        _, second = spread_over(cluster, 1, 2)
        new = cluster.start_shard("third", 3)

        def shard_map(client):
            return json.loads(client.execute_command("RAFT", "SHARDS"))["map"]

        while not shard_map(home)["newcomers"]:
            pass
        with plain(second.servers[0], 0) as parent:
            home.execute_command("RAFT", "SHARD", "REFER", "third", shard_map(parent)["own"])
            wait_until(lambda: len(shard_map(parent)["newcomers"]) == 3)
        new.wait_ready()


@pytest.mark.extra
def test_spread_names_what_it_would_break_and_finds_the_largest_shard():
    with LocalCluster(nodes=1) as cluster, BlockingClerk(cluster.servers, db=1) as clerk:
        clerk.execute("RPOPLPUSH", "queue", "taken")
        clerk.execute("EVAL", "redis.call('SET', ARGV[1], 1)", 0, "undeclared")
        clerk.mput(dict.fromkeys(KEYS, "v"))
        for name in "second", "third", "fourth":
            cluster.start_shard(name, 1)
        cluster.shards["second"].wait_ready()
        refused = shard(cluster, "spread", "second", "--database=1")
        assert refused.returncode == 1
        for words in "RPOPLPUSH used several slots", "a script used", "MSET .*--divide would", "--force":
            assert re.search(words, refused.stderr)
        assert (
            "MSET" not in shard(cluster, "spread", "second", "--database=1", "--divide", "--dry-run").stdout
        )
        for name in cluster.shards:
            command_line(cluster, "shard", "spread", name, "--database=1", "--force", "--nodes=1")
        listed = command_line(cluster, "shard", "list")
        assert sorted(re.findall(r"1\[(\d+)-", listed), key=int) == ["0", "4096", "8192", "12288"]
        assert "get CROSSSLOT" in listed
        with pytest.raises(CommandError, match="CROSSSLOT"):
            clerk.mget(*KEYS)
        with (
            plain(cluster.servers[0], 1) as direct,
            pytest.raises(redis.ResponseError, match="balsadb proxy"),
        ):
            direct.get(HIGH)
        assert shard(cluster, "split", "fifth", "--database=1").returncode == 2
        command_line(cluster, "shard", "spread", "fourth", "--database=1", "--divide")
        await_sweeps(cluster, 4)
        wait_until(lambda: "--divide" in command_line(cluster, "shard", "list"))
        with BlockingClerk(cluster.shards["fourth"].servers, db=1) as later:
            assert later.mget(*KEYS) == [b"v"] * len(KEYS)
