"""`balsadb import` of RDB files."""

import gzip
import subprocess
import sys

import pytest
import redis as redis_py

from balsadb.client.tools.contact import Contact
from balsadb.errors import DataError, UsageError
from balsadb.kv.rdb.payload import unseal, write_string
from balsadb.migration import files, slices, target
from balsadb.migration.files import input
from balsadb.migration.files.decompression import zstd
from balsadb.migration.live import copying
from balsadb.migration.selection import Selection
from e2e.migration.made_files import (
    FAR_MS,
    FUNCTION,
    MODULE,
    PATIENCE_SECONDS,
    aux,
    export,
    import_bytes,
    key,
    rdb,
    select,
    text,
)
from e2e.migration.migrating import fill, port_of
from kv.dumped import LATER
from real_redis import real_redis

SMALL = rdb(text("a", b"hello"), text("b", b"world"))


@pytest.mark.parametrize("sliced", [False, True])
def test_files_of_redis_are_read_and_written(cluster, old, new, tmp_path, monkeypatch, sliced):
    """A file that Redis has saved comes here, and one that is written here can be loaded by Redis."""
    if sliced:
        monkeypatch.setattr(target, "BATCH_BYTES", 100)
        monkeypatch.setattr(slices, "SLICE", 7)
        monkeypatch.setattr(input, "CHUNK_BYTES", 13)
    fill(old, 60)
    old.hset("small hash", mapping={"a": 1, "b": "x" * 100})
    old.sadd("numbers", 1, 2, 300)
    redis_py.Redis(port=port_of(old), db=3).zadd("in database 3", {"a": float("inf"), "b": 0.1})
    old.save()
    contact = Contact(cluster.servers[0])
    files.import_file(str(tmp_path / "dump.rdb"), contact, 10.0, False)
    assert new.dbsize() == old.dbsize()
    for name in old.scan_iter():
        assert copying.is_same(old.dump(name), new.dump(name)), name
        assert old.pexpiretime(name) == new.pexpiretime(name)
    exported = tmp_path / "new"
    exported.mkdir()
    assert export(cluster, exported / "dump.rdb")
    with real_redis(exported) as port:
        again = redis_py.Redis(port=port)
        assert again.dbsize() == old.dbsize()
        for name in old.scan_iter():
            assert copying.is_same(old.dump(name), again.dump(name)), name
        assert redis_py.Redis(port=port, db=3).zscore("in database 3", "a") == float("inf")


@pytest.mark.parametrize(("server", "header"), [("Redis 8.8", b"REDIS0014"), ("Valkey 9.1", b"VALKEY080")])
def test_files_of_current_servers_are_read(cluster, new, tmp_path, server, header):
    payloads = {name: bytes.fromhex(row[0]) for name, row in LATER.items() if name.startswith(server)}
    slot = b"\xf4\x01\x01\x00"
    # Metadata of a module in Redis, and slots that are being imported in Valkey.
    own = b"\xf3\x01kmet\x02\x05\x00" if server == "Redis 8.8" else b"\xf3\x03job\x01\x00\x09"
    keys = [key(name, unseal(payload)) for name, payload in payloads.items()]
    assert import_bytes(
        cluster, tmp_path, rdb(FUNCTION, slot, b"\xf8\x05\xf9\x07\x6b\x32", own, *keys, header=header)
    )
    assert (new.dbsize(), new.fcall("seven", 0)) == (len(payloads), 7)
    for name, payload in payloads.items():
        assert copying.is_same(new.dump(name), payload), name
    assert new.execute_command("HPEXPIRETIME", f"{server} hash with deadlines", "FIELDS", 1, "f") == [FAR_MS]


def test_type_22_of_redis_is_not_that_of_valkey(cluster, new, tmp_path):
    body = b"\x16\x01\x81" + FAR_MS.to_bytes(8, "big") + b"\x01f\x01v"
    assert import_bytes(cluster, tmp_path, rdb(key("h", body), header=b"REDIS0012"))
    assert new.execute_command("HPEXPIRETIME", "h", "FIELDS", 1, "f") == [FAR_MS]


def test_a_record_of_a_module_is_skipped_and_named(cluster, new, tmp_path, capsys):
    assert import_bytes(cluster, tmp_path, rdb(b"\xf7" + MODULE, text("a", b"1")))
    assert new.keys() == [b"a"]
    assert "Skipped a record of the module type vectorset." in capsys.readouterr().out


