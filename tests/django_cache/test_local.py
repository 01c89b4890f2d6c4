"""The local cache, one part of its rule at a time. `test_oracle.py` checks the whole under faults."""

from __future__ import annotations

import os
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import redis

from balsadb.errors import UsageError
from balsadb.redis import OutcomeUnknown, Redis
from balsadb.redis.tracked import TrackedConnection
from balsadb.testing import LocalCluster
from certificates import certificates, client_tls, server_settings
from spreads import spread_over

__all__ = ["certificates"]

pytestmark = pytest.mark.slow


@contextmanager
def request():
    from balsadb.django import requests

    requests._begin()  # the signals would need Django's settings
    try:
        yield
    finally:
        requests._finish()


@pytest.fixture
def cache(make_cache, url, monkeypatch):
    """One whose checks hold for a whole request, however slow the machine is."""
    monkeypatch.setattr("balsadb.django.local.AGE_MAX", 600)
    return make_cache(url, local_cache="16kb")


@pytest.fixture
def other(url):
    """A client that stands for another process."""
    with Redis.from_url(url) as client:
        yield client


@pytest.fixture
def sent(monkeypatch):
    """The names of the commands that local caches send."""
    names = []

    def ask(self, commands, ask=TrackedConnection.ask):
        names.extend(command[0] for command in commands)
        return ask(self, commands)

    monkeypatch.setattr(TrackedConnection, "ask", ask)
    return names


def keep(cache, key):
    """Read a key until later reads of this request are local."""
    for _ in range(3):
        value = cache.get(key)
    return value


def test_a_request_checks_once_and_then_reads_locally(cache, other, sent):
    cache.set_many({"a": 1, "b": [2]})
    with request():
        cache.get_many(["a", "b", "none"])
    with request():
        sent.clear()
        cache.get("b").append("changed by the caller")
        other.set(":1:a", 5)
        assert cache.get_many(["a", "b", "none"]) == {"a": 1, "b": [2]}
        assert cache.get("none", "default") == "default"
        assert sent == ["DBSIZE", "PING"]
        with ThreadPoolExecutor() as threads:
            assert threads.submit(cache.get, "a").result() == 5
    assert cache.get("a") == 5
    with request():
        assert cache.get_many(["a", "b", "new"]) == {"a": 5, "b": [2]}


def test_a_loop_that_polls_sees_a_change(make_cache, url, other):
    cache = make_cache(url, local_cache="1mb")
    with request():
        assert keep(cache, "a") is None
        other.set(":1:a", 1)
        time.sleep(0.1)
        assert cache.get("a") == 1


@pytest.mark.parametrize(
    ("write", "value"),
    [
        (lambda cache: cache.set("a", 2), 2),
        (lambda cache: cache.set_many({"a": 2}), 2),
        (lambda cache: cache.incr("a"), 2),
        (lambda cache: cache.touch("a", 0), None),
        (lambda cache: cache.delete("a"), None),
        (lambda cache: cache.delete_many(["a"]), None),
        (lambda cache: cache.clear(), None),
    ],
)
def test_a_write_of_another_thread_and_alias_is_seen(cache, make_cache, url, write, value):
    cache.set("a", 1)
    with request(), ThreadPoolExecutor() as threads:
        keep(cache, "a")
        threads.submit(write, make_cache(url)).result()
        assert cache.get("a") == value


def test_get_or_set_returns_the_value_that_has_won(cache, other):
    with request():
        keep(cache, "a")
        other.set(":1:a", 1)
        assert cache.get_or_set("a", 2) == 1


def test_a_write_whose_reply_is_lost_is_seen(cache, monkeypatch):
    def lose_reply(self, *args, set=Redis.set, **options):
        set(self, *args, **options)
        raise OutcomeUnknown("no reply")

    monkeypatch.setattr(Redis, "set", lose_reply)
    with request():
        keep(cache, "a")
        with pytest.raises(OutcomeUnknown):
            cache.set("a", 1)
        assert cache.get("a") == 1


def test_a_slow_fetch_delays_nobody_and_stores_nothing_that_was_overwritten(cache, monkeypatch):
    has_read, may_go_on = threading.Event(), threading.Event()

    def ask(self, commands, ask=TrackedConnection.ask):
        replies = ask(self, commands)
        has_read.set()
        assert may_go_on.wait(60)
        return replies

    def read():
        with request():
            return cache.get("a")

    with request(), ThreadPoolExecutor() as threads:
        keep(cache, "opens-the-connection")
        monkeypatch.setattr(TrackedConnection, "ask", ask)
        slow = threads.submit(read)
        assert has_read.wait(60)
        cache.set("a", 1)
        assert (cache.get("a"), cache.get_many(["a"])) == (1, {"a": 1})
        may_go_on.set()
        assert slow.result() is None
        assert cache.get("a") == 1


def test_a_key_expires_without_an_invalidation(cache, other):
    with request():
        other.set(":1:a", 1, px=300)
        keep(cache, "a")
        time.sleep(0.31)
        assert cache.get("a") is None


