"""A site can come from django-redis, which is the oracle here, by changing `BACKEND`."""

from __future__ import annotations

import asyncio
import pickle
import random
import socket
import threading
import time
from decimal import Decimal

import pytest
import redis

from balsadb.errors import UsageError
from balsadb.redis import BlockingConnectionPool, Redis, breaker
from balsadb.testing import LocalCluster
from django_cache.test_local import keep, request
from installed import require_package
from spreads import spread_over

pytestmark = pytest.mark.slow

IGNORING = {"IGNORE_EXCEPTIONS": True, "SOCKET_TIMEOUT": 0.2}


VALUES = 7, -(2**70), True, None, 1.5, "12", "text", b"34", Decimal(5), {"a": [1]}


@pytest.fixture
def settings(make_cache):
    from django.conf import UserSettingsHolder, global_settings, settings

    before = settings._wrapped
    settings._wrapped = UserSettingsHolder(global_settings)
    settings.SECRET_KEY = "made-up"
    yield settings
    settings._wrapped = before


@pytest.fixture
def backends(settings):
    """The two classes: ours, and that of django-redis."""
    require_package("django_redis")
    from django_redis.cache import RedisCache
    from django_redis.pool import ConnectionFactory

    from balsadb.django import Cache

    yield Cache, RedisCache
    while ConnectionFactory._pools:
        ConnectionFactory._pools.popitem()[1].disconnect()


@pytest.fixture
def node(cluster, url):
    return f"redis://{cluster.servers[0]}"


