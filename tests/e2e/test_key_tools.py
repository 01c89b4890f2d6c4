"""redis-cli finds the biggest and the hottest keys."""

from __future__ import annotations

import re
import subprocess

import pytest
import redis

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster
from installed import require

pytestmark = pytest.mark.extra


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(nodes=1) as cluster, redis.Redis.from_url(f"redis://{cluster.servers[0]}") as client:
        client.mset({f"small {number}": "x" for number in range(30)} | {"long": "x" * 5000})
        client.rpush("many", *range(300))
        client.rpush("heavy", "x" * 50_000)
        yield cluster


def redis_cli(cluster, *words):
    line = [require("redis-cli"), "-u", f"redis://{cluster.servers[0]}", *words]
    done = subprocess.run(line, capture_output=True, text=True, timeout=60, check=False)
    return re.sub("['\"]", "", done.stdout + done.stderr)  # versions quote keys in different ways


def test_bigkeys_finds_the_most_bytes_and_elements(cluster):
    told = redis_cli(cluster, "--bigkeys")
    assert "Sampled 33 keys" in told
    assert re.search(r"Biggest +string found long has 5000 bytes", told)
    assert re.search(r"Biggest +list found many has 300 items", told)


def test_memkeys_finds_the_most_memory(cluster):
    assert re.search(r"Biggest +list found heavy has 5\d{4} bytes", redis_cli(cluster, "--memkeys"))


def test_hotkeys_finds_the_most_uses_while_they_are_counted(cluster):
    assert "An LFU maxmemory policy is not selected" in redis_cli(cluster, "--hotkeys")
    redis_cli(cluster, "CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")
    redis_cli(cluster, "-r", "20", "LLEN", "many")
    with BlockingClerk(cluster.servers) as clerk:
        for _ in range(5):
            clerk.put("small 7", "y")
    found = re.findall(r"hot key found with counter: (\d+)\s+keyname: (.*)", redis_cli(cluster, "--hotkeys"))
    assert found == [("20", "many"), ("5", "small 7")]
    redis_cli(cluster, "CONFIG", "SET", "maxmemory-policy", "noeviction")
    assert "An LFU maxmemory policy is not selected" in redis_cli(cluster, "--hotkeys")
