"""Clusters of real processes for the end-to-end tests."""

from __future__ import annotations

from pathlib import Path

import pytest

from balsadb.testing import LocalCluster
from certificates import certificates
from e2e.browser import browser, opened

__all__ = ["browser", "certificates", "opened"]


def pytest_collection_modifyitems(items):
    """Everything here starts processes, and import and export are tools."""
    for item in items:
        if item.path.is_relative_to(Path(__file__).parent):
            item.add_marker(pytest.mark.slow)
        if item.path.parent.match("e2e/migration"):
            item.add_marker(pytest.mark.extra)


@pytest.fixture(scope="module")
def shared_cluster():
    """Three nodes for tests that break nothing."""
    with LocalCluster(nodes=3) as cluster:
        yield cluster


@pytest.fixture
def cluster():
    """Three nodes of one's own, to break."""
    with LocalCluster(nodes=3) as own:
        yield own
