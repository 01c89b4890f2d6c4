"""A cluster of each release is upgraded node by node while clients write and read (docs/upgrading.md).

With BALSADB_UPGRADE_SECONDS they do so for that much longer before and after each node's turn.
"""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
import threading
import time
from contextlib import closing
from pathlib import Path

import hiredis
import pytest

from balsadb import Clerk
from balsadb.testing import LocalCluster
from compatibility.releases import LAST, LAST_WITHOUT_FINISH, RELEASES, serve_of, sources
from e2e.load import Appender, Connection, expected
from installed import unpack
from kit.waiting import wait_until

CALLS_ITSELF = {"0.4.0": "0.3.0"}
FIRST = "0.1.0"
TIERS = {LAST_WITHOUT_FINISH: pytest.mark.extra, LAST: pytest.mark.promise}
"""The upgrades that CI runs."""
SECONDS = float(os.environ.get("BALSADB_UPGRADE_SECONDS", "0"))
APPENDS = 20
"""What each client gets done, at least, before and after a node's turn."""
NEW = {
    "HSET hash field value": 1,
    "LPUSH list a b": 2,
    "SADD set a b": 2,
    "ZADD sorted-set 1 a": 1,
    "XADD stream 1-1 field value": b"1-1",
    "PUBLISH news hello": 0,
    "EVAL return(redis.call('LLEN',KEYS[1])) 1 list": 2,
}
"""Commands that the first release does not know, with the answers of today."""
HELD_BACK = re.compile(r"TRYAGAIN node (\d) runs an older version")


@pytest.fixture
def release(version, tmp_path_factory) -> Path:
    """Return the sources of the release."""
    return sources(version, tmp_path_factory.mktemp("release"))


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


def upgrade(older: LocalCluster, newer: LocalCluster, version: str) -> list[Appender]:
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
            if version == FIRST or node == len(older.nodes):
                check_new_commands(newer, node)
            if version == "0.4.0":
                check_sessions(newer, node)
            let_write(some)
        finally:
            stop.set()
        for appender in some:
            appender.join(30)
        appenders += some
    return appenders


def check_new_commands(cluster: LocalCluster, node: int) -> None:
    """Nodes are upgraded in their order. Those behind `node` hold the new commands back."""
    for command, answer in NEW.items():
        if node < len(cluster.nodes):
            refusal = ask(cluster, node, command)
            assert isinstance(refusal, hiredis.ReplyError)
            named = HELD_BACK.match(str(refusal))
            assert named, refusal
            assert int(named[1]) > node
        else:
            wait_until(lambda: not is_held_back(cluster, node), 10, "the nodes agree on the new commands")
            assert ask(cluster, node, command) == answer


def check_sessions(cluster: LocalCluster, node: int) -> None:
    """A user without permissions can open a session only once the last node is upgraded."""
    assert ask(cluster, node, "ACL SETUSER nobody on nopass") == b"OK"
    with closing(Connection(cluster.nodes[node].client_address)) as connection:
        assert connection.call(b"AUTH", b"nobody", b"any") == b"OK"

        def is_refused() -> bool:
            return "NOPERM" in str(connection.call(b"SESSION", b"OPEN", b"nonce", b"60000"))

        if node < len(cluster.nodes):
            assert is_refused()
        else:
            wait_until(lambda: not is_refused(), 10, "the cluster is at level 5")


def is_held_back(cluster: LocalCluster, node: int) -> bool:
    return "TRYAGAIN" in str(ask(cluster, node, "HLEN hash"))


async def play(older: LocalCluster, newer: LocalCluster, version: str) -> None:
    stop = threading.Event()
    clerks = [asyncio.create_task(work(older.servers, number, stop)) for number in range(4)]
    try:
        appenders = await asyncio.to_thread(upgrade, older, newer, version)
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
@pytest.mark.parametrize(
    "version", [pytest.param(one, marks=TIERS.get(one, pytest.mark.long)) for one in RELEASES]
)
def test_a_cluster_is_upgraded_node_by_node_while_clients_write(version, release, tmp_path):
    with (
        LocalCluster(directory=tmp_path, command=serve_of(release)) as older,
        closing(LocalCluster(directory=tmp_path)) as newer,
    ):
        assert (
            f"event=started version={CALLS_ITSELF.get(version, version)} "
            in older.nodes[1].log_path.read_text()
        )
        if version == FIRST:
            assert "unknown command" in str(ask(older, 1, "HSET hash field value"))
        asyncio.run(play(older, newer, version))
        index, digest = ask(newer, 1, "RAFT DIGEST")
        for node in (2, 3):
            assert ask(newer, node, f"RAFT DIGEST {index}") == [index, digest]


@pytest.mark.slow
@pytest.mark.parametrize(
    "version", [pytest.param(one, marks=() if one in TIERS else pytest.mark.extra) for one in RELEASES]
)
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
@pytest.mark.parametrize("version", [LAST])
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
@pytest.mark.parametrize(
    ("version", "later", "state", "records"),
    [("0.4.0", "v0.5.0", 7, 4), ("0.6.0", "v0.7.0", 9, 6), ("0.7.0", "level-8", 10, 7)],
)
def test_the_release_refuses_the_data_and_the_backup_of_the_next_level(
    release, later, state, records, tmp_path
):
    fixture = Path(__file__).parent / later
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
