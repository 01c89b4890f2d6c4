"""A cluster of the last release is upgraded node by node while clients write and read (docs/upgrading.md).

With BALSADB_UPGRADE_SECONDS they do so for that much longer before and after each node's turn.
"""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import threading
import time
from contextlib import closing
from pathlib import Path

import pytest

from balsadb import Clerk
from balsadb.kv.protocol.features import OLDEST_SERVED
from balsadb.testing import LocalCluster
from compatibility.releases import LAST, RELEASES, serve_of, sources
from e2e.load import Appender, Connection, expected
from installed import unpack
from kit.waiting import wait_until

SECONDS = float(os.environ.get("BALSADB_UPGRADE_SECONDS", "0"))
APPENDS = 20
"""What each client gets done, at least, before and after a node's turn."""


@pytest.fixture
def release(tmp_path_factory) -> Path:
    """Return the sources of the last release."""
    return sources(LAST, tmp_path_factory.mktemp("release"))


def ask(cluster: LocalCluster, node: int, command: str):
    with closing(Connection(cluster.nodes[node].client_address)) as connection:
        return connection.call(*command.encode().split())


async def work(servers: list[str], number: int, stop: threading.Event) -> tuple[int, float]:
    """Append, count and read through a Clerk; return how often, and the longest time that a turn took."""
    count, longest, key = 0, 0.0, f"clerk:{number}"
    async with Clerk(servers, timeout=60) as clerk:
        while not stop.is_set():
            begin = time.monotonic()
            await clerk.append(key, f"{count},")
            count += 1
            assert await clerk.increment(f"{key}:count") == count
            assert await clerk.get(key) == expected(count)
            longest = max(longest, time.monotonic() - begin)
    return count, longest


def let_write(appenders: list[Appender]) -> None:
    time.sleep(SECONDS)
    goals = [(one, one.acknowledged + APPENDS) for one in appenders]
    wait_until(
        lambda: all(one.errors or one.acknowledged >= goal for one, goal in goals), 60, "clients write"
    )


def upgrade(older: LocalCluster, newer: LocalCluster) -> list[Appender]:
    """Exchange the program of each node, while clients of the other two go on; return those."""
    appenders: list[Appender] = []
    for node in older.nodes:
        stop = threading.Event()
        others = [other for other in older.nodes if other != node]
        some = [
            Appender(older.nodes[other].client_address, b"plain:%d:%d" % (node, other), stop)
            for other in others
        ]
        for appender in some:
            appender.start()
        try:
            let_write(some)
            older.stop(node)
            newer.start(node)
            newer.wait_ready()
            let_write(some)
        finally:
            stop.set()
        for appender in some:
            appender.join(30)
        appenders += some
    return appenders


async def play(older: LocalCluster, newer: LocalCluster) -> None:
    stop = threading.Event()
    clerks = [asyncio.create_task(work(older.servers, number, stop)) for number in range(4)]
    try:
        appenders = await asyncio.to_thread(upgrade, older, newer)
    finally:
        stop.set()
    done = await asyncio.gather(*clerks)
    longest = max(seconds for _, seconds in done)
    pause = max(appender.longest_gap for appender in appenders)
    print(
        f"\n{sum(count for count, _ in done):,} turns of 4 Clerks, the longest took {longest:.2f} s; "
        f"{sum(appender.acknowledged for appender in appenders):,} appends of other clients, with pauses of "
        f"up to {pause:.2f} s"
    )
    for node in newer.nodes:
        with closing(Connection(newer.nodes[node].client_address)) as connection:
            for number, (count, _) in enumerate(done):
                assert connection.call(b"GET", b"clerk:%d" % number) == expected(count)
            for appender in appenders:
                assert not appender.errors, (node, appender.name, appender.errors)
                assert connection.call(b"GET", appender.key) == expected(appender.acknowledged)


@pytest.mark.slow
@pytest.mark.timeout(120 + 12 * SECONDS)
@pytest.mark.promise
def test_a_cluster_is_upgraded_node_by_node_while_clients_write(release, tmp_path):
    with (
        LocalCluster(directory=tmp_path, command=serve_of(release)) as older,
        closing(LocalCluster(directory=tmp_path)) as newer,
    ):
        assert f"event=started version={LAST} " in older.nodes[1].log_path.read_text()
        asyncio.run(play(older, newer))
        index, digest = ask(newer, 1, "RAFT DIGEST")
        for node in (2, 3):
            assert ask(newer, node, f"RAFT DIGEST {index}") == [index, digest]