def test_the_least_recently_used_entries_make_room(cache, sent):
    cache.set_many({"large": bytes(20_000), **{f"key{number}": bytes(1000) for number in range(30)}})
    with request():
        for key in "large", *(f"key{number}" for number in range(30)):
            assert cache.get(key) == keep(cache, key)
            cache.get("key0")
            assert cache._cache._local.entries.bytes <= 16 * 1024
        sent.clear()
        cache.get_many(["key0", "key29"])
        assert sent == []
        cache.get_many(["large", "key1"])
        assert sent == ["PTTL", "PTTL", "MGET"]


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_fork_is_outside_the_request_and_has_a_cache_of_its_own(cache, other):
    with request():
        keep(cache, "a")
        other.set(":1:a", 1)
        child = os.fork()
        if child == 0:
            found = []
            try:
                found.append(keep(cache, "a"))
                other.set(":1:a", 2)
                found.append(cache.get("a"))
                with request():
                    found.append(keep(cache, "a"))
            finally:
                os._exit(int(found != [1, 2, 2]))
        assert os.waitpid(child, 0)[1] == 0
    with request():
        assert cache.get("a") == 2


def test_a_user_who_may_not_track_reads_from_the_cluster(make_cache, url, other, caplog, sent):
    other.execute_command("ACL SETUSER", "site", "on", ">a-long-password", "~*", "+@all", "-client|tracking")
    cache = make_cache(url, local_cache="1mb", username="site", password="a-long-password")
    with request():
        for number in range(3):
            other.set(":1:a", number)
            assert cache.get("a") == number
    assert sent.count("CLIENT") == caplog.text.count("local_cache is not used") == 1


@pytest.mark.extra
def test_no_read_fails_when_the_database_is_spread(make_cache):
    keys = [f"key{number}" for number in range(20)]
    with LocalCluster(nodes=1) as cluster:
        url = f"balsadb://{cluster.servers[0]}/1"
        caches = [make_cache(url, local_cache=size) for size in ("1mb", "2mb")]
        with request():
            assert [cache.get_many(keys) for cache in caches] == [{}, {}]
        spread_over(cluster, 1, 2)
        with request():
            assert caches[0].get_many(keys) == {}  # before this process knows of the spread
        with Redis.from_url(url) as other:
            other.mset({f":1:{key}": 1 for key in keys})
        with request():
            assert [cache.get_many(keys) for cache in caches] == [dict.fromkeys(keys, 1)] * 2


@pytest.mark.alone
def test_an_outage_is_an_error_and_opens_the_circuit_breaker(make_cache):
    with LocalCluster(nodes=1) as cluster:
        url = f"balsadb://{cluster.servers[0]}/1?socket_timeout=2"
        cache = make_cache(url, local_cache="1mb", circuit_breaker=True)
        with request():
            keep(cache, "a")
        cluster.pause(1)
        with request():
            with pytest.raises(redis.RedisError):
                cache.get("a")
            began = time.monotonic()
            with pytest.raises(redis.ConnectionError):
                cache.get("a")
            assert time.monotonic() - began < 2
        cluster.resume(1)


SITE = """
import asyncio, sys
from wsgiref.util import setup_testing_defaults
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from balsadb.django import local
from balsadb.redis import Redis

backend = {"BACKEND": "balsadb.django.Cache", "LOCATION": sys.argv[1], "OPTIONS": {"local_cache": "1mb"}}
settings.configure(CACHES={"default": backend}, ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
local.AGE_MAX = 600
other = Redis.from_url(sys.argv[1])

def view(request):
    before = [cache.get("n") for _ in range(3)][-1]
    other.incr(":1:n")
    return HttpResponse(f"{before} {cache.get('n')}")

async def async_view(request):
    before = [await cache.aget("n") for _ in range(3)][-1]
    other.incr(":1:n")
    return HttpResponse(f"{before} {await cache.aget('n')}")

urlpatterns = [path("sync", view), path("async", async_view)]

async def through_asgi(path):
    messages = asyncio.Queue()
    messages.put_nowait({"type": "http.request"})
    async def send(message):
        print(message.get("body", b"").decode())
    await get_asgi_application()({"type": "http", "method": "GET", "path": path}, messages.get, send)

other.set(":1:n", 0)
for name in "/sync", "/async":
    environ = {"PATH_INFO": name}
    setup_testing_defaults(environ)
    response = get_wsgi_application()(environ, lambda *_: None)
    print(response.content.decode())
    response.close()
    print(cache.get("n"))
    asyncio.run(through_asgi(name))
"""


def test_a_request_is_known_under_wsgi_and_asgi(make_cache, url):
    """Each view misses the change that it makes behind the cache's back, and the next one sees it."""
    printed = subprocess.check_output([sys.executable, "-c", SITE, url], text=True)
    assert [line for line in printed.splitlines() if line] == ["0 0", "1", "1 1", "2 2", "3", "3 3"]


@pytest.mark.parametrize("size", [True, "much", -1, "1.5gb"])
def test_a_wrong_size_is_refused(make_cache, size):
    with pytest.raises(UsageError, match="is not a size"):
        make_cache("balsadb://db1/1", local_cache=size).get("a")


@pytest.mark.extra
def test_all_connections_use_tls_and_the_login(make_cache, certificates, sent):
    tls = client_tls(certificates)
    files = {"ssl_ca_certs": tls.ca, "ssl_certfile": tls.cert, "ssl_keyfile": tls.key}
    with LocalCluster(nodes=1, settings=server_settings(certificates), password="s3cret", tls=tls) as cluster:
        cache = make_cache(f"balsadbs://:s3cret@{cluster.servers[0]}/1", local_cache="1mb", **files)
        cache.set("a", 1)
        with request():
            assert keep(cache, "a") == 1
        assert sent.count("MGET") == 1
