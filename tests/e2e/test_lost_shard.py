"""A shard whose disks are lost starts again while the others serve, and shards follow new addresses."""

from __future__ import annotations

import shutil
import threading
import time
from contextlib import ExitStack, closing

import pytest
import redis

from balsadb import BlockingClerk
from balsadb.errors import UsageError
from balsadb.storage.backup.into_shard import writing_first_state
from balsadb.storage.directory.datadir import FIRST_STATE_TEMPORARY
from balsadb.storage.io.files import OsFiles
from balsadb.testing import LocalCluster, free_ports
from e2e.splits import fill, restored, split
from e2e.test_backup import balsadb, succeed
from e2e.test_replaced_home import KEY, answer, connect, wait_for
from kit.waiting import wait_until


def lose(shard: LocalCluster, keep_in) -> None:
    shard.kill()
    for node in shard.nodes.values():
        shutil.move(node.data_dir, keep_in / f"old-{node.id}")
        node.data_dir.mkdir()


def abandon(home: LocalCluster, name: str, *flags: object) -> list[object]:
    """Abandon a shard on its first node, and return the confirmed command."""
    directory = home.shards[name].nodes[1].data_dir
    command = ["shard", "abandon", name, "--data-dir", directory, "--servers", home.servers[0], *flags]
    command += balsadb(*command).stdout.split()[-2:]
    succeed(*command)
    return command


@pytest.mark.extra
def test_a_lost_shard_starts_empty_and_its_old_nodes_never_serve_again(tmp_path):
    with LocalCluster(1) as home, BlockingClerk(home.servers, db=1, timeout=60) as clerk:
        cache = split(home, "cache", 1, nodes=3)
        clerk.put(KEY, "old")
        revision = clerk.revision()
        with clerk.lock("lock") as lock:
            token = lock.token
        refusal = balsadb("shard", "abandon", "cache", "--data-dir", tmp_path, "--servers", home.servers[0])
        assert "still has the data" in refusal.stderr
        lose(cache, tmp_path)
        cache.start(1)
        command = abandon(home, "cache")
        assert balsadb(*command).returncode
        assert clerk.get(KEY) is None
        clerk.put(KEY, "new")
        assert clerk.revision() > revision
        with clerk.lock("lock") as lock:
            assert lock.token > token
        clerk.execute("ACL", "SETUSER", "ada", "on")
        succeed("backup", tmp_path / "backup", "--servers", home.servers[0])

        for number in 2, 3:
            cache.nodes[number].data_dir.rmdir()
            shutil.move(tmp_path / f"old-{number}", cache.nodes[number].data_dir)
        cache.start()

        def have_joined() -> bool:
            answers = {answer(server) for server in cache.servers}
            assert "b'old'" not in answers
            return answers == {"b'new'"}

        wait_until(have_joined, 90, "the old nodes to join")
        assert (cache.nodes[2].data_dir / "former/META").exists()


@pytest.mark.extra
def test_a_node_that_starts_while_its_shard_is_being_abandoned_waits_for_the_command(tmp_path):
    with LocalCluster(1) as home, BlockingClerk(home.servers, db=1, timeout=60) as clerk:
        cache = split(home, "cache", 1)
        node = cache.nodes[1]
        lose(cache, tmp_path)

        def start_while_locked() -> None:
            node.log_path.unlink()
            with closing(OsFiles().lock(f"{node.data_dir}/LOCK")):
                cache.start()
                wait_until(lambda: "another process" in node.log_tail(), 60, "the node to meet the lock")

        start_while_locked()  # the command is writing the first state
        wait_until(lambda: "has no data" in node.log_tail() or not node.running, 60, "the node to go on")
        assert node.running, node.log_tail()

        cache.kill()
        abandon(home, "cache")
        start_while_locked()  # it has just published it
        cache.wait_ready()
        clerk.put(KEY, "new")
        assert clerk.get(KEY) == b"new"


def test_the_command_waits_for_a_node_that_tries_its_directory(tmp_path):
    trying = threading.Timer(0.2, OsFiles().lock(f"{tmp_path}/LOCK").close)
    trying.start()
    with writing_first_state(OsFiles(), str(tmp_path), None):
        assert (tmp_path / FIRST_STATE_TEMPORARY).exists()
    trying.join()


def test_the_command_refuses_a_directory_that_stays_locked(tmp_path, monkeypatch):
    monkeypatch.setattr("balsadb.storage.backup.into_shard.LOCK_SECONDS", 0.1)
    with (
        closing(OsFiles().lock(f"{tmp_path}/LOCK")),
        pytest.raises(UsageError, match="another process uses"),
        writing_first_state(OsFiles(), str(tmp_path), None),
    ):
        pass


