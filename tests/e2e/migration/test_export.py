"""`balsadb export`."""

import os

import pytest
import redis as redis_py

from balsadb.client.blocking import BlockingClerk
from balsadb.client.config.credentials import make_credentials
from balsadb.client.tools.contact import Contact
from balsadb.errors import UsageError
from balsadb.kv.rdb.payload import unseal
from balsadb.migration import files
from balsadb.migration.files import exporting
from balsadb.migration.files.rdb_writing import new_file
from balsadb.migration.live import copying
from balsadb.migration.target import Target
from e2e.migration.made_files import (
    FAR_MS,
    LIBRARY,
    PATIENCE_SECONDS,
    export,
    import_path,
    key,
    rdb,
    select,
    text,
)
from e2e.migration.migrating import fill, url_without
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


def test_functions_that_the_user_may_not_read_are_named(new, tmp_path, capsys):
    new.set("a", "1")
    contact = Contact(url_without(new, "-function", "-memory"), make_credentials("few", "secret"))
    assert not files.export(str(tmp_path / "out.rdb"), contact, PATIENCE_SECONDS)
    assert text("a", b"1") in (tmp_path / "out.rdb").read_bytes()
    assert "not exported: the functions: NOPERM" in capsys.readouterr().err


def test_no_key_comes_twice_when_a_scan_goes_back(cluster, new, tmp_path, monkeypatch):
    """As it does on a node that does not know the cursor."""
    new.mset({f"key{number:02}": "1" for number in range(30)})
    execute, cursors = BlockingClerk.execute, []

    def forgetful(clerk, *words):
        if words[0] == "SCAN":
            cursors.append(words[1])
            words = ("SCAN", int(words[1]) ^ (len(cursors) == 3), *words[2:])
        return execute(clerk, *words)

    monkeypatch.setattr(exporting, "SCAN_KEYS_MAX", 7)
    monkeypatch.setattr(BlockingClerk, "execute", forgetful)
    assert export(cluster, tmp_path / "dump.rdb")
    keys = [text(f"key{number:02}", b"1") for number in range(30)]
    assert (tmp_path / "dump.rdb").read_bytes() == rdb(select(0), *keys, header=b"REDIS0009")
    assert len(cursors) == 7


def test_a_key_that_expires_while_it_is_read_does_not_live_for_ever(cluster, new, tmp_path, monkeypatch):
    new.set("a", "1", pxat=FAR_MS)
    run = Target.run

    def expiring(target, database, commands):
        return [-2 if reply == FAR_MS else reply for reply in run(target, database, commands)]

    monkeypatch.setattr(Target, "run", expiring)
    assert export(cluster, tmp_path / "dump.rdb")
    assert (tmp_path / "dump.rdb").read_bytes() == rdb(header=b"REDIS0009")


def test_two_exports_do_not_share_a_file(cluster, tmp_path):
    with new_file(str(tmp_path / "dump.rdb")), pytest.raises(UsageError, match="another export"):
        export(cluster, tmp_path / "dump.rdb")
    assert os.listdir(tmp_path) == ["dump.rdb"]


def test_a_large_collection_is_read_in_slices(cluster, new, tmp_path, monkeypatch):
    monkeypatch.setattr(exporting, "DUMP_BYTES_MAX", 10_000)
    new.rpush("l", *range(14_000))
    new.set("s", b"x" * 20_000)
    assert export(cluster, tmp_path / "dump.rdb")
    new.flushall()
    assert import_path(cluster, tmp_path / "dump.rdb")
    assert (new.llen("l"), new.lindex("l", -1), new.strlen("s")) == (14_000, b"13999", 20_000)
