"""Backups and recoveries of real clusters with shards."""

from __future__ import annotations

import json
import shutil
import threading
from contextlib import ExitStack, closing
from urllib.request import Request, urlopen

import pytest

import s3_server
from balsadb import BlockingClerk
from balsadb.storage.backup.file import verify_backup
from balsadb.storage.backup.listing import find_saved
from balsadb.testing import LocalCluster
from certificates import client_tls, server_settings
from e2e.splits import all_data, fill, restored, split
from e2e.test_backup import balsadb, succeed
from kit.waiting import wait_until
from spreads import await_sweeps

LIBRARY = "#!lua name=l\nredis.register_function('f', function() return 7 end)"


def get(node, path: str) -> bytes:
    request = Request(f"http://{node.http_address}{path}", headers={"Sec-Fetch-Site": "same-origin"})
    with urlopen(request, timeout=120) as response:
        return response.read()


def shards_of(path) -> list[str]:
    return [part.name for part in verify_backup(str(path)).info.shards]


@pytest.mark.extra
def test_one_backup_has_all_shards_or_there_is_none(tmp_path):
    with ExitStack() as stack:
        home = stack.enter_context(LocalCluster(1))
        fill(home.servers, 0, 1)
        cache = split(home, "cache", 1)
        fill(cache.servers, 1, 2)
        both = ",".join([*cache.servers, *home.servers])
        assert "shard    cache (1) as of entry" in succeed("backup", tmp_path / "file", "--servers", both)
        assert all_data(restored(stack, tmp_path / "file", tmp_path / "new")) == all_data(home, cache)

        cache.kill()
        done = balsadb("backup", tmp_path / "part", "--from", home.nodes[1].http_address, "--timeout", 1)
        assert done.returncode == 1
        assert "the shard cache gave no backup" in done.stderr
        assert sorted(path.name for path in tmp_path.iterdir()) == ["file", "new"]
        assert "--without cache" in done.stderr
        assert "balsadb shard abandon cache" in done.stderr
        said = succeed("backup", tmp_path / "part", "--servers", both, "--without", "cache")
        assert "missing  cache (1)" in said


@pytest.mark.long
def test_the_directories_of_two_machines_have_every_write_although_one_stopped_early(tmp_path):
    with ExitStack() as stack:
        home = stack.enter_context(LocalCluster(3))
        fill(home.servers, 0, 1)
        cache = split(home, "cache", 1, nodes=3)
        for shard in home, cache:
            shard.stop(1)
        fill(home.servers, 0, 1)
        expected = all_data(home, cache)
        for shard in home, cache:
            shard.kill()
        for id in 1, 2:
            shutil.copytree(home.nodes[id].data_dir, tmp_path / f"db{id}")
            shutil.copytree(cache.nodes[id].data_dir, tmp_path / f"db{id}/shards/cache")
        target = "--id", 1, "--cluster", "1=a:1", "--data-dir", tmp_path / "first"
        assert "MAY BE LOST" in balsadb("restore", tmp_path / "db1", *target).stderr
        succeed("restore", tmp_path / "db1", tmp_path / "db2", "--save", tmp_path / "file", *target)
        assert all_data(restored(stack, tmp_path / "file", tmp_path / "new")) == expected


@pytest.mark.long
@pytest.mark.parametrize(("lost", "kept"), [("cache", b"a"), ("more", b"b")])
def test_an_export_does_without_a_lost_part_of_a_spread_database(tmp_path, lost, kept):
    with LocalCluster(1) as home:
        with BlockingClerk(home.servers, db=1) as clerk:
            clerk.execute("MSET", "a", "value of a", "b", "value of b")
        cache = split(home, "cache", 1)
        more = cache.start_shard("more", 1)
        succeed("shard", "spread", "more", "--database", 1, "--force", "--servers", home.servers[0])
        await_sweeps(home, 3)
        (cache if lost == "cache" else more).kill()
        words = "export", tmp_path / "dump", "--servers", home.servers[0]
        assert "--without SHARD" in balsadb(*words, "--timeout", 1).stderr
        done = balsadb(*words, "--without", lost, "--timeout", 20)
        assert (done.returncode, "PARTIAL" in done.stderr, "has 1 keys" in done.stdout) == (1, True, True)
        assert b"value of " + kept in (tmp_path / "dump").read_bytes()