@pytest.fixture
def nowhere(monkeypatch):
    """The URL of a port that refuses connections. A circuit breaker's thread would probe it for ever."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"redis://127.0.0.1:{reserved.getsockname()[1]}/1"

        async def is_answered(*_):
            return True

        monkeypatch.setattr(breaker, "_is_answered", is_answered)
        for thread in threading.enumerate():
            if thread.name == "balsadb-probe":
                thread.join()


def pool_of(cache):
    return cache._cache.get_client().connection_pool


# ---------------------------------------------------------------------- data


def test_stored_values_and_locks_carry_over_in_both_directions(backends, node):
    both = [kind(f"{node}/1", {"KEY_PREFIX": "shop", "VERSION": 3}) for kind in backends]
    for writer, reader in (both, both[::-1]):
        for value in VALUES:
            writer.set("key", value)
            assert repr(reader.get("key", "missing")) == repr(value)
        writer.set("count", 1)
        assert (reader.incr("count"), writer.get("count")) == (2, 2)
        with writer.lock("import"):
            assert not reader.lock("import").acquire(blocking=False)
            assert not reader.lock("import", version=4).locked()
        assert not reader.lock("import").locked()


def test_compressed_values_do_not_carry_over(backends, node):
    ours, theirs = backends
    options = {"COMPRESSOR": "django_redis.compressors.zlib.ZlibCompressor"}
    theirs(f"{node}/1", {"OPTIONS": options}).set("key", "text" * 100)
    with pytest.raises(pickle.UnpicklingError):
        ours(f"{node}/1", {}).get("key")


def draw_call(rng):
    key, version = rng.choice(["a", "ab", "b:1", "b:2", "*", "é"]), rng.choice([None, None, 2, 12])
    pattern = rng.choice(["*", "a*", "b:?", "b:[1]", "\\*", "é", "none"])
    return rng.choice(
        [
            *[("set", key, rng.choice(VALUES), rng.choice([None, 0, 10_000, 20_000]), version)] * 6,
            *[("get", key, "missing", version), ("ttl", key, version)] * 2,
            ("delete_pattern", pattern, version),
            ("delete_pattern", pattern, version, rng.choice(["", "s*", "shop"])),
        ]
    )


@pytest.mark.oracle
@pytest.mark.parametrize("options", [{}, {"local_cache": "1mb"}], ids=["plain", "local"])
def test_random_calls_do_what_they_do_in_django_redis(backends, node, options, monkeypatch):
    monkeypatch.setattr("balsadb.django.local.AGE_MAX", 600)
    ours, theirs = backends
    pairs = [
        (
            ours(f"{node}/1", {"KEY_PREFIX": prefix, "OPTIONS": options}),
            theirs(f"{node}/2", {"KEY_PREFIX": prefix}),
        )
        for prefix in ("shop", "s*", "[s]hop")
    ]
    rng = random.Random(1)
    deleted = 0
    with request(), Redis.from_url(f"{node}/1") as one, Redis.from_url(f"{node}/2") as other:
        for _ in range(400):
            name, *given = draw_call(rng)
            results = [getattr(cache, name)(*given) for cache in rng.choice(pairs)]
            if name == "ttl":
                results = [seconds and round(seconds, -4) for seconds in results]
            assert name == "set" or repr(results[0]) == repr(results[1]), (name, given)
            if name == "delete_pattern":
                deleted += results[0]
                assert sorted(one.keys()) == sorted(other.keys())
    assert deleted > 10


def test_expiry_times_are_those_of_django_redis(backends, node):
    for backend, database in zip(backends, (1, 2), strict=True):
        cache = backend(f"{node}/{database}", {})
        began = time.monotonic()
        assert cache.add("throttle", 1, 0.99)
        assert not cache.add("throttle", 1, 0.99) or time.monotonic() - began > 0.98
        cache.set("set", 1, 1000.9)
        cache.add("add", 1, 1000.9)
        cache.set_many({"many": 1}, 1000.9)
        cache.set("touch", 1)
        cache.touch("touch", 1000.9)
        for key, timeout in ("moved", 5000), ("kept", None):
            cache.set(key, 1, timeout)
            cache.incr_version(key)
        assert (round(cache.ttl("moved", 2), -2), cache.ttl("kept", 2)) == (5000, None)
        assert [round(cache.ttl(key), -2) for key in ("set", "add", "many", "touch")] == [1000] * 4


def test_keys_deleted_by_pattern_leave_the_local_cache_at_once(make_cache, url, monkeypatch):
    monkeypatch.setattr("balsadb.django.local.AGE_MAX", 600)
    cache = make_cache(url, LOCAL_CACHE="1mb")
    cache.set_many({f"user:{number}": number for number in range(25)} | {"other": 1})
    with request():
        assert keep(cache, "user:7") == 7
        assert cache._cache._local.entries.bytes
        assert make_cache(url).delete_pattern("user:*", itersize=4) == 25
        assert cache.get_many(["user:7", "other"]) == {"other": 1}


@pytest.mark.extra
def test_the_additions_work_in_a_spread_database(make_cache):
    with LocalCluster(nodes=1) as cluster:
        spread_over(cluster, 1, 2)
        cache = make_cache(f"redis://{cluster.servers[0]}/1")
        cache.set_many({f"user:{number}": number for number in range(40)} | {"other": 1}, None)
        with cache.lock("import", timeout=600):
            assert cache.delete_pattern("user:*", itersize=7) == 40
        assert (cache.ttl("user:1"), cache.ttl("other")) == (0, None)


# ---------------------------------------------------------------------- IGNORE_EXCEPTIONS

CALLS = {
    **dict.fromkeys(["has_key", "incr", "decr", "incr_version", "decr_version", "delete"], ("key",)),
    **dict.fromkeys(["get", "add", "set", "get_or_set"], ("key", 5)),
    **dict.fromkeys(["get_many", "set_many", "delete_many"], ({"key": 5},)),
    "clear": (),
}


def test_an_ignored_call_returns_what_it_does_in_django_redis(backends, nowhere):
    ours, theirs = (kind(nowhere, {"OPTIONS": IGNORING}) for kind in backends)
    for name, given in CALLS.items():
        expected = getattr(theirs, name)(*given)
        assert getattr(ours, name)(*given) == expected, name
        assert asyncio.run(getattr(ours, f"a{name}")(*given)) == expected, name
    assert ours.touch("key") is None  # django-redis raises the error
    for cache in ours, theirs:
        assert cache.get(key="key", default=6) == 6
        assert cache.delete_pattern("*") is None
        with pytest.raises(redis.ConnectionError):
            cache.ttl("key")
        with pytest.raises(redis.ConnectionError), cache.lock("import"):
            pass


@pytest.mark.parametrize("options", [{}, {"IGNORE_EXCEPTIONS": "false"}])
def test_nothing_is_ignored_unless_that_is_asked_for(make_cache, nowhere, options):
    with pytest.raises(redis.ConnectionError):
        make_cache(nowhere, socket_timeout=0.2, **options).get("key")


def test_the_settings_for_all_caches_apply(settings, make_cache, nowhere, caplog):
    settings.DJANGO_REDIS_IGNORE_EXCEPTIONS = settings.DJANGO_REDIS_LOG_IGNORED_EXCEPTIONS = True
    assert make_cache(nowhere, socket_timeout=0.2).get("key", 6) == 6
    assert "django_redis.cache" in [record.name for record in caplog.records]
    with pytest.raises(redis.ConnectionError):
        make_cache(nowhere, socket_timeout=0.2, IGNORE_EXCEPTIONS=False).get("key")


def test_ignoring_turns_the_circuit_breaker_on(make_cache):
    def has_breaker(**options):
        return pool_of(make_cache("redis://db1/1", **options)).connection_kwargs.get("circuit_breaker")

    assert has_breaker(IGNORE_EXCEPTIONS=True)
    assert not has_breaker(IGNORE_EXCEPTIONS=True, CIRCUIT_BREAKER=False)
    assert not has_breaker()


def test_the_faults_of_a_program_are_not_ignored(make_cache, url):
    cache = make_cache(url, IGNORE_EXCEPTIONS=True)
    cache.set_many({"text": "x", "large": 2**63 - 1})
    for key in "text", "large":
        with pytest.raises(redis.ResponseError):
            cache.incr(key)
    with pytest.raises(ValueError, match="not found"):
        cache.incr("missing")


def test_the_errors_of_a_session_are_not_ignored(settings, make_cache, nowhere, monkeypatch):
    from balsadb.django.sessions import SessionStore

    cache = make_cache(nowhere, **IGNORING)
    monkeypatch.setattr("django.contrib.sessions.backends.cache.caches", {"default": cache})
    for step in SessionStore.load, SessionStore.create, SessionStore.delete:
        with pytest.raises(redis.ConnectionError):
            step(SessionStore("a" * 32))
    assert cache.get("django.contrib.sessions.cached_db" + "a" * 32) is None


# ---------------------------------------------------------------------- settings


def test_the_usual_options_of_django_redis_are_taken(make_cache):
    options = {
        "CLIENT_CLASS": "django_redis.client.DefaultClient",
        "USERNAME": "shop",
        "PASSWORD": "secret",
        "SOCKET_TIMEOUT": 5,
        "SOCKET_CONNECT_TIMEOUT": 2,
        "CONNECTION_POOL_CLASS": "redis.BlockingConnectionPool",
        "CONNECTION_POOL_KWARGS": {"max_connections": 9, "timeout": 3, "retry_on_timeout": True},
    }
    pool = pool_of(make_cache("redis://db1/1", **options))
    assert (type(pool), pool.max_connections, pool.timeout) == (BlockingConnectionPool, 9, 3)
    names = "username", "password", "socket_timeout", "socket_connect_timeout"
    assert [pool.connection_kwargs[name] for name in names] == ["shop", "secret", 5, 2]


@pytest.mark.parametrize(
    ("query", "options", "name"),
    [
        ("", {"COMPRESSOR": "django_redis.compressors.zlib.ZlibCompressor"}, "COMPRESSOR"),
        ("", {"SERIALIZER": "django_redis.serializers.json.JSONSerializer"}, "SERIALIZER"),
        ("", {"CLIENT_CLASS": "django_redis.client.ShardClient"}, "CLIENT_CLASS"),
        ("", {"SENTINELS": [("db1", 26379)]}, "SENTINELS"),
        ("", {"CONNECTION_POOL_KWARGS": {"max_conections": 3}}, "max_conections"),
        ("", {"DB": 5}, "DB"),
        ("?socket_timout=3", {}, "socket_timout"),
    ],
)
def test_another_option_is_refused_by_name_even_if_errors_are_ignored(
    make_cache, nowhere, query, options, name
):
    with pytest.raises(UsageError, match=f"has no option {name}"):
        make_cache(nowhere + query, **IGNORING, **options).get("key")


@pytest.mark.parametrize("by_environ", [False, True])
def test_django_environ_keeps_the_meaning_of_a_url(make_cache, by_environ):
    require_package("environ")
    from environ import Env

    from balsadb.django import Cache

    query = (
        "local_cache=1mb&ignore_exceptions=true&socket_timeout=2.5&ssl_check_hostname=false&client_name=007"
    )
    url = f"rediss://shop:a%2Cb@db1:7001,db2:7002/3?{query}&ssl_ca_certs=/etc/ca.pem"
    config = Env.cache_url_config(url, "balsadb.django.Cache") if by_environ else {"LOCATION": url}
    cache = Cache(config["LOCATION"], config)
    assert cache._cache.local_bytes
    assert cache._cache.ignores_errors
    connection = pool_of(cache).make_connection()
    assert connection._servers == (("db1", 7001), ("db2", 7002))
    names = "username", "password", "db", "socket_timeout", "check_hostname", "ca_certs", "client_name"
    assert [getattr(connection, name) for name in names] == [
        "shop",
        "a,b",
        3,
        2.5,
        False,
        "/etc/ca.pem",
        "007",
    ]
