"""A cluster of the last release is upgraded, goes back, and is upgraded for good (docs/upgrading.md)."""

from __future__ import annotations

import json
import subprocess
import sys
import urllib.request
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

import pytest

from balsadb import BlockingClerk
from balsadb.kv.protocol.features import NEWEST, OLDEST_SERVED
from balsadb.storage.backup.file import verify_backup
from balsadb.testing import LocalCluster
from compatibility.releases import LAST, python_of, serve_of, sources
from compatibility.test_upgrade import ask
from compatibility.test_upgrade_to_shards import appended, appending
from e2e.splits import all_data, fill, split
from e2e.test_ancestors import lineage
from e2e.test_backup import balsadb, succeed
from kit.waiting import wait_until
from local_proxy import local_proxy

pytestmark = pytest.mark.slow


@pytest.fixture
def release(tmp_path_factory):
    return sources(LAST, tmp_path_factory.mktemp("release"))


def of_release(release, *words):
    start = f"import sys; sys.path.insert(0, {str(release)!r}); from balsadb.cli.main import main; main()"
    return subprocess.run(
        [sys.executable, "-P", "-c", start, *map(str, words)], capture_output=True, text=True
    )


def facts(cluster, node):
    words = ask(cluster, node, "RAFT STATUS")
    return dict(zip(words[::2], words[1::2], strict=True))


def checkpoint(cluster):
    for node in cluster.nodes:
        applied = facts(cluster, node)[b"applied_index"]
        assert ask(cluster, node, "RAFT SNAPSHOT") == b"OK"
        wait_until(lambda n=node, a=applied: facts(cluster, n)[b"snapshot_index"] >= a, 60, "it checkpoints")


def state(servers):
    found = json.loads(succeed("upgrade", "status", "--json", "--timeout", 20, *servers))
    return found["level"], found["finished"], found["can_go_back"]


def exchange(running, other, let_write=lambda: None, nodes=None):
    """Restart nodes one at a time as those of `other`, which may have run before."""
    for node in nodes or running.nodes:
        let_write()
        running.stop(node)
        other.start(node)
        wait_until(partial(is_ready, other, node), 60, "it is ready")


def is_ready(cluster, node):
    with suppress(OSError):
        return facts(cluster, node)[b"ready"]


def twin(stack, older, **settings):
    """Return the same nodes, with this version."""
    newer = LocalCluster(len(older.nodes), directory=older.directory, settings={**older.settings, **settings})
    return stack.enter_context(closing(newer))


def logged(cluster, text, times=1):
    logs = [one.log_path for one in cluster.nodes.values()]
    wait_until(lambda: all(log.read_text().count(text) >= times for log in logs), 30, text)


@pytest.mark.promise
def test_a_cluster_goes_back_whole_until_its_upgrade_is_finished(release, tmp_path):
    """All the while, today's Clerk and the release's proxy write."""
    counts = {(database, key): 0 for database in range(2) for key in (b"appended", b"proxied")}
    with ExitStack() as stack:
        older = stack.enter_context(LocalCluster(directory=tmp_path / "data", command=serve_of(release)))
        newer = twin(stack, older)
        servers = "--servers", ",".join(older.servers)
        fill(older.servers, 0, 1)
        before = all_data(older)
        proxy = stack.enter_context(local_proxy(older.servers, python=python_of(release)))
        with appending(older.servers, counts, proxy.port) as let_write:
            exchange(older, newer, let_write)
            logged(newer, "the upgrade is not finished")
            checkpoint(newer)
            assert state(servers) == (OLDEST_SERVED, False, True)
            for command in "status", "doctor":
                assert "balsadb upgrade finish" in balsadb(command, "--timeout", 20, *servers).stdout
            with urllib.request.urlopen(f"http://{newer.nodes[1].http_address}/metrics", timeout=30) as page:
                assert f"\nbalsadb_feature_level {OLDEST_SERVED}.0\n" in page.read().decode()

            exchange(newer, older, nodes=[3])
            refused = balsadb("upgrade", "finish", *servers)
            assert refused.returncode
            assert f"node 3 still runs {LAST}" in refused.stderr
            for node in 1, 2:
                assert str(ask(newer, node, "RAFT FINISH")).startswith("TRYAGAIN")
            exchange(newer, older, let_write, nodes=[1, 2])
            checkpoint(older)

            exchange(older, newer, let_write)
            logged(newer, "the upgrade is not finished", times=2)  # only such a node logs the end of it
            for _ in range(2):
                assert "the upgrade is finished" in succeed("upgrade", "finish", *servers)
            logged(newer, "the upgrade is finished")
            assert state(servers) == (NEWEST, True, False)
            let_write()
        assert all_data(newer) == before | appended(counts)
        succeed("digest", *servers)
        checkpoint(newer)
        newer.stop(1)
        refused = of_release(release, "inspect", newer.nodes[1].data_dir)
        assert "reads version 10" in " ".join((refused.stdout + refused.stderr).split())