@pytest.mark.long
def test_backups_beside_splits_have_every_acknowledged_write_and_restore_for_another_split(tmp_path):
    counts, stop, made = dict.fromkeys(range(3), 0), threading.Event(), []

    def count(database: int) -> None:
        with BlockingClerk(home.servers, db=database, timeout=60) as clerk:
            while not stop.wait(0.02):
                counts[database] = clerk.increment("count")

    def back_up() -> None:
        while not stop.is_set():
            before, path = dict(counts), tmp_path / f"{len(made)}.balsa"
            # Newcomers are followers, so they are the first choice.
            made.append((before, path, balsadb("backup", path, "--servers", home.servers[0])))

    with ExitStack() as stack:
        home = stack.enter_context(LocalCluster(1))
        home.start_shard("cache", 1).wait_ready()
        home.start_shard("queue", 1).wait_ready()
        threads = [threading.Thread(target=count, args=[number]) for number in counts]
        threads.append(threading.Thread(target=back_up))
        for thread in threads:
            thread.start()
        try:
            for database, name in (1, "cache"), (2, "queue"):
                seen = len(made)
                wait_until(lambda seen=seen: len(made) > seen, 60, "a backup")
                split(home, name, database)
            seen = len(made)
            wait_until(lambda: len(made) > seen + 1, 60, "a backup")
        finally:
            stop.set()
            for thread in threads:
                thread.join(90)
        assert [done.stderr for _, _, done in made if done.returncode] == []
        assert (shards_of(made[0][1]), shards_of(made[-1][1])) == ([], ["home", "cache", "queue"])
        for before, path, _ in made[1:]:
            data = path.with_suffix(".data")
            succeed("restore", path, "--id", 1, "--cluster", "1=a:1", "--data-dir", data)
            for database, least in before.items():
                assert int(succeed("inspect", data, "--get", "count", "--db", database)) >= least

        new = restored(stack, made[-1][1], tmp_path / "new")
        whole = all_data(new)
        assert all_data(new, split(new, "cache", 2)) == whole


@pytest.mark.long
def test_every_way_to_a_backup_covers_all_shards(tmp_path, monkeypatch):
    with s3_server.serving() as variables, ExitStack() as stack:
        for name, value in variables.items():
            monkeypatch.setenv(name, value)
        settings = {"backup-dir": "s3://backups/scheduled", "backup-every": "3s", "backup-keep": 1}
        home = stack.enter_context(LocalCluster(1, settings=settings))
        fill(home.servers, 0, 1)
        cache = split(home, "cache", 1)
        with BlockingClerk(home.servers) as clerk:
            clerk.execute("FUNCTION", "LOAD", LIBRARY)

        def is_scheduled() -> bool:
            return any(one.info and one.info.shards for one in find_saved("s3://backups/scheduled"))

        wait_until(is_scheduled, 120, "a scheduled backup of all shards")
        home.stop()
        home.settings.clear()  # a node gives one backup at a time
        home.start()
        home.wait_ready()

        (tmp_path / "download").write_bytes(get(cache.nodes[1], "/backup"))
        assert shards_of(tmp_path / "download") == ["home", "cache"]
        ports = f"{cache.nodes[1].http_address},{home.nodes[1].http_address}"
        facts = json.loads(succeed("backup", "s3://backups/all.balsa", "--from", ports, "--json"))
        assert [shard["databases"][:2] for shard in facts["shards"]] == [[0, 2], [1]]
        assert json.loads(succeed("backup", "--verify", "s3://backups/all.balsa", "--json")) == facts
        new = restored(stack, "s3://backups/all.balsa", tmp_path / "new", nodes=2)
        assert all_data(new) == all_data(home, cache)
        succeed("digest", "--servers", ",".join(new.servers))


