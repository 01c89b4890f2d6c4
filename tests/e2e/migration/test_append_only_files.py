"""`balsadb import` of append-only files."""

import gzip
import hashlib
import tempfile

import pytest
import redis as redis_py

from balsadb.errors import DataError, UsageError
from balsadb.kv.rdb.payload import write_length, write_string
from balsadb.migration.files import scratch
from balsadb.migration.live import copying
from balsadb.migration.selection import Selection
from balsadb.protocol.limits import LEGACY
from e2e.migration.made_files import (
    FAR_MS,
    FUNCTION,
    LIBRARY,
    MODULE,
    aof,
    appendonlydir,
    aux,
    import_bytes,
    import_path,
    key,
    rdb,
    select,
    text,
)
from e2e.migration.migrating import fill, port_of
from kit.waiting import wait_until

BASE = rdb(aux(b"aof-base", b"1"), text("n", b"1"), text("removed", b"1"))
STREAM = (
    *(f"XADD s {number}-0 a 1" for number in range(1, 5)),
    "XGROUP CREATE s g 0",
    *(f"XCLAIM s g c 0 {number}-0 TIME 1000 RETRYCOUNT 2 FORCE JUSTID LASTID 3-0" for number in (1, 3)),
)
"""Entries 1 and 3 are pending, 2 is acknowledged, and 4 is not delivered."""


def test_the_files_of_a_real_redis_are_replayed(cluster, old, new, tmp_path, monkeypatch):
    monkeypatch.setattr(scratch, "CHECKPOINT_KEYS", 5)
    monkeypatch.setattr(scratch, "CACHE_BYTES", 1_000)
    old.set("counter", 1)
    old.config_set("appendonly", "yes")
    wait_until(lambda: not old.info("persistence")["aof_rewrite_in_progress"], 300)
    old.config_set("appendfsync", "always")
    fill(old, 300)
    old.eval("redis.call('incr', KEYS[1]) redis.call('expire', KEYS[1], 86400)", 1, "counter")
    old.pipeline().spop("set", 7).lpop("list").xtrim("stream", 100).execute()
    old.function_load(LIBRARY)
    assert import_path(cluster, tmp_path / "appendonlydir")
    assert (sorted(new.keys()), new.fcall("seven", 0)) == (sorted(old.keys()), 7)
    for name in old.scan_iter():
        assert copying.is_same(old.dump(name), new.dump(name)), name
        assert old.pexpiretime(name) == new.pexpiretime(name)


@pytest.mark.parametrize("name", ["", "manifest", "2.base.rdb", "2.incr.aof", "3.incr.aof.gz"])
def test_any_name_in_a_directory_stands_for_all_of_it(cluster, new, tmp_path, name):
    path = appendonlydir(tmp_path, BASE, aof("incr n", "SELECT 1"), b"")
    (path / "appendonly.aof.3.incr.aof").unlink()
    (path / "appendonly.aof.3.incr.aof.gz").write_bytes(gzip.compress(aof("DEL removed")))
    assert import_path(cluster, path / f"appendonly.aof.{name}" if name else path)
    assert new.mget("n", "removed") == [b"2", None]


def test_a_file_that_is_missing_from_a_directory_is_missed(cluster, new, tmp_path, capsys):
    path = appendonlydir(tmp_path, BASE, aof("INCR n"))
    (path / "appendonly.aof.1.incr.aof").write_bytes(aof("INCR n"))
    with pytest.raises(UsageError, match="outdated"):
        import_path(cluster, path / "appendonly.aof.1.incr.aof")
    (path / "appendonly.aof.2.incr.aof").unlink()
    with pytest.raises(DataError, match=r"2\.incr\.aof, which is missing"):
        import_path(cluster, path)
    (path / "appendonly.aof.manifest").unlink()
    with pytest.raises(UsageError, match="no manifest"):
        import_path(cluster, path / "appendonly.aof.1.incr.aof")
    assert not import_path(cluster, path / "appendonly.aof.2.base.rdb")
    assert "not copied: the writes since" in capsys.readouterr().err