@pytest.mark.extra
def test_a_part_of_a_spread_database_starts_from_a_backup_with_todays_users(tmp_path):
    with LocalCluster(1) as home, BlockingClerk(home.servers, db=1, timeout=60) as clerk:
        contact = "--servers", home.servers[0]
        fill(home.servers, 0, 1)
        clerk.put(KEY, "saved")
        clerk.rpush(f"{{{KEY}}}list", *range(2000))
        clerk.execute("ACL", "SETUSER", "gone", "on")
        half = home.start_shard("half", 1)
        half.wait_ready()
        succeed("shard", "spread", "half", "--database", 1, "--force", *contact)
        succeed("backup", tmp_path / "backup", *contact)
        keys = clerk.execute("DBSIZE")
        clerk.put(KEY, "given up")
        clerk.put("b", "at home")
        clerk.execute("ACL", "DELUSER", "gone")
        succeed("shard", "limit", "--database", 1, "--maxmemory", "8mb", "--policy", "volatile-ttl", *contact)
        lose(half, tmp_path)
        with ExitStack() as stack:
            staging = restored(stack, tmp_path / "backup", tmp_path / "staging")
            succeed("backup", tmp_path / "foreign", "--servers", staging.servers[0])
        foreign = "--data-dir", half.nodes[1].data_dir, "--from", tmp_path / "foreign"
        assert "another cluster" in balsadb("shard", "abandon", "half", *foreign, *contact).stderr
        abandon(home, "half", "--from", tmp_path / "backup")
        half.start()
        assert (clerk.get(KEY), clerk.get("b")) == (b"saved", b"at home")
        assert clerk.lrange(f"{{{KEY}}}list", 0, -1) == [b"%d" % number for number in range(2000)]
        assert clerk.execute("DBSIZE") == keys + 1
        assert answer(half.servers[0], command=("ACL", "USERS")) == "[b'default']"
        limits = balsadb("shard", "limit", "--database", 1, *contact).stdout
        assert "a limit of 8mb, and the policy volatile-ttl" in limits
        clerk.put(KEY, "new")
        half.restart(1)
        wait_for("new", half)
        assert "db0" not in answer(half.servers[0], command=("INFO", "keyspace"))


@pytest.mark.extra
@pytest.mark.parametrize("action", ["split", "spread"])
def test_a_shard_that_has_started_again_obeys_maxmemory_and_its_policy(tmp_path, action):
    with LocalCluster(1) as home:
        contact = "--servers", home.servers[0]
        shard = home.start_shard("lost", 1)
        shard.wait_ready()
        succeed("shard", action, "lost", "--database", 1, "--force", *contact)
        limited = [shard] if action == "split" else [shard, home]

        def configure(limit: str, policy: str) -> str:
            for one in limited:
                with connect(one.servers[0]) as client:
                    client.config_set("maxmemory", limit, "maxmemory-policy", policy)
            return balsadb("shard", "limit", "--database", 1, *contact).stdout

        before = configure("8mb", "allkeys-lru")
        succeed("backup", tmp_path / "backup", *contact)
        lose(shard, tmp_path)
        abandon(home, "lost", "--from", tmp_path / "backup")
        shard.start()
        shard.wait_ready()
        wait_until(
            lambda: balsadb("shard", "limit", "--database", 1, *contact).stdout == before,
            60,
            "the old limits",
        )
        assert "no limit, and the policy noeviction" in configure("0", "noeviction")


@pytest.mark.long
def test_a_partial_backup_keeps_its_limit_if_no_other_part_of_the_database_answers(tmp_path):
    with LocalCluster(1) as home:
        contact = "--servers", home.servers[0]
        fill(home.servers, 1)
        cache = split(home, "cache", 1)
        half = home.start_shard("half", 1)
        half.wait_ready()
        succeed("shard", "spread", "half", "--database", 1, "--force", *contact)
        succeed("shard", "limit", "--database", 1, "--maxmemory", "8mb", "--policy", "allkeys-lru", *contact)
        cache.kill()
        succeed("backup", tmp_path / "backup", "--without", "cache", *contact)
        lose(half, tmp_path)
        abandon(home, "half", "--from", tmp_path / "backup")
        for shard in half, cache:
            shard.start()
            shard.wait_ready()
        assert "a limit of 8mb" in balsadb("shard", "limit", "--database", 1, *contact).stdout


@pytest.mark.long
def test_a_node_that_was_only_frozen_acknowledges_nothing_when_it_resumes(tmp_path):
    with LocalCluster(1) as home:
        cache = split(home, "cache", 1)
        with connect(cache.servers[0]) as client:
            assert client.set(KEY, "old")
            connection = client.connection_pool.get_connection()
            cache.pause(1)
            abandon(home, "cache", "--data-dir", tmp_path)
            connection.send_command("SET", KEY, "lost")
            home.pause(1)
            cache.resume(1)
            time.sleep(0.3)  # the node would answer in this time, which is less than it waits for home
            home.resume(1)
            with pytest.raises(redis.RedisError):
                connection.read_response()


@pytest.mark.extra
def test_shards_that_all_restart_at_other_client_ports_find_each_other():
    with LocalCluster(1) as home:
        fill(home.servers, 1, 2)
        shards = [home, split(home, "one", 1), split(home, "two", 2)]
        ports = free_ports(3, "127.0.0.1")
        for shard, port in zip(shards, ports, strict=True):
            shard.stop()
            shard.nodes[1].client_address = f"127.0.0.1:{port}"
        shards[1].settings["join"] = home.servers[0]
        shards[2].settings["join"] = shards[1].servers[0]
        for shard in shards:
            shard.start()
        home.wait_ready()
        for database in 1, 2:
            with BlockingClerk(home.servers, db=database, timeout=60) as clerk:
                assert clerk.get("text") == b"%d" % database
