"""A cluster behind a proxy, for all tests that stop no node."""

import pytest

from balsadb.testing import LocalCluster
from certificates import certificates
from local_proxy import local_proxy
from proxy.wire import Wire

__all__ = ["certificates"]


@pytest.fixture(scope="session")
def cluster():
    with LocalCluster(nodes=1) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def shared_proxy(cluster):
    with local_proxy(cluster.servers) as proxy:
        yield proxy


@pytest.fixture
def node_port(cluster):
    """Of the node, without the keys of earlier tests."""
    port = int(cluster.servers[0].rpartition(":")[2])
    with Wire(port) as wire:
        assert wire.ask("FLUSHALL") == b"+OK\r\n"
    return port


@pytest.fixture
def proxy(shared_proxy, node_port):
    return shared_proxy