def test_what_cannot_come_is_named_and_the_counts_are_true(cluster, new, tmp_path, capsys):
    array = b"\x1c\x02\x01\x01\x00\x03\x01x\x01\x01" + bytes(8)  # after ARINSERT key x 0
    expired_fields = b"\x18" + (1_000).to_bytes(8, "little") + b"\x01\x01\x01f\x01v"
    data = rdb(
        b"\xf5" + write_string(b"#!js name=foreign\n"),
        FUNCTION,
        key("vectors", b"\x07" + MODULE),
        key("array", array),
        text("bitmap", bytes(129 << 20)),
        text("expired", b"1", 1_000),
        key("expired vectors", b"\x07" + MODULE, 1_000),
        key("expired fields", expired_fields),
        text("last", b"1", FAR_MS),
        header=b"REDIS0014",
    )
    assert not import_bytes(cluster, tmp_path, data)
    assert (new.keys(), new.pexpiretime("last"), new.fcall("seven", 0)) == ([b"last"], FAR_MS, 7)
    out, err = capsys.readouterr()
    assert "1 of 4 keys are here. 3 more had expired." in out
    for named in "vectors: it has the module type vectorset", "array: BalsaDB has no", "bitmap: ", "foreign":
        assert named in err


def test_all_databases_are_looked_at_before_the_first_write(cluster, new, tmp_path, capsys):
    data = rdb(text("a", b"1"), select(3), text("b", b"1"), select(20), text("c", b"1"))
    with pytest.raises(UsageError, match="--from-db 20"):
        import_bytes(cluster, tmp_path, data)
    assert import_bytes(cluster, tmp_path, data, selection=Selection(20, 3))
    assert "also has keys in: 0, 3" in capsys.readouterr().out
    with pytest.raises(UsageError, match="database 3 has 1 keys"):
        import_bytes(cluster, tmp_path, rdb(text("a", b"1"), select(3), text("b", b"1")))
    assert new.dbsize() == 0
    assert redis_py.Redis(port=port_of(new), db=3).keys() == [b"c"]


def test_a_file_whose_checksum_ends_in_zero_is_not_taken_without_that_byte(cluster, new, tmp_path):
    data = next(data for number in range(9_999) if (data := rdb(text("a", b"%d" % number)))[-1] == 0)
    with pytest.raises(DataError, match="it ends too early"):
        import_bytes(cluster, tmp_path, data[:-1])
    assert new.dbsize() == 0


@pytest.mark.parametrize(
    "data",
    [
        SMALL[:-8] + bytes(8),
        SMALL + b"0f" * 20,
        gzip.compress(SMALL[:20]) + gzip.compress(SMALL[20:]),
        zstd.compress(SMALL[:20]) + zstd.compress(SMALL[20:]),
    ],
    ids=["rdbchecksum no", "the end mark of a diskless transfer", "gzip", "zstd"],
)
def test_other_forms_of_a_file(cluster, new, tmp_path, data):
    assert import_bytes(cluster, tmp_path, data)
    assert new.mget("a", "b") == [b"hello", b"world"]


def test_standard_input_is_checked_before_the_first_write_too(cluster, new):
    command = [sys.executable, "-m", "balsadb", "import", "-", "--servers", cluster.servers[0]]
    for data, status, keys in (SMALL[:-1], 1, 0), (SMALL, 0, 2):
        done = subprocess.run(command, input=gzip.compress(data), timeout=PATIENCE_SECONDS, check=False)
        assert (done.returncode, new.dbsize()) == (status, keys)


@pytest.mark.parametrize(
    ("data", "said"),
    [(SMALL + SMALL, "they follow the end"), (rdb(aux(b"aof-base", b"1")), "no manifest is beside it")],
    ids=["two files in one", "a base file under another name"],
)
def test_a_file_that_is_not_all_of_the_data_is_no_success(cluster, new, tmp_path, capsys, data, said):
    assert not import_bytes(cluster, tmp_path, data)
    assert said in capsys.readouterr().err


@pytest.mark.parametrize(
    ("data", "said"),
    [(b"PK zip", "is not a file of Redis"), (b"", "it is empty"), (b"VCS\1\x09\0\1", "rdbcompression yes")],
)
def test_a_file_of_something_else_is_refused(cluster, tmp_path, data, said):
    with pytest.raises(UsageError, match=said):
        import_bytes(cluster, tmp_path, data)


def test_follow_with_a_file_gets_a_warning():
    command = [sys.executable, "-m", "balsadb", "import", "appendonly.aof", "--follow"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)
    assert "--follow needs a running source" in done.stderr
