"""`balsadb.django.Cache` without a local cache. Django's own tests of it are in `tests/suites`."""

from __future__ import annotations

import asyncio
import gc
import inspect
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from types import SimpleNamespace

import pytest
import redis

from balsadb.errors import UsageError
from balsadb.redis import BlockingConnectionPool, Connection, Redis
from balsadb.testing import LocalCluster
from kit.waiting import wait_until


@pytest.mark.parametrize(
    ("location", "servers"),
    [
        ("balsadb://:a,b;c@db1,db2:7002/3?client_name=x", [("db1", 7001), ("db2", 7002)]),
        (["balsadb://:a,b;c@db1,db2:7002/3?client_name=x"], [("db1", 7001), ("db2", 7002)]),
        (["balsadb://:a,b;c@db1", "db2:7002/3?client_name=x"], [("db1", 7001), ("db2", 7002)]),
        (
            "redis://:a,b;c@db1/3?client_name=x;balsadb://:a,b;c@[::1]/3?client_name=x",
            [("db1", 6379), ("::1", 7001)],
        ),
    ],
)
def test_a_location_names_all_nodes_and_one_database(make_cache, location, servers):
    settings = make_cache(location)._cache.get_client().connection_pool.connection_kwargs
    assert list(settings["host"].servers) == servers
    assert (settings["db"], settings["password"], settings["client_name"]) == (3, "a,b;c", "x")


@pytest.mark.parametrize(
    ("location", "options", "text"),
    [
        ("", {}, "LOCATION: a URL begins with"),
        ("db1,db2", {}, "LOCATION: a URL begins with"),
        (["balsadb://db1", "balsadb://db2/1"], {}, "only their addresses may differ"),
        ("balsadb://db1/1", {"pool_class": "redis.sentinel.SentinelConnectionPool"}, "has no failover"),
    ],
)
def test_wrong_settings_are_refused(make_cache, location, options, text):
    with pytest.raises(UsageError, match=text):
        make_cache(location, **options).clear()


@pytest.mark.parametrize(
    ("query", "options", "asks"),
    [("", {}, False), ("?read_leases=yes", {}, True), ("", {"read_leases": True}, True)],
)
def test_it_asks_for_read_leases_only_when_told_to(make_cache, query, options, asks):
    pool = make_cache(f"balsadb://db1/1{query}", **options)._cache.get_client().connection_pool
    assert pool.make_connection()._conversation.driver.core.options.read_leases is asks


def test_a_location_of_one_host_needs_no_database(make_cache):
    assert make_cache("balsadb://db1")._cache.get_client().connection_pool.connection_kwargs["db"] == 0


def test_a_pool_of_redis_py_gets_failover(make_cache):
    cache = make_cache("balsadb://db1/1", pool_class="redis.BlockingConnectionPool", max_connections=3)
    pool = cache._cache.get_client().connection_pool
    assert (type(pool), pool.max_connections) == (BlockingConnectionPool, 3)


def test_equal_settings_share_a_client_until_a_test_overrides_them(make_cache):
    from django.core.signals import setting_changed

    def client(database=1, **options):
        backends.append(backend := make_cache(f"balsadb://db1/{database}", **options))
        return backend._cache.get_client()

    backends = []

    with ThreadPoolExecutor(8) as threads:
        first, *others = threads.map(lambda _: client(), range(8))
    assert all(other is first for other in others)
    assert first is not client(2)
    assert first is not client(socket_timeout=3)
    setting_changed.send(None, setting="CACHES", value={}, enter=True)
    assert first is not client()


@pytest.mark.slow
@pytest.mark.parametrize("is_in_settings", [False, True])
def test_a_dropped_backend_closes_its_connections_unless_django_makes_it_again(
    make_cache, monkeypatch, is_in_settings
):
    with LocalCluster(nodes=1) as cluster, Redis(cluster.servers[0]) as observer:
        location = f"balsadb://{cluster.servers[0]}/1"
        caches = {"default": {"LOCATION": location}} if is_in_settings else {}
        monkeypatch.setattr(
            "balsadb.django.backend.settings", SimpleNamespace(configured=True, CACHES=caches)
        )
        make_cache(location).set("key", 1)
        gc.collect()
        wait_until(
            lambda: sum(client["db"] == "1" for client in observer.client_list()) == is_in_settings, 30
        )


@pytest.mark.slow
def test_a_dropped_backend_leaves_no_open_socket_to_the_garbage_collector(make_cache, url):
    cache = make_cache(url)
    cache.set("key", 1)
    (connection,) = cache._cache.get_client().connection_pool._available_connections
    assert connection._is_open
    del cache
    gc.collect()
    assert not connection._is_open


