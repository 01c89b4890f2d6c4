"""A LOCATION that Django splits at its commas never leads to another database."""

from __future__ import annotations

import subprocess
import sys

import pytest

from balsadb.errors import UsageError
from balsadb.redis import BlockingConnectionPool, ConnectionPool, Redis
from installed import require_package

pytestmark = [pytest.mark.slow, pytest.mark.extra]

POOL = "balsadb.redis.ConnectionPool"
BACKENDS = {
    "django": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "OPTIONS": {"pool_class": POOL}},
    "django_redis": {"BACKEND": "django_redis.cache.RedisCache", "OPTIONS": {"CONNECTION_POOL_CLASS": POOL}},
}
PROGRAM = """
from django.conf import settings
settings.configure(CACHES={{"default": {cache!r}}})
from django.core.cache import cache
cache.clear()
cache.set("page", "text")
assert cache.get("page") == "text"
"""


def use(package, location):
    require_package(package)
    program = PROGRAM.format(cache={**BACKENDS[package], "LOCATION": location})
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60)


@pytest.mark.parametrize("is_list", [False, True])
@pytest.mark.parametrize("package", BACKENDS)
def test_a_url_that_is_split_is_refused_before_it_clears_database_0(package, is_list, url):
    location = f"{url}/1".split(",") if is_list else f"{url}/1"
    with Redis.from_url(url) as broker:
        broker.rpush("celery", "a task")
        assert "UsageError: a pool's URL with one host must name" in use(package, location).stderr
        assert broker.keys() == [b"celery"]


@pytest.mark.parametrize("kind", [ConnectionPool, BlockingConnectionPool])
@pytest.mark.parametrize(
    "whole",
    [
        "balsadb://db1,db2/1",
        "balsadbs://ada:secret@db1:7001-7003,db2?db=1",
        "redis://db1;db2/1",
        "balsadb://ada:12,34@db1/1",
        "balsadb://db1?client_name=a,b&db=1",
    ],
)
def test_no_pool_takes_the_first_piece_wherever_the_backend_is_built(kind, whole):
    require_package("django")
    from django.core.cache.backends.redis import RedisCache

    with pytest.raises(UsageError, match="must name its database"):
        RedisCache(whole, {"OPTIONS": {"pool_class": kind}})._cache.get_client(write=True)


@pytest.mark.parametrize("url", ["balsadb://db1/0", "balsadb://db1?db=0", "balsadb://db1,db2"])
def test_a_url_that_is_no_piece_is_taken(url):
    assert ConnectionPool.from_url(url).connection_kwargs["db"] == 0


@pytest.mark.parametrize("package", BACKENDS)
def test_a_url_for_each_node_works(package, cluster, url):
    done = use(package, ",".join(f"balsadb://{server}/1" for server in cluster.servers))
    assert done.returncode == 0, done.stderr
    with Redis.from_url(f"{url}/1") as cache:
        assert cache.keys() == [b":1:page"]
