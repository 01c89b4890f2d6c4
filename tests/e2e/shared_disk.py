"""Two shards on one small disk: `unshare -rm python shared_disk.py DIRECTORY [early]`."""

from __future__ import annotations

import contextlib
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis

from balsadb.testing import LocalCluster
from e2e.shard_tools import split, status_of
from e2e.small_disk import KIB, Disk
from kit.waiting import wait_until

SECONDS_MAX = 60.0
WITHOUT_TIMER = """
import runpy
from balsadb.server.runtime import disk_guard
disk_guard.LOOK_SECONDS = 3600.0
runpy.run_module("balsadb.cli.serve", run_name="__main__")
"""
"""A node that gets or makes an offer before it has measured its disk again."""


def fill(client: redis.Redis, count: int = 10**6) -> None:
    with contextlib.suppress(redis.OutOfMemoryError):
        for number in range(count):
            client.set(b"key:%d" % number, os.urandom(50_000))


def main(directory: Path, is_early: bool) -> None:
    disk = Disk(directory / "disk", 256 * KIB)
    command = [sys.executable, "-P", "-c", WITHOUT_TIMER] if is_early else None
    settings = {"snapshot-log-bytes": "4MiB"}
    with LocalCluster(1, directory=disk.path / "cluster", settings=settings, command=command) as home:
        first = redis.Redis.from_url(f"redis://{home.servers[0]}", socket_timeout=SECONDS_MAX)
        fill(first, 800)
        wait_until(lambda: status_of(home)["first_index"] > 1, SECONDS_MAX, "a compacted log")
        assert status_of(home)["disk_sharers"] == 1

        home.restart(1)  # which frees the space of deleted files at once
        home.wait_ready()
        disk.leave_room(55 * KIB)  # the snapshot of 40 MB would fit, and take home's reserve
        cache = home.start_shard("cache", 1)
        log = cache.nodes[1].log_path
        wait_until(lambda: "event=state-" in log.read_text(), SECONDS_MAX, "an offer")
        assert "for each of the 2 nodes on this disk" in log.read_text()
        if is_early:
            return
        disk.leave_room(200 * KIB)
        cache.wait_ready()
        split(home, "cache", 1)

        second = redis.Redis.from_url(f"redis://{cache.servers[0]}/1", socket_timeout=SECONDS_MAX)
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(fill, (first, second)))
        for cluster, client in (home, first), (cache, second):
            assert status_of(cluster)["disk_sharers"] == 2
            assert client.flushdb()
        wait_until(
            lambda: not any(status_of(one)["writes_refused"] for one in (home, cache)), SECONDS_MAX, "room"
        )
        assert first.set("a", 1)
        assert second.set("a", 1)
        cache.kill()
        wait_until(lambda: status_of(home)["disk_sharers"] == 1, SECONDS_MAX, "the whole disk")


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:] == ["early"])