@pytest.mark.slow
@pytest.mark.parametrize("pool", ["redis.ConnectionPool", "redis.BlockingConnectionPool"])
def test_an_override_closes_the_connections_of_backends_that_django_never_frees(make_cache, pool):
    from django.core.signals import setting_changed

    from balsadb.django import requests

    with LocalCluster(nodes=1) as cluster, Redis(cluster.servers[0]) as observer:
        cache = make_cache(f"balsadb://{cluster.servers[0]}/1", local_cache="1mb", pool_class=pool)
        cache.set("key", 1)
        requests._begin()
        cache.get("key")
        requests._finish()

        def count():
            return sum(client["db"] == "1" for client in observer.client_list())

        assert count() == 2
        setting_changed.send(None, setting="CACHES", value={}, enter=True)
        wait_until(lambda: not count(), 30, "the connections are closed")


ARGUMENTS = {"value": 5, "default": 6, "keys": ["n", "m", "none"], "data": {"n": 1, "new": 2}, "timeout": 77}


@pytest.mark.slow
@pytest.mark.parametrize("key", ["n", "none"])
def test_every_async_method_sends_and_returns_what_its_twin_does(make_cache, url, key, monkeypatch):
    from django.core.cache.backends.base import BaseCache

    cache = make_cache(url)
    sent = []
    split = Connection._split

    def record(self, words):
        if not self._is_busy:  # as in the login at a follower
            sent.append(words)
        return split(self, words)

    monkeypatch.setattr(Connection, "_split", record)

    def outcome(call):
        cache.clear()
        cache.set_many({"n": 1, "m": 2}, 1000)
        sent.clear()
        try:
            result = call()
        except ValueError as error:
            result = str(error)
        return result, list(sent)

    names = [name for name, _ in inspect.getmembers(BaseCache, inspect.iscoroutinefunction)]
    assert "aincr" in names
    for name in names:
        twin = getattr(cache, name.removeprefix("a"))
        wanted = inspect.signature(twin).parameters
        given = {one: value for one, value in {"key": key, **ARGUMENTS}.items() if one in wanted}
        expected = outcome(partial(twin, **given))
        assert expected[1] or name == "aclose"
        assert outcome(partial(asyncio.run, getattr(cache, name)(**given))) == expected, name


@pytest.mark.slow
def test_it_stores_what_the_backend_of_django_stores(make_cache, url):
    from django.core.cache.backends.redis import RedisCache

    ours = make_cache(url)
    theirs = RedisCache([url], {"OPTIONS": {"pool_class": "balsadb.redis.ConnectionPool"}})
    ours.set_many({"number": 7, "list": [1, "two"]})
    assert theirs.incr("number") == 8
    theirs.set("text", "three")
    keys = ["number", "list", "text"]
    assert ours.get_many(keys) == theirs.get_many(keys) == {"number": 8, "list": [1, "two"], "text": "three"}
    theirs._cache.get_client().connection_pool.disconnect()
    with Redis.from_url(url.removesuffix("/1")) as broker:
        broker.rpush("celery", "a task")
        ours.clear()
        assert broker.keys() == [b"celery"]
    assert ours.get("text") is None


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_fork_has_connections_of_its_own(make_cache, url):
    cache = make_cache(url)
    cache.set("count", 0)
    lock = cache._cache.get_client().connection_pool._lock
    child = os.fork()
    if child == 0:
        status = 1
        try:
            taken = threading.Thread(target=lock.acquire)
            taken.start()  # as if a thread of the parent had been in the pool
            taken.join()
            status = int(not all(cache.incr("count") for _ in range(50)))
        finally:
            os._exit(status)
    for _ in range(50):
        cache.incr("count")
    assert os.waitpid(child, 0)[1] == 0
    assert cache.get("count") == 100


@pytest.mark.slow
@pytest.mark.alone
def test_the_circuit_breaker_opens_for_all_instances(make_cache):
    with LocalCluster(nodes=1) as cluster:
        url = f"balsadb://{cluster.servers[0]}/1?socket_timeout=2"
        make_cache(url, circuit_breaker=True).set("key", 1)
        cluster.pause(1)
        with pytest.raises(redis.RedisError):
            make_cache(url, circuit_breaker=True).get("key")
        began = time.monotonic()
        with pytest.raises(redis.ConnectionError):
            make_cache(url, circuit_breaker=True).get("key")
        assert time.monotonic() - began < 2
        cluster.resume(1)
