"""`balsadb import` from Redis 8.10, Valkey 9.2, and versions after them. The files are built in the tests."""

import gzip
import random

import lz4.frame
import pytest

from balsadb.errors import DataError, UsageError
from balsadb.kv.rdb.payload import seal, write_string
from balsadb.migration.files import hash_templates, input
from balsadb.migration.files.decompression import zstd
from e2e.migration.made_files import (
    FAR_MS,
    FUNCTION,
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
from e2e.migration.migrating import port_of, run
from e2e.migration.sources import Changing
from kv.dumped import TEMPLATED, TEMPLATED_FIELDS

TEMPLATE = b"\xf2\x07\x02\x03age\x04name"
PACKED = b"\x1e" + write_string(b"\x10\0\0\0\3\0\7\1\x24\1\x83Ada\4\xff")
PLAIN = b"\x20\x07\xc0\x24\x03Ada"
LZ4, ZSTD = b"VCS\1\1\0\1", b"VCS\1\2\0\1"


def of_valkey(*records):
    """Return an RDB file as Valkey compresses it, without a checksum of its own."""
    return rdb(*records, header=b"VALKEY081")[:-8] + bytes(8)


def with_lz4(data):
    return LZ4 + lz4.frame.compress(data, content_checksum=True, block_checksum=True, store_size=False)


def test_hashes_with_templates_become_plain_ones(cluster, new, tmp_path):
    forms = [PACKED, PLAIN, *TEMPLATED]
    keys = [key(f"h{number}", body, FAR_MS) for number, body in enumerate(forms)]
    assert import_bytes(cluster, tmp_path, rdb(b"\xf2\x00\x01\x01x", TEMPLATE, *keys, header=b"REDIS0015"))
    assert [new.hgetall(f"h{number}") for number in range(len(forms))] == [TEMPLATED_FIELDS] * len(forms)
    assert new.pexpiretime("h0") == FAR_MS


@pytest.mark.parametrize(
    ("records", "said"),
    [
        ([key("h", PLAIN)], "template that is not there"),
        ([TEMPLATE, TEMPLATE], "twice"),
        ([b"\xf2\x07\x01\x01x", key("h", PACKED)], "another number of values"),
        ([TEMPLATE, key("h", b"\x1e" + write_string(b"\7\0\0\0\0\0\xff"))], "ends too early"),
        ([b"\xf2\x07\x20" + b"\x01x" * 32], "said to take more"),
        ([key("h", b"\x21")], "no type 33"),
    ],
)
def test_a_damaged_template_is_found_before_the_first_write(
    cluster, new, tmp_path, monkeypatch, records, said
):
    monkeypatch.setattr(hash_templates, "BYTES_MAX", 1_000)
    with pytest.raises(DataError, match=said):
        import_bytes(cluster, tmp_path, rdb(text("a", b"1"), *records, header=b"REDIS0015"))
    assert new.dbsize() == 0


def test_himport_in_an_append_only_file_is_a_restore_without_a_checksum(cluster, new, tmp_path):
    base = rdb(aux(b"aof-base", b"1"), TEMPLATE, key("old", PACKED), header=b"REDIS0015")
    restore = [b"RESTORE", b"new", b"0", TEMPLATED[0] + b"\x0f\0" + bytes(8), b"REPLACE"]
    assert import_path(cluster, appendonlydir(tmp_path, base, aof(restore, "HINCRBY old age 1")))
    assert (new.hgetall("new"), new.hget("old", "age")) == (TEMPLATED_FIELDS, b"37")


@pytest.mark.parametrize(
    "compress",
    [with_lz4, lambda data: ZSTD + zstd.compress(data), lambda data: gzip.compress(with_lz4(data))],
    ids=["lz4", "zstd", "lz4 in gzip"],
)
def test_a_file_that_valkey_has_compressed(cluster, new, tmp_path, compress):
    long = random.Random(1).randbytes(1_000) * 700
    expiring = b"\x16\x01\x01f\x01v" + FAR_MS.to_bytes(8, "little")
    assert import_bytes(cluster, tmp_path, compress(of_valkey(text("long", long), key("h", expiring))))
    assert new.get("long") == long
    assert new.execute_command("HPEXPIRETIME", "h", "FIELDS", 1, "f") == [FAR_MS]


def test_no_cut_or_changed_byte_of_such_a_file_goes_unnoticed(cluster, new, tmp_path):
    data = with_lz4(of_valkey(text("a", b"hello")))
    for at in range(len(data)):
        for damaged in data[:at], data[:at] + bytes([data[at] ^ 4]) + data[at + 1 :]:
            with pytest.raises((DataError, UsageError)):
                import_bytes(cluster, tmp_path, damaged)
    assert new.dbsize() == 0


def test_a_path_hash_is_named_and_the_other_keys_come(cluster, new, tmp_path, capsys):
    paths = key("paths", b"\x17\x02\x01a\x01\x01f\x01v\x02ab\x02\x01f\x01v\x01g\x01w")
    assert not import_bytes(cluster, tmp_path, of_valkey(paths, text("a", b"1")))
    assert new.keys() == [b"a"]
    assert "paths: BalsaDB has no type path hash" in capsys.readouterr().err


@pytest.mark.parametrize("header", [b"REDIS0016", b"VALKEY082"])
def test_a_later_version_with_known_types_is_a_success(cluster, new, tmp_path, capsys, header):
    assert import_bytes(cluster, tmp_path, rdb(FUNCTION, text("a", b"1"), header=header))
    assert (new.get("a"), new.fcall("seven", 0)) == (b"1", 7)
    assert "is new to this BalsaDB" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("header", "unknown", "said"),
    [
        (
            b"REDIS0016",
            key("odd", b"\x28\xff"),
            "the key odd (database 0): this BalsaDB can't read past type 40",
        ),
        (b"REDIS0016", b"\xf1", "opcode 241 of RDB version 16"),
        (b"VALKEY082", key("odd", b"\x18"), "type 24 of RDB version 82"),  # a hash in Redis
        (b"VALKEY081", b"\xf2" + aof("DEL a"), "opcode 242 of RDB version 81"),
    ],
)
def test_a_later_version_is_read_up_to_what_is_unknown(
    cluster, new, tmp_path, capsys, monkeypatch, header, unknown, said
):
    monkeypatch.setattr(input, "CHUNK_BYTES", 50)
    data = rdb(select(0), text("a", b"1"), unknown, text("b", b"\xff" * 300), header=header)
    with pytest.raises(DataError, match="checksum is wrong"):
        import_bytes(cluster, tmp_path, data.replace(b"\1a\x011", b"\1a\x012"))
    with pytest.raises(DataError, match="checksum is wrong"):
        import_bytes(cluster, tmp_path, data[:-20])
    assert new.dbsize() == 0
    assert not import_bytes(cluster, tmp_path, data + b"0f" * 20)
    assert (new.keys(), new.get("a")) == ([b"a"], b"1")
    assert said in capsys.readouterr().err


def test_commands_are_not_replayed_on_part_of_their_keys(cluster, new, tmp_path):
    base = rdb(aux(b"aof-base", b"1"), key("odd", b"\x28"), text("n", b"41"), header=b"REDIS0016")
    with pytest.raises(UsageError, match="type 40 of RDB version 16"):
        import_path(cluster, appendonlydir(tmp_path, base, aof("INCR n")))
    assert new.dbsize() == 0


@pytest.mark.extra
@pytest.mark.parametrize("version", [15, 16, 82])
def test_a_running_server_of_a_later_version_brings_its_functions(cluster, old, new, version):
    old.hset("h", mapping=TEMPLATED_FIELDS)
    payloads = {b"DUMP": seal(TEMPLATED[0], version), b"FUNCTION": seal(FUNCTION, version)}

    def change(command):
        return [b"ECHO", payloads[command[0]]] if command[0] in payloads else command

    with Changing(port_of(old), change) as relay:
        done = run(cluster, type(old).from_url(relay.url))
    assert done.returncode == 0, done.stderr
    assert (new.hgetall("h"), new.fcall("seven", 0)) == (TEMPLATED_FIELDS, 7)
