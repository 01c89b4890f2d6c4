"""One server for the tests of recipes that break nothing."""

from __future__ import annotations

from pathlib import Path

import pytest

from balsadb import BlockingClerk
from balsadb.testing import LocalCluster


def pytest_collection_modifyitems(items):
    """Everything here starts processes."""
    for item in items:
        if item.path.is_relative_to(Path(__file__).parent):
            item.add_marker(pytest.mark.slow)


@pytest.fixture(scope="session")
def started():
    with LocalCluster(1) as cluster:
        yield cluster


@pytest.fixture
def servers(started):
    with BlockingClerk(started.servers) as clerk:
        clerk.execute("FLUSHALL")
    return started.servers


@pytest.fixture
def clerk(servers):
    with BlockingClerk(servers) as clerk:
        yield clerk


@pytest.fixture
def other(servers):
    """Another process, as far as the servers know."""
    with BlockingClerk(servers) as clerk:
        yield clerk
