"""redis_exporter reads a node as it reads a Redis, and the figures of a cache mean the same."""

from __future__ import annotations

import re
import subprocess
import urllib.request

import pytest
import redis

from balsadb.testing import LocalCluster
from installed import require
from kit.waiting import wait_until
from real_redis import free_port

pytestmark = pytest.mark.extra

WRITES = "SET text a, APPEND text b, SET text c NX, HSET hash f v, RPUSH list a b, LPOP list, ZADD ranks 1 m"
HITS = "GET text, MGET text text, EXISTS hash, TTL text, HGETALL hash, LRANGE list 0 -1, ZRANK ranks m"
MISSES = "GET none, MGET none none, HGET none f, SCARD none"


@pytest.fixture
def node():
    with LocalCluster(nodes=1) as cluster:
        yield cluster.servers[0]


def scrape(node: str) -> dict[str, float]:
    address = f"127.0.0.1:{free_port()}"
    line = [require("prometheus-redis-exporter"), "-redis.addr", node, "-web.listen-address", address]
    pages = []

    def answers() -> bool:
        try:
            with urllib.request.urlopen(f"http://{address}/metrics", timeout=20) as page:
                pages.append(page.read().decode())
        except OSError:
            return False
        return True

    with subprocess.Popen(line) as exporter:
        try:
            wait_until(answers, 30, "the exporter answers")
        finally:
            exporter.kill()
    return {name: float(value) for name, value in re.findall(r"^redis_(\S+) (\S+)$", pages[0], re.MULTILINE)}


@pytest.mark.parametrize("events", ["", "Km"])
def test_it_gets_hits_misses_and_expired_keys(node, events):
    with redis.Redis.from_url(f"redis://{node}") as client:
        client.config_set("notify-keyspace-events", events)
        for command in f"{WRITES}, {HITS}, {MISSES}".split(", "):
            client.execute_command(*command.split())
        client.pipeline(transaction=False).set("brief", "v", px=50).get("text").incr("number").execute()
        wait_until(lambda: client.info("stats")["expired_keys"], 10, "a key expires")
    figures = scrape(node)
    assert (figures["up"], figures['exporter_last_scrape_error{err=""}']) == (1, 0)
    assert figures["keyspace_hits_total"] == 9
    assert figures["keyspace_misses_total"] == 5
    assert figures["expired_keys_total"] == 1
    assert figures['commands_total{cmd="mget"}'] == 2
    assert figures['commands_duration_seconds_total{cmd="set"}'] > 0
    assert figures["net_input_bytes_total"] > len(WRITES)
    assert figures['db_keys{db="db0"}'] == 5
