"""A small cluster for all tests, and clients of it."""

from __future__ import annotations

import sys
from contextlib import closing
from pathlib import Path

import pytest

from balsadb.redis import Redis
from balsadb.testing import LocalCluster

sys.path.insert(0, str(Path(__file__).parent))  # lets the tests share `failures.py`


@pytest.fixture(scope="session")
def cluster():
    with closing(LocalCluster(nodes=3)) as cluster:
        cluster.start()
        cluster.wait_ready(timeout=90)
        yield cluster


@pytest.fixture
def url(cluster):
    """Of the cluster, without the keys of earlier tests."""
    url = "balsadb://" + ",".join(cluster.servers)
    with Redis.from_url(url) as client:
        client.flushall()
    return url


@pytest.fixture
def own_url():
    """Of a new node, for counting log entries. The shared log grows as old sessions expire."""
    with LocalCluster(nodes=1) as cluster:
        yield "balsadb://" + cluster.servers[0]
