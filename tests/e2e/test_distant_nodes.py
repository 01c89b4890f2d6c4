"""Nodes that are far apart, with the election timeout that docs/sizing.md advises."""

from __future__ import annotations

import time

import redis

from e2e.link_proxy import cluster_behind_proxies
from kit.relay import Relay
from kit.waiting import wait_until

DELAY_MS = 150


def test_a_distant_follower_serves_reads(monkeypatch):
    slow: list[Relay] = []

    def on_request(relay: Relay, _link, data: bytes) -> bytes:
        if relay in slow:
            time.sleep(DELAY_MS / 1000)
        return data

    monkeypatch.setattr(Relay, "on_request", on_request)
    with cluster_behind_proxies(3, settings={"election-timeout-ms": 20 * DELAY_MS}) as (cluster, links):
        distant = cluster.wait_leader() % 3 + 1
        with redis.Redis.from_url(f"redis://{cluster.servers[distant - 1]}", socket_timeout=30) as client:
            client.set("key", "value")
            slow += [link for (_, target), link in links.items() if target == distant]
            assert wait_until(lambda: client.get("key"), 30, despite=redis.RedisError) == b"value"
