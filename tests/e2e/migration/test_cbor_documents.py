"""`balsadb import` of the JSON documents of Redis 8.8 and later, which are in CBOR."""

from balsadb.kv.rdb.content import JsonText
from balsadb.kv.rdb.dumping import dump
from balsadb.migration.live.copying import is_same
from e2e.migration.made_files import FAR_MS, aof, appendonlydir, aux, import_bytes, import_path, key, rdb
from kv.cbor_documents import CBOR, TEXT, body, payload


def stored_text(client, name):
    return client.eval("return redis.call('JSON.GET', KEYS[1])", 1, name)


def test_an_rdb_file_brings_its_documents_and_names_the_bad_ones(cluster, new, tmp_path, capsys):
    keys = key("good", body(CBOR), FAR_MS), key("nan", body(b"\xf9\x7e\0")), key("deep", body(b"\x81" * 200))
    assert not import_bytes(cluster, tmp_path, rdb(*keys, header=b"REDIS0014"))
    assert (new.keys(), stored_text(new, "good"), new.pexpiretime("good")) == ([b"good"], TEXT, FAR_MS)
    said = "".join(capsys.readouterr())
    assert "can't be read: a number is not finite" in said
    assert "can't be read: ERR JSON may be nested 128 levels deep" in said


def test_an_append_only_file_goes_on_from_such_documents(cluster, new, tmp_path):
    base = rdb(aux(b"aof-base", b"1"), key("old", body(CBOR)), header=b"REDIS0014")
    commands = aof(
        "JSON.ARRAPPEND old $.sizes 3",
        [b"RESTORE", b"restored", b"0", payload(CBOR)],
        "JSON.SET packed $ [0.5,0.1] fpha FP16 NX",
        "JSON.SET packed $ [1] NX",
    )
    assert import_path(cluster, appendonlydir(tmp_path, base, commands))
    assert stored_text(new, "old") == TEXT.replace(b"[1,-2]", b"[1,-2,3]")
    assert stored_text(new, "restored") == TEXT
    assert stored_text(new, "packed") == b"[0.5,0.1]"


def test_a_live_import_sees_that_a_copy_is_equal():
    assert is_same(payload(CBOR), dump(JsonText(TEXT)))
    assert not is_same(payload(CBOR), dump(JsonText(TEXT.replace(b"1.25", b"1.5"))))
