"""Clusters of the last release are upgraded under load: some are split afterwards, some have shards."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import pytest
import redis

from balsadb import BlockingClerk, OutcomeUnknown
from balsadb.testing import LocalCluster
from compatibility.releases import LAST, serve_of, sources
from e2e.load import expected
from e2e.splits import all_data, fill, restored, split
from e2e.test_backup import succeed
from kit.waiting import wait_until
from spreads import spread_over

APPENDS = 20
"""What each client gets done, at least, between two steps."""


@contextmanager
def appending(
    servers: list[str], counts: dict[tuple[int, bytes], int], proxy_port: int = 0
) -> Iterator[Callable[[], None]]:
    """Run a client for each database and key, and count its appends. Yields what waits for more of them.

    The key `proxied` is written through the proxy.
    """
    stop = threading.Event()

    def connect(database: int, key: bytes) -> BlockingClerk | redis.Redis:
        if key == b"proxied":
            return redis.Redis("127.0.0.1", proxy_port, database, socket_timeout=None)
        return BlockingClerk(servers, db=database, timeout=60)

    def append(database: int, key: bytes) -> None:
        with connect(database, key) as client:
            while not stop.wait(0.01):
                client.append(key, f"{counts[database, key]},")
                counts[database, key] += 1

    def let_write() -> None:
        goals = {place: count + APPENDS for place, count in counts.items()}
        wait_until(lambda: all(counts[place] >= goal for place, goal in goals.items()), 60, "clients write")

    with ThreadPoolExecutor(len(counts)) as pool:
        clients = [pool.submit(append, *place) for place in counts]
        try:
            yield let_write
        finally:
            stop.set()
        for client in clients:
            client.result()


def appended(counts: dict[tuple[int, bytes], int]) -> dict:
    return {place: (b"string", None, expected(count)) for place, count in counts.items()}


def upgrade(older: LocalCluster, newer: LocalCluster, let_write: Callable[[], None]) -> None:
    for node in older.nodes:
        let_write()
        older.stop(node)
        newer.start(node)
        newer.wait_ready()


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("version", [LAST])
def test_a_cluster_is_upgraded_split_backed_up_and_restored_with_equal_data(version, tmp_path):
    counts = {(database, b"appended"): 0 for database in range(3)}
    with ExitStack() as stack:
        command = serve_of(sources(version, tmp_path / "release"))
        older = stack.enter_context(LocalCluster(directory=tmp_path / "old", command=command))
        newer = stack.enter_context(closing(LocalCluster(directory=tmp_path / "old")))
        fill(older.servers, 0, 1, 2)
        before = all_data(older)
        with appending(older.servers, counts) as let_write:
            upgrade(older, newer, let_write)
            cache = split(newer, "cache", 1, nodes=3)
            let_write()
        assert all_data(newer, cache) == before | appended(counts)
        assert {database for database, _ in all_data(cache)} == {1}

        succeed("backup", tmp_path / "file", "--servers", cache.servers[0])
        newer.close()
        new = restored(stack, tmp_path / "file", tmp_path / "new", nodes=3)
        assert all_data(new) == before | appended(counts)
        succeed("digest", "--servers", ",".join(new.servers))


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("nodes", "order"),
    [
        pytest.param(1, (0, 1, 2), marks=pytest.mark.extra, id="home first"),
        pytest.param(3, (2, 1, 0), marks=pytest.mark.long, id="home last"),
    ],
)
def test_a_cluster_with_shards_is_upgraded_shard_by_shard(nodes, order, tmp_path):
    counts = dict.fromkeys([(0, b"appended"), (1, b"appended"), (2, b"{a}high"), (2, b"{b}low")], 0)
    with ExitStack() as stack:
        command = serve_of(sources(LAST, tmp_path / "release"))
        home = stack.enter_context(LocalCluster(nodes, directory=tmp_path / "old", command=command))
        fill(home.servers, 0, 1, 2)
        before = all_data(home)
        shards = [home, split(home, "cache", 1, nodes=nodes), spread_over(home, 2, 2)[1]]
        with appending([server for shard in shards for server in shard.servers], counts) as let_write:
            for number in order:
                older = shards[number]
                newer = LocalCluster(nodes, directory=older.directory, settings=older.settings)
                shards[number] = stack.enter_context(closing(newer))
                upgrade(older, newer, let_write)
                with BlockingClerk(home.servers, timeout=60) as clerk:
                    clerk.execute("ACL", "SETUSER", f"user-{number}")  # which all shards must confirm
            let_write()
        succeed("digest", "--servers", ",".join(home.servers))
        succeed("backup", tmp_path / "file", "--servers", home.servers[0])
        assert all_data(restored(stack, tmp_path / "file", tmp_path / "new")) == before | appended(counts)


def finishes(client):
    """Try to finish one shard's upgrade. Its parent refuses that until it has removed the newcomers."""
    try:
        return client.execute_command("RAFT", "FINISH")
    except redis.exceptions.TryAgainError:
        return False


@pytest.mark.slow
@pytest.mark.extra
@pytest.mark.timeout(300)
def test_a_confined_user_reaches_no_shard_that_would_ignore_its_rule(tmp_path):
    with ExitStack() as stack:
        command = serve_of(sources(LAST, tmp_path / "release"))
        home = stack.enter_context(LocalCluster(1, directory=tmp_path / "old", command=command))
        shard = split(home, "cache", 1, nodes=1)
        at_home, at_shard = (redis.Redis.from_url(f"redis://{one.servers[0]}") for one in (home, shard))

        def finish(older, client):
            newer = LocalCluster(1, directory=older.directory, settings=older.settings)
            upgrade(older, stack.enter_context(closing(newer)), lambda: None)
            client.connection_pool.disconnect()
            wait_until(lambda: finishes(client), 60, "the upgrade is finished")

        finish(home, at_home)
        with BlockingClerk(home.servers, timeout=3) as clerk, pytest.raises(OutcomeUnknown):
            clerk.execute("ACL", "SETUSER", "broker", "on", "nopass", "db=0", "~*", "+@all")
        wait_until(lambda: "broker" in at_home.acl_users(), 30, "home has the user")
        assert "broker" not in at_shard.acl_users()
        finish(shard, at_shard)
        wait_until(lambda: "broker" in at_shard.acl_users(), 60, "the shard has the user")
