"""Every node tells its clients which clusters its own was restored or recovered from."""

from __future__ import annotations

from contextlib import ExitStack

import pytest
import redis

from balsadb.testing import LocalCluster
from balsadb.util.address import parse_address
from e2e.splits import restored, split
from e2e.test_backup import succeed
from kit.waiting import wait_until


def lineage(server: str) -> tuple[bytes, set[bytes]]:
    with redis.Redis(*parse_address(server), protocol=2) as client:
        wait_until(lambda: client.execute_command("CLERK", "HELLO")[4][0], 60, "a cluster id")
        own, ancestors, _ = client.execute_command("CLERK", "HELLO")[4]
    return own, set(ancestors)


@pytest.mark.long
def test_ancestors_are_passed_on_by_backups_splits_and_restarts(tmp_path):
    with ExitStack() as stack:
        original = stack.enter_context(LocalCluster(1))
        first, none = lineage(original.servers[0])
        assert not none
        succeed("backup", tmp_path / "one", "--servers", original.servers[0])
        home = restored(stack, tmp_path / "one", tmp_path / "home")
        second, ancestors = lineage(home.servers[0])
        assert ancestors == {first}
        twin = restored(stack, tmp_path / "one", tmp_path / "twin")
        assert lineage(twin.servers[0])[0] not in (first, second)

        home.kill()
        home.start()
        home.wait_ready()
        assert lineage(home.servers[0]) == (second, {first})
        newcomers = home.start_shard("jobs", 1)
        newcomers.wait_ready()
        assert lineage(newcomers.servers[0]) == (second, {first})
        shard, ancestors = lineage(split(home, "jobs", 1).servers[0])
        assert ancestors == {first}

        succeed("backup", tmp_path / "two", "--servers", home.servers[0])
        merged = restored(stack, tmp_path / "two", tmp_path / "merged")
        assert lineage(merged.servers[0])[1] == {first, second, shard}
