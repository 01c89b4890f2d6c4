"""How many clients the open files of a process allow."""

from __future__ import annotations

import asyncio
import resource

import pytest

from balsadb.daemon.open_files import OPEN_MAX
from balsadb.errors import UsageError
from balsadb.server.runtime import descriptors
from balsadb.server.runtime.descriptors import CLIENTS_WANTED, OTHER_FILES_MAX, clients_max, raise_limit
from balsadb.storage.state.rocksdb import files_max
from server.lone_node import lone_node, redis


@pytest.fixture
def limits(monkeypatch):
    """Limits of open files, soft and hard, that a test may set."""
    now = [1024, 4096]
    monkeypatch.setattr(descriptors.resource, "getrlimit", lambda which: tuple(now))
    monkeypatch.setattr(
        descriptors.resource, "setrlimit", lambda which, both: now.__setitem__(slice(2), both)
    )
    return now


def test_clients_leave_files_for_everything_else(limits):
    assert clients_max(70) == 1024 - files_max() - OTHER_FILES_MAX - 70


@pytest.mark.parametrize("soft", [100_000, resource.RLIM_INFINITY])
def test_a_high_descriptor_limit_admits_no_more_clients_than_wanted(limits, soft):
    limits[0] = soft
    assert clients_max(70) == CLIENTS_WANTED


def test_an_operator_may_want_fewer_clients_or_more(limits):
    assert clients_max(70, wanted=5) == 5
    limits[0] = 100_000
    assert clients_max(70, wanted=50_000) == 50_000
    assert clients_max(70, wanted=200_000) == 100_000 - files_max() - OTHER_FILES_MAX - 70


def test_a_process_takes_files_for_as_many_clients_as_are_wanted(limits):
    limits[1] = 10**6
    raise_limit(clients=100_000)
    assert limits == [200_000, 10**6]


def test_a_system_that_refuses_the_limit_is_asked_for_a_lower_one(limits, monkeypatch):
    def set_limit(which, both):
        if both[0] > OPEN_MAX:
            raise ValueError("current limit exceeds maximum limit")
        limits[:] = both

    limits[:] = 256, resource.RLIM_INFINITY
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    raise_limit()
    assert limits[0] == OPEN_MAX


def test_an_embedded_node_starts_with_the_soft_limit_of_macos(limits, tmp_path):
    async def run():
        async with lone_node(tmp_path) as node:
            return await redis(node, b"PING")

    limits[:] = 256, 1024
    assert asyncio.run(run()) == [b"+PONG"]
    assert limits == [1024, 1024]


def test_a_limit_that_leaves_no_clients_is_told_at_the_start(limits):
    limits[0] = 100
    with pytest.raises(UsageError, match="ulimit -n"):
        clients_max(70)


@pytest.mark.parametrize(
    ("hard", "soft"), [(4096, 4096), (512, 1024), (10**6, 20_000), (resource.RLIM_INFINITY, 20_000)]
)
def test_a_process_takes_as_many_files_as_it_may_and_needs(limits, hard, soft):
    limits[1] = hard
    raise_limit()
    assert limits == [soft, hard]


@pytest.mark.parametrize(
    ("soft", "files"), [(512, 256), (20_000, 2_500), (10**6, 4_096), (resource.RLIM_INFINITY, 4_096)]
)
def test_the_state_may_have_more_files_open_where_the_process_may(limits, soft, files):
    limits[0] = soft
    assert files_max() == files