@pytest.mark.extra
def test_a_setting_finishes_the_upgrade_with_the_last_node(release, tmp_path):
    with ExitStack() as stack:
        older = stack.enter_context(LocalCluster(directory=tmp_path, command=serve_of(release)))
        newer = twin(stack, older, **{"auto-finish-upgrades": True})
        for node in older.nodes:
            for one in range(1, node):
                assert facts(newer, one)[b"feature_level"] == OLDEST_SERVED
            older.stop(node)
            newer.start(node)
            newer.wait_ready()
        wait_until(lambda: facts(newer, 1)[b"feature_level"] == NEWEST, 60, "the level rises")


@pytest.mark.extra
def test_a_cluster_that_never_finished_the_last_upgrade_rises_with_its_first_new_node(release, tmp_path):
    counts = {(database, b"appended"): 0 for database in range(2)}
    with ExitStack() as stack:
        older = LocalCluster(directory=tmp_path / "data", command=serve_of(release))
        stack.callback(older.close)
        for node in older.nodes:
            backup = Path(__file__).parent / "v0.6.0/backup.balsa"
            assert of_release(release, "restore", backup, *place_of(older, node)).returncode == 0
        older.start()
        older.wait_ready()
        newer = twin(stack, older)
        servers = "--servers", ",".join(older.servers)
        before = all_data(older)
        leader = facts(older, 1)[b"leader"]
        first, *others = sorted(older.nodes, key=lambda node: node == leader)
        with appending(older.servers, counts) as let_write:
            let_write()
            status = facts(older, leader)
            assert status[b"feature_level"] == 6
            exchange(older, newer, nodes=[first])
            assert facts(older, leader)[b"feature_level"] == OLDEST_SERVED
            wait_until(lambda: facts(newer, first)[b"first_index"] > status[b"last_index"], 60, "it compacts")
            succeed("digest", *servers)
            exchange(older, newer, let_write, nodes=others)
            assert state(servers) == (OLDEST_SERVED, False, True)
            exchange(newer, older, let_write)
            exchange(older, newer, let_write)
            succeed("upgrade", "finish", *servers)
            let_write()
        assert all_data(newer) == before | appended(counts)
        succeed("digest", *servers)


def place_of(cluster, node):
    members = ",".join(f"{one.id}={one.peer_address}" for one in cluster.nodes.values())
    return "--id", node, "--cluster", members, "--data-dir", cluster.nodes[node].data_dir


@pytest.mark.long
def test_the_release_reads_files_that_name_ancestors(release, tmp_path):
    with ExitStack() as stack:
        newer = stack.enter_context(closing(LocalCluster(directory=tmp_path / "data")))
        servers = "--servers", ",".join(newer.servers)
        for node in newer.nodes:
            succeed("restore", Path(__file__).parent / f"v{LAST}/backup.balsa", *place_of(newer, node))
        newer.start()
        newer.wait_ready()
        older = LocalCluster(directory=tmp_path / "data", command=serve_of(release))
        stack.callback(older.close)
        assert lineage(newer.servers[0])[1]
        assert state(servers) == (OLDEST_SERVED, False, True)
        before = all_data(newer)
        exchange(newer, older, nodes=[3])  # it finds the ancestors in its log
        checkpoint(newer)
        succeed("digest", *servers)
        succeed("backup", tmp_path / "file", *servers)
        assert verify_backup(str(tmp_path / "file")).info.ancestors
        for node in 2, 1:  # these find them in their state
            exchange(newer, older, nodes=[node])
            succeed("digest", *servers)
        assert all_data(older) == before

        restored = LocalCluster(1, directory=tmp_path / "restored", command=serve_of(release))
        done = of_release(release, "restore", tmp_path / "file", *place_of(restored, 1))
        assert done.returncode == 0, done.stderr
        assert all_data(stack.enter_context(restored)) == before


