"""`balsadb export`."""

import os
from contextlib import ExitStack, contextmanager

import pytest
import redis as redis_py

from balsadb.client.blocking import BlockingClerk
from balsadb.errors import UsageError
from balsadb.kv.rdb.payload import unseal
from balsadb.migration import files
from balsadb.migration.files.rdb_writing import Writer, new_file
from balsadb.migration.live import copying
from balsadb.testing import LocalCluster
from e2e.migration.made_files import (
    FAR_MS,
    LIBRARY,
    export,
    import_path,
    key,
    rdb,
    select,
    sources,
    text,
)
from e2e.migration.migrating import fill, url_without
from e2e.splits import split
from e2e.test_backup import balsadb
from kit.waiting import wait_until
from kv.dumped import LATER
from real_redis import real_redis


def test_an_export_is_private_has_a_checksum_and_warns_of_appendonly(cluster, new, tmp_path, capsys):
    new.set("a", "1", pxat=FAR_MS)
    assert export(cluster, tmp_path / "dump.rdb")
    assert (tmp_path / "dump.rdb").read_bytes() == rdb(
        select(0), text("a", b"1", FAR_MS), header=b"REDIS0009"
    )
    assert (os.listdir(tmp_path), (tmp_path / "dump.rdb").stat().st_mode & 0o777) == (["dump.rdb"], 0o600)
    assert "with `appendonly yes` it ignores the file" in capsys.readouterr().out
    with pytest.raises(UsageError, match="exists already"):
        export(cluster, tmp_path / "dump.rdb")


@pytest.mark.parametrize(("server", "header"), [(None, b"REDIS0010"), ("redis-6.2", b"REDIS0009")])
def test_a_real_redis_loads_it(cluster, new, tmp_path, capsys, server, header):
    fill(new, 250)
    new.function_load(LIBRARY)
    assert export(cluster, tmp_path / "dump.rdb", server) == (server is None)
    assert (tmp_path / "dump.rdb").read_bytes().startswith(header)
    with real_redis(tmp_path, "--sanitize-dump-payload", "yes") as port:
        again = redis_py.Redis(port=port)
        assert sorted(again.keys()) == new.keys()
        assert all(copying.is_same(new.dump(name), again.dump(name)) for name in new.scan_iter())
        assert len(again.function_list()) == (server is None)
    assert ("not exported: the functions: redis-6.2 has none" in capsys.readouterr().err) == bool(server)


def test_fields_that_expire_need_a_choice(cluster, new, tmp_path, capsys):
    payload = bytes.fromhex(LATER["Valkey 9.1 hash with deadlines"][0])
    new.restore("h", 0, payload)
    with pytest.raises(UsageError, match=r"h has fields that expire.*--for"):
        export(cluster, tmp_path / "any")
    assert not os.listdir(tmp_path)
    assert export(cluster, tmp_path / "valkey", "valkey-9")
    assert (tmp_path / "valkey").read_bytes() == rdb(
        select(0), key("h", unseal(payload)), header=b"VALKEY080"
    )
    assert export(cluster, tmp_path / "redis", "redis-7.4")
    assert (tmp_path / "redis").read_bytes().startswith(b"REDIS0012\xfe\x00\x18")
    assert not export(cluster, tmp_path / "older", "valkey-8.1")
    assert (tmp_path / "older").read_bytes().startswith(b"REDIS0009\xfe\x00\x04")
    assert "not exported: h: its fields will not expire in valkey-8.1" in capsys.readouterr().err


def test_so_does_a_stream_entry_whose_size_the_servers_write_differently(cluster, new, tmp_path):
    new.xadd("s", {"a": "x" * 16_378})
    with pytest.raises(UsageError, match="--for"):
        export(cluster, tmp_path / "any")
    for server, size in ("redis-8.6", b"\x00\xff\xff"), ("redis-8.8", b"\x7f\xff"):
        assert export(cluster, tmp_path / server, server)
        assert b"xxx" + size + b"\x04\x01\xff" in (tmp_path / server).read_bytes()


@pytest.mark.parametrize("server", ["redis", "redis-4.0", "valkey-6", "keydb-7"])
def test_a_server_that_is_not_known_is_refused(cluster, tmp_path, server):
    with pytest.raises(UsageError, match=f"--for {server}"):
        export(cluster, tmp_path / "dump.rdb", server)


def test_a_user_who_may_not_read_every_key_gets_no_file(tmp_path):
    with LocalCluster(1, password=(password := "our long secret word")) as cluster:
        client = redis_py.Redis.from_url(f"redis://{cluster.servers[0]}", password=password)
        done = balsadb("export", tmp_path / "out.rdb", "--servers", url_without(client, "resetkeys", "~b"))
    assert (done.returncode, "NOPERM" in done.stderr, os.listdir(tmp_path)) == (1, True, []), done.stderr


def test_each_job_is_in_the_file_once_although_jobs_move_at_every_step(cluster, new, tmp_path, monkeypatch):
    new.rpush("waiting", *range(100))
    new.rpush("active", "first")
    new.mset({f"page {number}": 1 for number in range(50)})
    add_key = Writer.add_key

    def add_and_move(*arguments):
        add_key(*arguments)
        new.lmove("waiting", "active")

    monkeypatch.setattr(Writer, "add_key", add_and_move)
    assert export(cluster, tmp_path / "dump.rdb")
    assert new.llen("active") == 53
    with real_redis(tmp_path) as port, redis_py.Redis(port=port) as again:
        assert (again.llen("waiting"), again.llen("active")) == (100, 1)


def test_shards_are_of_one_moment_only_if_no_client_writes_between_their_snapshots(tmp_path, capsys):
    """Keys that expire don't matter."""
    with LocalCluster(1) as home, ExitStack() as stack:
        split(home, "cache", 1)
        here, there = (stack.enter_context(BlockingClerk(home.servers, db=number)) for number in (0, 1))
        here.execute("SET", "job", 1)
        rounds = []

        def export_with(name, write):
            @contextmanager
            def fetch(work):
                with sources(home).state(work) as state:
                    rounds.append(name)
                    write()
                    yield state

            return files.export(str(tmp_path / name), fetch)

        def come_and_go():
            there.execute("SET", "job", 1)
            there.execute("DEL", "job")

        assert not export_with("busy", come_and_go)
        assert "NOT OF ONE MOMENT" in capsys.readouterr().err
        there.execute("SET", "brief", 1, "PX", 1_000)
        assert export_with("quiet", lambda: wait_until(lambda: not there.execute("EXISTS", "brief")))
    assert rounds[:5] == ["busy"] * 3 + ["quiet"] * 2
    assert (tmp_path / "quiet").read_bytes() == rdb(select(0), text("job", b"1"), header=b"REDIS0009")
    assert sorted(os.listdir(tmp_path)) == ["busy", "quiet"]


def test_two_exports_do_not_share_a_file(cluster, tmp_path):
    with new_file(str(tmp_path / "dump.rdb")), pytest.raises(UsageError, match="another export"):
        export(cluster, tmp_path / "dump.rdb")
    assert os.listdir(tmp_path) == ["dump.rdb"]


def test_values_of_many_pages_are_whole(cluster, new, tmp_path):
    new.rpush("l", *range(14_000))
    new.set("s", b"x" * 2_000_000)
    new.append("s", b"y")
    assert export(cluster, tmp_path / "dump.rdb")
    new.flushall()
    assert import_path(cluster, tmp_path / "dump.rdb")
    assert (new.llen("l"), new.lindex("l", -1), new.strlen("s")) == (14_000, b"13999", 2_000_001)