@pytest.mark.long
def test_home_takes_the_scheduled_backups_with_its_password_and_certificate(
    tmp_path, certificates, monkeypatch
):
    tls, password = client_tls(certificates), "a long enough password"
    variables = {"TLS_CA": tls.ca, "TLS_CERT": tls.cert, "TLS_KEY": tls.key, "PASSWORD": password}
    for name, value in variables.items():
        monkeypatch.setenv(f"BALSADB_{name}", value)
    (directory := tmp_path / "backups").mkdir()
    settings = {name.replace("_", "-"): value for name, value in server_settings(certificates).items()}
    settings |= {"backup-dir": str(directory), "backup-every": "3s", "backup-keep": 2}
    with LocalCluster(1, settings=settings, password=password, tls=tls) as home:
        cache = split(home, "cache", 1)

        def are_whole() -> bool:
            found = find_saved(str(directory))
            return len(found) == 2 and all(one.info and len(one.info.shards) == 2 for one in found)

        wait_until(are_whole, 120, "two backups of all shards")
        assert json.loads(get(cache.nodes[1], "/status"))["backup_age_limit_ms"] == 0
        assert "event=backup " not in cache.nodes[1].log_path.read_text()

        cache.kill()
        failure = b'balsadb_backup_problem{reason="the shard cache gave no backup'
        wait_until(lambda: failure in get(home.nodes[1], "/metrics"), 120, "a failure")
        infos = [one.info for one in find_saved(str(directory)) if one.info]
        assert [shard.name for shard in infos[0].missing] == ["cache"]
        assert len(infos[-1].shards) == 2


def recover(node, *flags) -> str:
    word = json.loads(succeed("recover", node.data_dir, "--json", *flags))["confirm"]
    return succeed("recover", node.data_dir, "--confirm", word, *flags)


@pytest.mark.long
@pytest.mark.parametrize("knows_newcomer", [True, False])
def test_a_parent_that_is_recovered_from_before_a_split_leaves_the_database_to_the_child(
    tmp_path, knows_newcomer
):
    with LocalCluster(1) as home:
        fill(home.servers, 0, 1)
        node = home.nodes[1]
        with BlockingClerk(home.servers) as clerk:
            for user in "fired", "stays":
                clerk.execute("ACL", "SETUSER", user, "on", ">a long enough password", "~*", "+@read")
        if knows_newcomer:
            home.start_shard("cache", 1).wait_ready()
        home.stop()
        shutil.copytree(node.data_dir, tmp_path / "old")
        home.start()
        home.wait_ready()
        cache = split(home, "cache", 1)
        with BlockingClerk(home.servers, db=1) as clerk:
            clerk.put("text", "newer")
            clerk.execute("FUNCTION", "LOAD", LIBRARY)
            clerk.execute("ACL", "DELUSER", "fired")
        expected = {key: value for key, value in all_data(home, cache).items() if key[0] != "function"}
        home.kill()
        shutil.rmtree(node.data_dir)
        (tmp_path / "old").rename(node.data_dir)

        flags = [] if knows_newcomer else ["--servers", cache.servers[0]]
        said = recover(node, "--force", *flags)
        assert "leaves database 1 to it" in said
        assert "the deleted user fired comes back" in said
        assert "user stays" not in said
        home.start()
        home.wait_ready()
        with BlockingClerk(home.servers, db=1) as clerk:
            assert clerk.get("text") == b"newer"
            wait_until(lambda: not clerk.execute("FUNCTION", "LIST"), 30, "the child loses the function too")
        assert all_data(home, cache) == expected


@pytest.mark.long
def test_a_recovered_child_is_found_at_its_one_address_and_backed_up(tmp_path):
    with LocalCluster(1) as home:
        fill(home.servers, 0, 1)
        cache = split(home, "cache", 1, nodes=2)
        with BlockingClerk(home.servers, db=1) as clerk:
            clerk.put("text", "newer")
        expected = all_data(home, cache)
        cache.kill()
        cache.forget(2)
        recover(cache.nodes[1])
        cache.start()
        cache.wait_ready()
        with closing(BlockingClerk(home.servers)) as clerk:

            def servers() -> list[str]:
                return json.loads(clerk.execute("RAFT", "SHARDS"))["map"]["shards"][1]["servers"]

            wait_until(lambda: servers() == cache.servers, 30, "home knows the new members")
        assert all_data(home, cache) == expected
        succeed("backup", tmp_path / "file", "--servers", home.servers[0])
        assert shards_of(tmp_path / "file") == ["home", "cache"]
