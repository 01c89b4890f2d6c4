"""`balsadb restore` of a moment, from the data directory of a stopped node."""

from __future__ import annotations

import re
import time
from datetime import UTC, datetime

import pytest
import redis

from balsadb.client.tools.ask import pairs
from balsadb.testing import LocalCluster
from e2e.test_backup import balsadb, read_types, succeed, write_types
from kit.waiting import wait_until

pytestmark = pytest.mark.long


def content(directory):
    return {path: path.is_file() and path.read_bytes() for path in [directory, *directory.rglob("*")]}


def status(client):
    return pairs(client.execute_command("RAFT", "STATUS"))


def take_snapshot(client):
    index = status(client)["applied_index"]
    client.execute_command("RAFT", "SNAPSHOT")
    wait_until(lambda: status(client)["snapshot_index"] >= index, 20, "there is no snapshot")


def mark(client) -> str:
    """Return the time of the newest entry; all that is written from now on is later."""
    time_ms = status(client)["log_time_ms"]
    time.sleep(0.05)
    return datetime.fromtimestamp((time_ms + 0.5) / 1000, UTC).isoformat(timespec="milliseconds")


@pytest.mark.parametrize("compacted", [False, True])
def test_the_moment_before_a_mistake_is_restored(tmp_path, compacted):
    """From the snapshot and the log behind it; or from a whole log alone, where the snapshot is too new."""
    with LocalCluster(nodes=1, settings={"snapshot-log-bytes": "4MiB"}) as cluster:
        node, old = cluster.nodes[1], tmp_path / "old"
        client = redis.Redis.from_url(f"redis://{node.client_address}", protocol=2)
        for _ in range(8 * compacted):
            client.set("changed", bytes(1_000_000))
        types = write_types(cluster.servers)
        client.mset({"changed": "first", "removed": "1"})
        take_snapshot(client)
        assert (status(client)["first_index"] > 1) == compacted
        client.set("changed", "second", ex=86_400)
        client.delete("removed")
        moment = mark(client)
        client.delete("changed", "s", "z", "x")
        client.set("later", "1")
        if not compacted:
            take_snapshot(client)

        def into(directory):
            return "--id", 1, "--cluster", f"1={node.peer_address}", "--data-dir", directory

        assert "stop it first" in balsadb("restore", node.data_dir, *into(tmp_path / "no")).stderr
        cluster.stop()
        node.data_dir.rename(old)
        before = content(old)
        assert "outside of it" in balsadb("restore", old, *into(old / "inner")).stderr
        for outside in ("2001-01-01T00:00", "2101-01-01T00:00"):
            refused = balsadb("restore", old, "--at", outside, *into(tmp_path / "no"))
            assert refused.returncode == 2
            earliest, latest = re.findall(r"\d+-\d+-\d+T[\d:.]+", refused.stderr)
            assert earliest < moment < latest
        assert not (tmp_path / "no").exists()
        succeed("restore", old, "--at", earliest, *into(tmp_path / "earliest"))
        assert balsadb("inspect", tmp_path / "earliest", "--get", "changed").stdout == "first\n" * compacted
        assert "with the 3 keys of" in succeed("restore", old, *into(tmp_path / "latest"))

        # Nodes of one cluster must be given the same backup.
        names = set()
        for directory in (tmp_path / "twin", node.data_dir):
            succeed("restore", old, "--at", moment, *into(directory))
            names.add(re.search(r"from the backup (\w+)", succeed("inspect", directory))[1])
        assert len(names) == 1
        assert content(old) == before

        cluster.start()
        cluster.wait_ready()
        assert read_types(cluster.servers) == types
        with redis.Redis.from_url(f"redis://{node.client_address}") as client:
            assert client.mget("changed", "removed", "later") == [b"second", None, None]
            assert client.ttl("changed") > 86_000