@pytest.mark.parametrize(
    "version",
    [pytest.param(one, marks=pytest.mark.extra if one == "0.6.0" else pytest.mark.long) for one in RELEASES],
)
def test_a_cluster_of_any_release_that_was_killed_under_load_starts_with_this_one(version, tmp_path):
    command = serve_of(sources(version, tmp_path / "release"))
    stop = threading.Event()
    with LocalCluster(directory=tmp_path / "data", command=command) as older:
        appenders = [Appender(server, server.encode(), stop) for server in older.servers]
        for appender in appenders:
            appender.start()
        try:
            let_write(appenders)
            for node in older.nodes:
                older.kill(node)
        finally:
            stop.set()
        for appender in appenders:
            appender.join(30)
    with LocalCluster(directory=tmp_path / "data") as newer:
        index, digest = ask(newer, 1, "RAFT DIGEST")
        for node in newer.nodes:
            assert ask(newer, node, f"RAFT DIGEST {index}") == [index, digest]
            status = ask(newer, node, "RAFT STATUS")
            assert status[status.index(b"feature_level") + 1] >= OLDEST_SERVED
        for one in appenders:
            assert one.acknowledged >= APPENDS
            found = ask(newer, 1, f"GET {one.key.decode()}")
            assert found in (expected(one.acknowledged), expected(one.acknowledged + 1))


@pytest.mark.slow
def test_the_release_opens_what_this_version_has_written_beside_it(release, tmp_path):
    """Until all members are upgraded, a node can go back with its log and its state."""
    with (
        LocalCluster(directory=tmp_path, command=serve_of(release)) as older,
        closing(LocalCluster(directory=tmp_path)) as newer,
    ):
        older.stop(1)
        newer.start(1)
        newer.wait_ready()
        assert ask(newer, 1, "SET state 1 EX 3600") == b"OK"
        assert "needs a newer feature level" in str(ask(newer, 1, "ACL SETUSER ada db=1"))
        assert ask(newer, 1, "ACL SETUSER ada on &news") == b"OK"
        assert ask(newer, 1, "RAFT SNAPSHOT") == b"OK"
        tables = newer.nodes[1].data_dir / "group-0/state"
        wait_until(lambda: any(tables.rglob("*.sst")), 30, "it has written its state")
        assert ask(newer, 1, "SET log 2") == b"OK"
        newer.stop(1)
        older.start(1)
        older.wait_ready()
        assert ask(older, 1, "MGET state log") == [b"1", b"2"]
        index, digest = ask(older, 2, "RAFT DIGEST")
        assert ask(older, 1, f"RAFT DIGEST {index}") == [index, digest]


@pytest.mark.extra
@pytest.mark.parametrize("has_secret", [False, True])
def test_nodes_with_a_password_meet_those_of_the_last_release(release, tmp_path, has_secret):
    (secret := tmp_path / "secret").write_text("s" * 64)
    secret.chmod(0o600)
    settings = {"peer-secret-file": str(secret)} if has_secret else {}
    how = {"directory": tmp_path, "password": "the password", "settings": settings}
    with LocalCluster(command=serve_of(release), **how) as older, closing(LocalCluster(**how)) as newer:
        for node in older.nodes:
            older.stop(node)
            newer.start(node)
            newer.wait_ready()  # which takes a connection in each direction


@pytest.mark.slow
def test_the_release_refuses_the_data_and_the_backup_of_the_next_level(release, tmp_path):
    fixture, state, records = Path(__file__).parent / "level-8", 10, 7
    unpack(fixture / "node.tar.xz", tmp_path)
    start = f"import sys; sys.path.insert(0, {str(release)!r}); from balsadb.cli.main import main; main()"
    for words, said in (
        (["inspect", tmp_path / "data"], f"has version {state + 1} and this BalsaDB reads version {state}"),
        (
            ["backup", "--verify", fixture / "backup.balsa"],
            f"have version {records + 1}, and this program knows {records}",
        ),
    ):
        done = subprocess.run([sys.executable, "-P", "-c", start, *words], capture_output=True, check=False)
        assert done.returncode
        assert said in " ".join((done.stdout + done.stderr).decode().split())
