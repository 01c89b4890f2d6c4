"""A cluster, and caches of Django in it."""

from __future__ import annotations

from contextlib import closing

import pytest

from balsadb.redis import Redis
from balsadb.testing import LocalCluster
from installed import require_package


@pytest.fixture(scope="module")
def cluster():
    with closing(LocalCluster(nodes=3)) as cluster:
        cluster.start()
        cluster.wait_ready(timeout=90)
        yield cluster


@pytest.fixture
def url(cluster):
    """Of database 1, without the keys of earlier tests."""
    url = f"balsadb://{','.join(cluster.servers)}/1"
    with Redis.from_url(url) as client:
        client.flushall()
    return url


@pytest.fixture
def make_cache():
    """A function that returns a new instance of the backend, as Django makes one for each thread."""
    require_package("django")
    from balsadb.django import Cache, backend

    yield lambda location, **options: Cache(location, {"OPTIONS": options})
    backend._forget_clients("CACHES")
