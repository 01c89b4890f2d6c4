"""All types come from a real server under writes, and from its file, and go back into it.

BALSADB_TEST_REDIS lists the programs to try, as PATH lists directories; by default it is `redis-server`.
"""

import os
import random
import re
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress

import pytest
import redis as redis_py

from e2e.migration.contents import contents
from e2e.migration.migrating import PATIENCE_SECONDS, port_of
from e2e.migration.sources import EXPIRY, Redis, redis_cluster
from kit.waiting import wait_until

PROGRAMS = [name or None for name in os.environ.get("BALSADB_TEST_REDIS", "").split(os.pathsep)]

pytestmark = [pytest.mark.timeout(600), pytest.mark.parametrize("program", PROGRAMS)]


def fill(client):
    """Write each type in its compact encoding, in its usual one, and too large for one payload."""
    for name, count, size in ("small", 5, 3), ("usual", 600, 70), ("large", 300, 10_000):
        items = [random.Random(number).randbytes(size) for number in range(count)]
        client.set(f"{name} string", b"".join(items))
        client.rpush(f"{name} list", *items)
        client.sadd(f"{name} set", *items)
        client.sadd(f"{name} numbers", *range(-3, count))
        client.zadd(f"{name} zset", {item: number / 7 for number, item in enumerate(items)})
        client.hset(f"{name} hash", mapping=dict(enumerate(items)))
        for number, item in enumerate(items):
            client.xadd(f"{name} stream", {"item": item}, id=f"{number}-1")
        client.xgroup_create(f"{name} stream", "group", 0)
        client.xreadgroup("group", "worker", {f"{name} stream": ">"}, count=4)
        client.xtrim(f"{name} stream", count - 2, approximate=False)
        client.expireat(f"{name} list", EXPIRY)
        with suppress(redis_py.RedisError):  # before Redis 7.4 and Valkey 9
            client.execute_command("HEXPIREAT", f"{name} hash", EXPIRY, "FIELDS", 2, "1", "3")
    client.zadd("extremes", {"low": float("-inf"), "high": float("inf"), "tiny": 5e-324})
    client.set(b"\xff\x00", -(2**63))
    client.pfadd("visitors", *range(1_000))
    client.setbit("bitmap", 100_000, 1)
    client.geoadd("places", (13.4, 52.5, "Berlin"))
    client.xgroup_create("empty stream", "group", 0, mkstream=True)
    with suppress(redis_py.ResponseError):  # before Redis 7.0
        client.function_load("#!lua name=one\nredis.register_function('one', function() return 1 end)")


@contextmanager
def writes(client):
    """Change keys of all types until the block ends, and yield how often so far."""
    stopping, rounds = threading.Event(), []

    def write():
        while not stopping.wait(0.01):
            number = len(rounds)
            client.incr(f"count {number % 50}")
            client.rpush("usual list", number)
            client.lpop("usual list")
            client.hset(f"hash {number % 7}", number, number)
            client.zadd("usual zset", {number: number})
            client.spop("usual set")
            client.delete(f"count {number * 7 % 50}")
            client.xadd("usual stream", {"number": number})
            client.xreadgroup("group", "other", {"usual stream": ">"}, count=1)
            rounds.append(number)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield rounds
    finally:
        stopping.set()
        writer.join()


def balsadb(cluster, *words):
    return [sys.executable, "-m", "balsadb", *map(str, words), "--servers", cluster.servers[0]]


def import_under_writes(cluster, url, client):
    command = balsadb(cluster, "import", url, "--follow")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            with writes(client) as rounds:
                assert any(line.startswith("In step") for line in process.stdout)
                before = len(rounds)
                wait_until(lambda: len(rounds) > before + 20, PATIENCE_SECONDS)
            process.send_signal(signal.SIGINT)
            process.communicate()
        finally:
            process.kill()
    assert process.returncode == 0


def exported(cluster, source, directory):
    """Return what a server of the source's version holds when it has started with an export."""
    facts = source.client.info("server")
    name = "valkey" if "valkey_version" in facts else "redis"
    version = re.match(r"\d+\.\d+", facts[f"{name}_version"])[0]
    again = Redis(directory, program=source.command[0])
    subprocess.run(
        balsadb(cluster, "export", directory / "dump.rdb", "--for", f"{name}-{version}"), check=True
    )
    with again:
        return contents(again.port)


def test_one_server(cluster, new, tmp_path, program):
    with Redis(tmp_path, program=program) as source:
        fill(source.client)
        redis_py.Redis(port=source.port, db=9, protocol=2).set("elsewhere", 1)
        import_under_writes(cluster, source.url, source.client)
        wanted = contents(source.port)
        assert len(wanted) > 50
        assert contents(port_of(new)) == wanted
        assert exported(cluster, source, tmp_path / "back") == wanted
        source.client.save()
    new.flushall()
    new.function_flush()
    subprocess.run(balsadb(cluster, "import", tmp_path / "dump.rdb"), check=True)
    assert contents(port_of(new)) == wanted


@pytest.mark.long
def test_a_cluster_of_three(cluster, new, tmp_path, program):
    with redis_cluster(tmp_path, program) as masters:
        with redis_py.RedisCluster("127.0.0.1", masters[0].port, protocol=2, socket_timeout=60) as client:
            fill(client)
            import_under_writes(cluster, masters[2].url, client)
        assert all(master.client.dbsize() > 10 for master in masters)
        wanted = contents(*[master.port for master in masters])
        assert contents(port_of(new)) == wanted
        assert exported(cluster, masters[0], tmp_path / "back") == wanted
