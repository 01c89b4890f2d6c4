"""pytest fixtures with a real cluster. pytest loads them wherever the package is installed.

def test_a_failover(balsadb_url, balsadb_kill_leader):
    client = balsadb.redis.Redis.from_url(balsadb_url)
    client.set("greeting", "hello")
    balsadb_kill_leader()
    assert client.get("greeting") == b"hello"

Every test run imports this module, so each fixture imports what it needs only when it is used.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import nullcontext
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from balsadb.testing import LocalCluster


@pytest.fixture(scope="session")
def balsadb_cluster() -> Iterator[LocalCluster]:
    """Three nodes on free ports, for all tests of a run."""
    from balsadb.testing import LocalCluster

    with LocalCluster(nodes=3) as cluster:
        yield cluster


@pytest.fixture
def _balsadb_isolation(balsadb_cluster: LocalCluster) -> Iterator[None]:
    """Undo after the test what it has changed in the cluster."""
    from balsadb.isolation import isolated
    from balsadb.testing import LocalCluster

    # A project may have an unrelated fixture of this name.
    with isolated(balsadb_cluster) if isinstance(balsadb_cluster, LocalCluster) else nullcontext():
        yield


@pytest.fixture(autouse=True)
def _balsadb_isolate_if_used(request: pytest.FixtureRequest) -> None:
    """Also isolate a test that uses the cluster directly, or through a fixture of a wider scope."""
    if "balsadb_cluster" in request.fixturenames:
        request.getfixturevalue("_balsadb_isolation")


@pytest.fixture
def balsadb_url(balsadb_cluster: LocalCluster, _balsadb_isolation: None) -> str:
    """The `balsadb://` URL of all nodes, without a database number. All databases are empty."""
    from balsadb import BlockingClerk

    with BlockingClerk(balsadb_cluster.servers, tls=False) as clerk:
        clerk.execute("FLUSHALL")
    return "balsadb://" + ",".join(balsadb_cluster.servers)


@pytest.fixture
def balsadb_redis_url(balsadb_cluster: LocalCluster, balsadb_url: str) -> str:
    """The `redis://` URL of a follower, for a plain Redis client. All databases are empty."""
    leader = balsadb_cluster.wait_leader()
    follower = next(node for node in balsadb_cluster.nodes.values() if node.id != leader)
    return f"redis://{follower.client_address}"


@pytest.fixture
def balsadb_kill_leader(
    balsadb_cluster: LocalCluster, _balsadb_isolation: None
) -> Iterator[Callable[[], int]]:
    """A function that kills the leader and returns its id. The next call or the test's end restarts it."""
    killed: list[int] = []

    def restart() -> None:
        if killed and (node := killed.pop()) in balsadb_cluster.nodes:
            balsadb_cluster.start(node)

    def kill_leader() -> int:
        if killed:
            restart()
            if len(balsadb_cluster.running) == len(balsadb_cluster.nodes):
                balsadb_cluster.wait_ready()
        killed.append(balsadb_cluster.wait_leader())
        balsadb_cluster.kill(killed[0])
        return killed[0]

    yield kill_leader
    restart()  # without waiting: the test may have killed or removed nodes, which the isolation undoes next
