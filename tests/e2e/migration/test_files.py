"""`balsadb import FILE` and `balsadb export`."""

import pytest
import redis as redis_py

from balsadb.cli.contact import Contact
from balsadb.cli.migration import copying, files, rdb_file, slices, target
from balsadb.client.credentials import make_credentials
from balsadb.errors import CommandError, DataError, UsageError
from e2e.migration.migrating import fill, port_of, url_without
from real_redis import real_redis


@pytest.mark.parametrize("sliced", [False, True])
def test_files_of_redis_are_read_and_written(cluster, old, new, tmp_path, monkeypatch, sliced):
    """A file that Redis has saved comes here, and one that is written here can be loaded by Redis."""
    if sliced:
        monkeypatch.setattr(target, "BATCH_BYTES", 100)
        monkeypatch.setattr(slices, "SLICE", 7)
    fill(old, 60)
    old.hset("small hash", mapping={"a": 1, "b": "x" * 100})
    old.sadd("numbers", 1, 2, 300)
    redis_py.Redis(port=port_of(old), db=3).zadd("in database 3", {"a": float("inf"), "b": 0.1})
    old.save()
    contact = Contact(cluster.servers[0])
    files.import_file(str(tmp_path / "dump.rdb"), contact, 10.0, False)
    assert new.dbsize() == old.dbsize()
    for key in old.scan_iter():
        assert copying.is_same(old.dump(key), new.dump(key)), key
        assert old.pexpiretime(key) == new.pexpiretime(key)
    exported = tmp_path / "new"
    exported.mkdir()
    files.export(str(exported / "dump.rdb"), contact, 10.0)
    with real_redis(exported) as port:
        again = redis_py.Redis(port=port)
        assert again.dbsize() == old.dbsize()
        for key in old.scan_iter():
            assert copying.is_same(old.dump(key), again.dump(key)), key
        assert redis_py.Redis(port=port, db=3).zscore("in database 3", "a") == float("inf")


def test_a_damaged_file_is_named_and_so_is_one_of_something_else(cluster, old, new, tmp_path):
    old.set("a", "1")
    old.rpush("b", *range(1_000))
    old.save()
    saved = (tmp_path / "dump.rdb").read_bytes()
    path = tmp_path / "cut.rdb"
    path.write_bytes(saved[: len(saved) // 2])
    with pytest.raises(DataError, match=r"cut\.rdb at offset \d+: it is damaged"):
        files.import_file(str(path), Contact(cluster.servers[0]), 10.0, False)
    path.write_bytes(b"PK something else")
    with pytest.raises(UsageError, match="is not a file of Redis"):
        files.import_file(str(path), Contact(cluster.servers[0]), 10.0, False)


@pytest.mark.parametrize("summed", [8, 13, 1_000])
def test_nothing_comes_of_a_file_that_is_cut_or_changed(cluster, old, new, tmp_path, monkeypatch, summed):
    monkeypatch.setattr(rdb_file, "_SUMMED_BYTES", summed)
    monkeypatch.setattr(files, "SCANNED", 1)
    old.mset({"a": "hello", "b": "world"})
    old.save()
    path, contact = tmp_path / "dump.rdb", Contact(cluster.servers[0])
    saved = path.read_bytes()
    for damaged in [saved.replace(b"hello", b"jello"), *[saved[:end] for end in range(5, len(saved))]]:
        path.write_bytes(damaged)
        with pytest.raises(DataError, match="it is damaged"):
            files.import_file(str(path), contact, 10.0, True)
    assert new.dbsize() == 0
    for sound in saved, saved[:-8] + bytes(8), saved + b"more":
        path.write_bytes(sound)
        files.import_file(str(path), contact, 10.0, False)
        assert new.delete("a", "b") == 2


def test_functions_come_from_a_file_and_go_back_in_one(cluster, old, new, tmp_path):
    old.function_load("#!lua name=saved\nredis.register_function('seven', function() return 7 end)")
    old.save()
    files.import_file(str(tmp_path / "dump.rdb"), Contact(cluster.servers[0]), 10.0, False)
    assert new.fcall("seven", 0) == 7
    (tmp_path / "back").mkdir()
    files.export(str(tmp_path / "back" / "dump.rdb"), Contact(cluster.servers[0]), 10.0)
    with real_redis(tmp_path / "back") as port:
        assert redis_py.Redis(port=port).fcall("seven", 0) == 7


def test_a_user_who_may_not_read_functions_exports_the_keys_and_is_told(new, tmp_path, capsys):
    new.set("a", "1")
    contact = Contact(url_without(new, "-function"), make_credentials("few", "secret"))
    files.export(str(tmp_path / "out.rdb"), contact, 10.0)
    assert [stored.key for stored in rdb_file.read_file(tmp_path / "out.rdb", lambda _: None, [])] == [b"a"]
    assert "It has no functions: NOPERM" in capsys.readouterr().err


@pytest.mark.parametrize("rights", ["-dump", "-pexpiretime -pttl"])
def test_a_right_that_is_missing_is_named(new, tmp_path, rights):
    new.set("a", "1")
    contact = Contact(url_without(new, *rights.split()), make_credentials("few", "secret"))
    with pytest.raises(CommandError, match="NOPERM"):
        files.export(str(tmp_path / "out.rdb"), contact, 10.0)
    assert not list(tmp_path.glob("out.*"))
