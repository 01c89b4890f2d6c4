"""A Redis to come from, and a cluster to go to."""

import pytest
import redis as redis_py

from balsadb.testing import LocalCluster
from e2e.migration.migrating import PATIENCE_SECONDS
from real_redis import real_redis


@pytest.fixture
def old(tmp_path):
    with real_redis(tmp_path) as port:
        yield redis_py.Redis(port=port, socket_timeout=PATIENCE_SECONDS)


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(nodes=1) as cluster:
        yield cluster


@pytest.fixture
def new(cluster):
    client = redis_py.Redis.from_url(f"redis://{cluster.servers[0]}", socket_timeout=PATIENCE_SECONDS)
    client.flushall()
    client.function_flush()
    return client