def test_nothing_expires_during_the_replay(cluster, new, tmp_path, capsys):
    fields = b"\x18" + (1_000).to_bytes(8, "little") + b"\x02\x01\x01f\x01v\x01\x01g\x01w"
    base = rdb(*(text(name, b"1", 1_000) for name in ("refreshed", "persisted", "over")), key("h", fields))
    commands = (
        f"PEXPIREAT refreshed {FAR_MS}",
        "PERSIST persisted",
        "INCR over",
        "SET later 1 PXAT 2000",
        "INCR later",
        "PERSIST later",
        "HPERSIST h FIELDS 1 f",
        "SETEX relative 86400 1",
    )
    assert import_bytes(cluster, tmp_path, base + aof(*commands))
    assert new.mget("refreshed", "persisted", "over", "later") == [b"1", b"1", None, b"2"]
    assert (new.pexpiretime("refreshed"), new.ttl("persisted")) == (FAR_MS, -1)
    assert (new.hgetall("h"), round(new.ttl("relative") / 3_600)) == ({b"f": b"v"}, 24)
    assert "5 keys are here. 1 more had expired." in capsys.readouterr().out


def test_a_repeat_runs_nothing_twice_and_a_flush_removes_nothing_here(cluster, new, tmp_path):
    new.set("other", "1")
    data = rdb(FUNCTION, text("old", b"1")) + aof("FLUSHALL", "INCR n", "RPUSH l a")
    for _ in range(2):
        assert import_bytes(cluster, tmp_path, b"%b#TS:1700000000\r\n" % data, resume=True)
    assert (new.mget("other", "old", "n"), new.lrange("l", 0, -1)) == ([b"1", None, b"1"], [b"a"])
    assert new.fcall("seven", 0) == 7


def test_databases_above_15_take_part(cluster, new, tmp_path):
    commands = "SELECT 15", "SET b 1", "MOVE b 20", "SET c 1", "COPY c d DB 20", "SWAPDB 20 30"
    data = rdb(select(20), text("a", b"1")) + aof(*commands)
    assert import_bytes(cluster, tmp_path, data, selection=Selection(30, 0))
    assert new.keys() == [b"a", b"b", b"d"]
    assert redis_py.Redis(port=port_of(new), db=15).dbsize() == 0


def test_scripts_of_redis_5_and_6_are_run(cluster, new, tmp_path):
    script = b"redis.call('incr', KEYS[1]) redis.call('expire', KEYS[1], 86400)"
    again = f"EVALSHA {hashlib.sha1(script).hexdigest()} 1 n"
    assert import_bytes(cluster, tmp_path, aof([b"SCRIPT", b"LOAD", script], again, again))
    assert (new.get("n"), round(new.ttl("n") / 3_600)) == (b"2", 24)


def test_a_transaction_without_its_end_is_left_out_and_named(cluster, new, tmp_path, capsys):
    whole = aof("MULTI", "INCR n", "EXEC")
    assert not import_bytes(cluster, tmp_path, whole + aof("MULTI", "INCR n"))
    assert new.get("n") == b"1"
    assert f"from offset {len(whole)} on: a command or a transaction is cut off" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("commands", "reading", "expected"),
    [
        (["SET k 1", "SET k 2 IFNE 3"], "GET k", b"2"),
        ([f"MSETEX 2 j 1 k 2 PXAT {FAR_MS} NX"], "PEXPIRETIME k", FAR_MS),
        (["HSET k f 1 g 2", "HGETDEL k FIELDS 1 f"], "HKEYS k", [b"g"]),
        (["HSET k f 1", f"HPEXPIREAT k {FAR_MS} FIELDS 1 f NX"], "HPEXPIRETIME k FIELDS 1 f", [FAR_MS]),
        (
            [
                f"HSETEX k PXAT {FAR_MS} FIELDS 2 f 1 g 1",
                "HSETEX k FIELDS 1 f 2 KEEPTTL",
                "HSETEX k FIELDS 1 g 2",
            ],
            "HPEXPIRETIME k FIELDS 2 f g",
            [FAR_MS, -1],
        ),
        (["XADD k IDMP p i 1-0 a 1", "XCFGSET k IDMP-MAXSIZE 5", "XADD k IDMPAUTO p 2-0 a 1"], "XLEN k", 2),
    ],
)
def test_commands_of_redis_8_and_valkey_9_are_replayed(cluster, new, tmp_path, commands, reading, expected):
    assert import_bytes(cluster, tmp_path, aof(*commands))
    assert new.execute_command(*reading.split()) == expected