def send_snapshot(leading, lagging, node):
    """Stop a node until the others have compacted their logs, and start it as one of `lagging`."""
    last = facts(leading, node)[b"last_index"]
    leading.stop(node)
    others = [one for one in leading.nodes if one != node]
    with BlockingClerk([leading.nodes[one].client_address for one in others], db=3, timeout=60) as clerk:

        def is_compacted():
            for _ in range(8):
                clerk.put("large", b"x" * 2**20)
            return all(facts(leading, one)[b"first_index"] > last + 50 for one in others)

        wait_until(is_compacted, 120, "the logs are compacted")
        clerk.delete("large")
    log = lagging.nodes[node].log_path
    installs = log.read_text().count("event=state-installed")
    exchange(leading, lagging, nodes=[node])
    assert log.read_text().count("event=state-installed") > installs


@pytest.mark.long
@pytest.mark.timeout(900)
def test_shards_an_index_a_snapshot_and_a_backup_go_back_too(release, tmp_path):
    counts = {(database, b"appended"): 0 for database in range(2)}
    field = "$.total", "AS", "total", "NUMERIC"
    search = "FT.SEARCH", "orders", "@total:[5 7]", "NOCONTENT", "SORTBY", "total"
    with ExitStack() as stack:
        settings = {"snapshot-log-bytes": "4MiB"}
        home = LocalCluster(directory=tmp_path / "data", command=serve_of(release), settings=settings)
        stack.enter_context(home)
        fill(home.servers, 0, 1)
        olders = [home, split(home, "cache", 1, nodes=3)]
        newers = [twin(stack, older) for older in olders]
        servers = "--servers", ",".join(home.servers)
        clerk = stack.enter_context(BlockingClerk(home.servers, db=1, timeout=60))
        clerk.execute("FT.CREATE", "orders", "ON", "JSON", "PREFIX", 1, "order:", "SCHEMA", *field)
        with appending(home.servers, counts) as let_write:
            for older, newer in zip(olders, newers, strict=True):
                exchange(older, newer, let_write)
            for number in range(10):
                clerk.execute("JSON.SET", f"order:{number}", "$", json.dumps({"total": number}))
            for newer in newers:
                checkpoint(newer)
            assert state(servers) == (OLDEST_SERVED, False, True)
        before = all_data(*newers)
        succeed("backup", tmp_path / "file", *servers)
        with appending(home.servers, counts) as let_write:
            send_snapshot(newers[0], home, 3)  # from this version to the release
            exchange(home, newers[0], nodes=[3])
            for older, newer in zip(olders, newers, strict=True):
                exchange(newer, older, let_write)
            assert all_data(*olders).keys() == before.keys()
            for older, newer in zip(olders, newers, strict=True):
                exchange(older, newer, let_write)
            succeed("upgrade", "finish", *servers)
            let_write()
        assert {facts(newer, node)[b"feature_level"] for newer in newers for node in newer.nodes} == {NEWEST}
        assert all_data(*newers) == before | appended(counts)
        assert clerk.execute(*search) == [3, b"order:5", b"order:6", b"order:7"]
        succeed("digest", *servers)

        restored = LocalCluster(1, directory=tmp_path / "restored", command=serve_of(release))
        done = of_release(release, "restore", tmp_path / "file", *place_of(restored, 1))
        assert done.returncode == 0, done.stderr
        assert all_data(stack.enter_context(restored)) == before