@pytest.mark.parametrize(
    ("command", "entries", "pending"),
    [
        ("XTRIM s MAXLEN = 1 LIMIT 100", "4", "1c2 3c2"),
        ("XTRIM s MAXLEN 2 DELREF", "34", "3c2"),
        ("XTRIM s MINID 9 ACKED", "134", "1c2 3c2"),
        ("XADD s KEEPREF MAXLEN = 2 5-0 a 1", "45", "1c2 3c2"),
        ("XDELEX s ACKED IDS 3 1-0 2-0 4-0", "134", "1c2 3c2"),
        ("XDELEX s DELREF IDS 1 1-0", "234", "3c2"),
        ("XACKDEL s g IDS 2 1-0 2-0", "234", "3c2"),
        ("XNACK s g SILENT IDS 2 1-0 2-0", "1234", "11 3c2"),
        ("XNACK s g FAIL IDS 1 2-0 RETRYCOUNT 7 FORCE", "1234", "1c2 27 3c2"),
    ],
)
def test_so_are_their_commands_for_streams(cluster, new, tmp_path, command, entries, pending):
    """`pending` has, of each entry, the first digit of its id, its consumer and its deliveries."""
    assert import_bytes(cluster, tmp_path, aof(*STREAM, command))
    assert b"".join(id[:1] for id, _ in new.xrange("s")).decode() == entries
    found = new.xpending_range("s", "g", "-", "+", 9)
    rows = [b"%b%b%d" % (one["message_id"][:1], one["consumer"], one["times_delivered"]) for one in found]
    assert b" ".join(rows).decode() == pending
    assert found[-1]["time_since_delivered"] > 10**12


def test_keys_that_a_command_we_lack_has_changed_are_named(cluster, new, tmp_path, capsys):
    base = rdb(key("vectors", b"\x07" + MODULE), key("gone", b"\x07" + MODULE), text("a", b"1"))
    commands = (
        "ZUNIONSTORE difference 1 none AGGREGATE COUNT",
        "APPEND difference x",
        "BITOP OR derived difference a",
        "RENAME vectors renamed",
        "DEL gone",
        "ARSET overwritten 0 x",
        "SET overwritten 1",
        "BF.ADD document 1",
    )
    assert not import_bytes(cluster, tmp_path, base + aof(*commands))
    assert new.keys() == [b"a", b"overwritten"]
    named = [line.split(": ")[1] for line in capsys.readouterr().err.splitlines() if ": " in line]
    assert named == ["what BF.ADD has changed", "derived", "difference", "document", "renamed"]


def test_documents_are_replayed_and_indexes_skipped(cluster, new, tmp_path):
    commands = (
        "FT.CREATE i ON JSON SCHEMA $.a TEXT",
        "JSON.SET j $ [1]",
        "JSON.ARRAPPEND j $ 2",
        "FT.DROPINDEX i",
    )
    assert import_bytes(cluster, tmp_path, aof(*commands))
    assert new.json().get("j") == [1, 2]
    assert not import_bytes(cluster, tmp_path, aof("SELECT 1", commands[0], "FT.DROPINDEX i DD"))


@pytest.mark.long
def test_a_collection_beyond_the_limits_of_dump_and_restore_is_replayed(cluster, new, tmp_path):
    elements = [write_string(b"%d" % number) for number in range(LEGACY.items + 1)]
    base = rdb(key("l", b"\x01" + write_length(len(elements)) + b"".join(elements)))
    assert import_bytes(cluster, tmp_path, base + aof("RPUSH l last"))
    assert (new.llen("l"), new.lindex("l", -1)) == (LEGACY.items + 2, b"last")


def test_the_directory_of_an_import_that_runs_is_not_removed(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with scratch.open_scratch(0), scratch.open_scratch(0):
        assert len(list(tmp_path.glob("*/state"))) == 2
    assert not list(tmp_path.iterdir())
