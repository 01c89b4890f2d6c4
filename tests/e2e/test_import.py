"""`balsadb import`: all that a Redis holds comes over, while its clients go on."""

from __future__ import annotations

import random
import signal
import subprocess
import sys
import threading
import time
from contextlib import closing, contextmanager

import pytest
import redis as redis_py

from balsadb import BlockingClerk
from balsadb.cli.contact import Contact
from balsadb.cli.migration import copying, files, importing, rdb_file, slices
from balsadb.cli.migration.source import ANSWER_SECONDS, Source
from balsadb.client.credentials import make_credentials
from balsadb.errors import CommandError, DataError, UsageError
from balsadb.testing import LocalCluster
from real_redis import real_redis

PATIENCE_SECONDS = 120.0
MANY = 300
"""Elements of a collection that is copied in slices here."""


@pytest.fixture
def old(tmp_path):
    with real_redis(tmp_path) as port:
        yield redis_py.Redis(port=port)


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(nodes=1) as cluster:
        yield cluster


@pytest.fixture
def new(cluster):
    client = redis_py.Redis.from_url(f"redis://{cluster.servers[0]}")
    client.flushall()
    return client


def fill(client, size):
    """Write a key of each type with so many elements, and texts that are none."""
    names = [f"größe {number}" for number in range(size)]
    client.set("text", "x" * size, ex=86_400)
    client.set(b"\xff\x00", b"\x00\xff")
    client.rpush("list", *names)
    client.sadd("set", *names)
    client.hset("hash", mapping=dict.fromkeys(names, "v"))
    client.zadd("scores", {name: number / 7 for number, name in enumerate(names)})
    pipeline = client.pipeline()
    for name in names:
        pipeline.xadd("stream", {"name": name})
    pipeline.execute()
    client.xgroup_create("stream", "group", 0)
    client.xreadgroup("group", "reader", {"stream": ">"}, count=size // 2)


def port_of(client):
    return client.connection_pool.connection_kwargs["port"]


def url_of(client):
    return f"redis://127.0.0.1:{port_of(client)}"


def command(cluster, old, *flags):
    """Return what a user types."""
    return [sys.executable, "-m", "balsadb", "import", url_of(old), "--servers", cluster.servers[0], *flags]


def run(cluster, old, *flags):
    words = command(cluster, old, *flags)
    return subprocess.run(words, capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False)


def test_everything_comes_over_and_is_compared(cluster, old, new):
    fill(old, 20)
    elsewhere = redis_py.Redis(port=port_of(old), db=3)
    elsewhere.set("in database 3", "1")
    old.function_load("#!lua name=mine\nredis.register_function('twice', function(_, a) return 2 * a[1] end)")
    done = run(cluster, old)
    assert done.returncode == 0, done.stderr
    assert "All 8 keys are the same" in done.stdout
    assert new.get(b"\xff\x00") == b"\x00\xff"
    assert new.expiretime("text") == old.expiretime("text")
    assert new.xpending("stream", "group")["pending"] == 10
    assert new.fcall("twice", 0, 21) == 42
    assert old.config_get("notify-keyspace-events") == {"notify-keyspace-events": ""}


def test_what_is_here_stays_unless_it_is_said_otherwise(cluster, old, new):
    old.mset({"same": "1", "changed": "new", "only there": "1"})
    new.mset({"same": "1", "changed": "old", "only here": "1"})
    done = run(cluster, old)
    assert done.returncode == 2
    assert "has 3 keys here already" in done.stderr
    assert new.get("changed") == b"old"
    assert run(cluster, old, "--continue").returncode == 0
    assert sorted(new.keys()) == [b"changed", b"only there", b"same"]
    assert new.get("changed") == b"new"


def test_a_redis_that_is_not_there_is_named(cluster, old, new):
    port = port_of(old)
    old.shutdown(nosave=True)
    done = run(cluster, old)
    assert done.returncode == 1
    assert f"no server answers at 127.0.0.1:{port} (connection refused)" in done.stderr


def test_large_collections_are_copied_and_compared_in_slices(cluster, old, new, monkeypatch):
    monkeypatch.setattr(copying, "WHOLE_BYTES_MAX", 100)
    monkeypatch.setattr(slices, "SLICE", 70)
    fill(old, MANY)
    new.set("list", "of another type")
    assert importing.import_(url_of(old), Contact(cluster.servers[0]), 10.0, True, False)
    monkeypatch.undo()
    # As a whole they are the same as well, in the eyes of Redis.
    for key in old.scan_iter():
        assert copying.is_same(old.dump(key), new.dump(key)), key


@pytest.mark.long
def test_clients_go_on_meanwhile(cluster, old, new):
    """A client writes until the import is done with its first comparison, and nothing of it is missing."""
    fill(old, 50)
    stopping = threading.Event()
    written = []

    def write():
        client = redis_py.Redis(port=port_of(old))
        while not stopping.is_set():
            client.incr("count")
            client.rpush("list", len(written))
            client.set(f"new {len(written)}", "1")
            written.append(None)
            stopping.wait(0.002)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        run(cluster, old)  # whether both are the same in this moment is a matter of chance
    finally:
        stopping.set()
        writer.join()
    assert len(written) > 10
    assert run(cluster, old, "--continue").returncode == 0
    assert int(new.get("count")) == len(written)
    assert new.lrange("list", 0, -1) == old.lrange("list", 0, -1)


@contextmanager
def following(cluster, old):
    """Have an import in step with the Redis, and end it by Ctrl-C."""
    with subprocess.Popen(command(cluster, old, "--follow"), stdout=subprocess.PIPE, text=True) as process:
        try:
            while not process.stdout.readline().startswith("In step"):
                assert process.poll() is None
            yield process
            process.send_signal(signal.SIGINT)
            assert "are the same" in process.communicate(timeout=PATIENCE_SECONDS)[0]
        finally:
            process.kill()  # a failure would wait for its end for ever
    assert process.returncode == 0


def test_a_switch_over_copies_the_last_changes_and_does_not_go_through_all_keys(cluster, old, new):
    fill(old, 20)
    with following(cluster, old) as process:
        scans = old.info("commandstats")["cmdstat_scan"]["calls"]
        old.mset({f"late {number}": "1" for number in range(10_000)})
        while new.dbsize() < 100:  # so Ctrl-C comes in the middle of a round
            assert process.poll() is None
        old.delete("text")
        old.xack("stream", "group", old.xrange("stream")[0][0])  # no event tells of it
        old.client_pause(int(PATIENCE_SECONDS * 1000), all=False)
    old.client_unpause()
    assert sorted(new.scan_iter(count=500)) == sorted(old.keys())
    assert new.xpending("stream", "group")["pending"] == 9
    assert old.info("commandstats")["cmdstat_scan"]["calls"] == scans


@pytest.mark.parametrize(
    "words", ["FLUSHALL", "SWAPDB 0 1", "CLIENT KILL TYPE pubsub", "CONFIG SET notify-keyspace-events E"]
)
def test_a_switch_over_finds_changes_of_which_no_event_has_told(cluster, old, new, words):
    old.set("early", "1")
    with following(cluster, old):
        old.execute_command(*words.split())
        old.set("late", "1")
    assert sorted(new.keys()) == sorted(old.keys())


def test_a_database_in_the_url_does_not_take_the_place_of_the_first(cluster, old, new):
    old.set("in database 0", "1")
    redis_py.Redis(port=port_of(old), db=1).set("in database 1", "1")
    assert importing.import_(f"{url_of(old)}/1", Contact(cluster.servers[0]), 10.0, False, False)
    assert new.keys() == [b"in database 0"]
    assert redis_py.Redis(port=port_of(new), db=1).keys() == [b"in database 1"]


def test_strings_come_over_up_to_the_limit_of_values(cluster, old, new):
    longest = random.Random(1).randbytes(8 * 1024 * 1024)
    old.set("longest", longest, ex=86_400)
    old.set("too long", longest + b"x")
    done = run(cluster, old)
    assert done.returncode == 1
    assert "not copied: too long" in done.stderr
    assert new.keys() == [b"longest"]
    assert new.get("longest") == longest
    assert new.expiretime("longest") == old.expiretime("longest")


def test_a_key_with_terminal_escapes_stays_text(cluster, old, new):
    evil = "\x1b[2J\x07\x9b\r"
    old.set(f"short{evil}", "1")
    old.hset("hash", f"field{evil}", f"value{evil}")
    old.set(f"long{evil}\n", bytes(8 * 1024 * 1024 + 1))
    imported = subprocess.run(command(cluster, old), capture_output=True, timeout=PATIENCE_SECONDS)
    new.set("last", "1")  # by which the disk learns that the entries before are committed
    inspect = [sys.executable, "-m", "balsadb", "inspect", cluster.nodes[1].data_dir]
    for output, shown in (
        (imported.stdout + imported.stderr, "not copied: long?[2J????: "),
        (subprocess.check_output([*inspect, "--keys"]), r"short\x1b[2J\x07"),
        (subprocess.check_output([*inspect, "--get", "hash"]), r"value\x1b[2J\x07"),
    ):
        assert shown in output.decode()
        assert not set(evil) & set(output.decode()) - set("[2J")


@pytest.mark.parametrize("sliced", [False, True])
def test_files_of_redis_are_read_and_written(cluster, old, new, tmp_path, monkeypatch, sliced):
    """A file that Redis has saved comes here, and one that is written here can be loaded by Redis."""
    if sliced:
        monkeypatch.setattr(files, "GROUP_BYTES_MAX", 100)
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


def test_a_long_pass_keeps_up_with_changes(cluster, old, new, monkeypatch):
    """More keys change during the copy than are remembered, and yet no change is missed."""
    monkeypatch.setattr(importing, "PASSED_GROUPS", 1)
    monkeypatch.setattr("balsadb.cli.migration.following.CHANGED_MAX", 300)
    old.mset({f"key {number}": "old" for number in range(3_000)})
    numbers, copy = iter(range(3_000)), copying.Copier.copy

    def copy_and_change(copier, keys):
        outcome = copy(copier, keys)
        old.mset({f"key {next(numbers)}": "new" for _ in range(200)})
        return outcome

    monkeypatch.setattr(copying.Copier, "copy", copy_and_change)
    with closing(importing.Importer(Source(url_of(old)), Contact(cluster.servers[0]), 10.0)) as importer:
        assert importer.follow() == ""
        importer.copy(importing.show_progress(), is_new=True)
        assert not importer.has_gap()
    keys = old.keys()
    assert old.mget(keys).count(b"new") > 1_000
    assert new.mget(keys) == old.mget(keys)


def test_a_key_that_goes_here_after_it_was_copied_is_copied_again(cluster, old, new, monkeypatch):
    old.mset({"stays": "1", "goes": "1"})
    compare = importing.Importer.compare

    def delete_and_compare(importer, progress):
        new.delete("goes")
        return compare(importer, progress)

    monkeypatch.setattr(importing.Importer, "compare", delete_and_compare)
    assert importing.import_(url_of(old), Contact(cluster.servers[0]), 10.0, False, False)
    assert sorted(new.keys()) == [b"goes", b"stays"]


@pytest.mark.parametrize("step", ["compare", "catch_up_groups"])
def test_a_change_whose_event_is_lost_is_copied_or_told(cluster, old, new, monkeypatch, capsys, step):
    """After the comparison of a key there is another one; at the very end the import says what may be."""
    old.mset({"flushed": "1", "changed": "old"})
    done, original = [], getattr(importing.Importer, step)

    def then_change(*arguments):
        found = original(*arguments)
        if not done:
            done.append(old.pipeline().flushdb().set("changed", "new").execute())
        return found

    monkeypatch.setattr(importing.Importer, step, then_change)
    is_same = importing.import_(url_of(old), Contact(cluster.servers[0]), 10.0, False, False)
    assert is_same == (step == "compare") == (new.keys() == [b"changed"])
    assert ("may be missing" in capsys.readouterr().out) != is_same


def test_a_comparison_ends_although_new_keys_come_ahead_of_it(cluster, old, new, monkeypatch):
    monkeypatch.setattr(importing, "PASSED_GROUPS", 1)
    monkeypatch.setattr(importing, "SCANNED", 5)
    numbers = iter(range(1_000))
    old.mset({f"{next(numbers):04}": "1" for _ in range(10)})
    catch_up = importing.Importer.catch_up

    def write_and_catch_up(importer):
        old.mset({f"{next(numbers):04}": "1" for _ in range(10)})
        return catch_up(importer)

    monkeypatch.setattr(importing.Importer, "catch_up", write_and_catch_up)
    with closing(importing.Importer(Source(url_of(old)), Contact(cluster.servers[0]), 10.0)) as importer:
        assert importer.follow() == ""
        importer.copy(importing.show_progress(), is_new=True)
        importer.compare(importing.show_progress())
    assert old.dbsize() < 500


def test_large_values_differ_by_deadlines_of_fields_and_by_owners_of_entries(cluster, new):
    one, other = (BlockingClerk(cluster.servers, db=number) for number in (1, 2))
    with one, other:
        for clerk in one, other:
            clerk.execute("HSET", "hash", "field", "1")
            clerk.execute("XADD", "stream", "1-1", "field", "1")
            clerk.execute("XGROUP", "CREATE", "stream", "group", "0")
            clerk.execute("XGROUP", "CREATECONSUMER", "stream", "group", "second")
            clerk.execute("XREADGROUP", "GROUP", "group", "first", "STREAMS", "stream", ">")
        for kind, change in (
            ("hash", "HEXPIRE hash 900 FIELDS 1 field"),
            ("stream", "XCLAIM stream group second 0 1-1"),
        ):
            assert slices.is_equal(kind, one.execute, other.execute, kind.encode())
            one.execute(*change.split())
            assert not slices.is_equal(kind, one.execute, other.execute, kind.encode())


def test_functions_that_are_refused_and_databases_that_are_left_are_named(cluster, old, new):
    library = "#!lua name={}\nredis.register_function('same', function() return 1 end)"
    old.function_load(library.format("theirs"))
    new.function_load(library.format("ours"))
    redis_py.Redis(port=port_of(new), db=5).set("ours", "1")
    done = run(cluster, old)
    new.function_flush()
    assert done.returncode == 1
    assert "not copied: the functions: ERR Function same already exists" in done.stderr
    assert "Database 5 has keys here and none in the Redis" in done.stdout


@pytest.mark.parametrize("mended", [False, True])
def test_failures_beyond_those_that_are_remembered_are_counted(
    cluster, old, new, monkeypatch, capsys, mended
):
    """The import fails also when all keys that it remembers have gone from the Redis."""
    monkeypatch.setattr(importing, "FAILED_MAX", 2)
    monkeypatch.setattr(copying, "WHOLE_BYTES_MAX", 1)
    monkeypatch.setattr(slices, "VALUE_BYTES_MAX", 1)
    old.mset(dict.fromkeys("abcde", "too long"))
    catch_up_groups = importing.Importer.catch_up_groups

    def look(importer):
        assert len(importer.failed) <= 2
        if mended and importer.failed:
            old.delete(*[key for _, key in importer.failed])
            importer.catch_up()
        return catch_up_groups(importer)

    monkeypatch.setattr(importing.Importer, "catch_up_groups", look)
    assert not importing.import_(url_of(old), Contact(cluster.servers[0]), 10.0, False, False)
    said = capsys.readouterr().err
    assert "Failures beyond the 2 keys that are remembered: " in said
    assert said.count("not copied") == (0 if mended else 2)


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


def url_without(client, *rights):
    """Return the URL for a user who may do all but something."""
    client.execute_command("ACL", "SETUSER", "few", "reset", "on", ">secret", "+@all", "~*", "&*", *rights)
    return f"redis://few:secret@127.0.0.1:{port_of(client)}"


def test_functions_that_the_user_may_not_read_are_named(cluster, old, new, capsys):
    assert not importing.import_(
        url_without(old, "-function"), Contact(cluster.servers[0]), 10.0, False, False
    )
    assert "not copied: the functions: NOPERM" in capsys.readouterr().err


def test_a_user_who_may_not_read_functions_exports_the_keys_and_is_told(new, tmp_path, capsys):
    new.set("a", "1")
    contact = Contact(url_without(new, "-function"), make_credentials("few", "secret"))
    files.export(str(tmp_path / "out.rdb"), contact, 10.0)
    assert [stored.key for stored in rdb_file.read_file(tmp_path / "out.rdb", lambda _: None, [])] == [b"a"]
    assert "It has no functions: NOPERM" in capsys.readouterr().err


@pytest.mark.parametrize("rights", ["-dump", "-pexpiretime -pttl"])
def test_a_right_that_is_missing_is_named(cluster, old, new, tmp_path, rights):
    old.set("a", "1")
    with pytest.raises(CommandError, match="NOPERM"):
        importing.import_(url_without(old, *rights.split()), Contact(cluster.servers[0]), 10.0, False, False)
    new.set("a", "1")
    contact = Contact(url_without(new, *rights.split()), make_credentials("few", "secret"))
    with pytest.raises(CommandError, match="NOPERM"):
        files.export(str(tmp_path / "out.rdb"), contact, 10.0)
    assert not list(tmp_path.glob("out.*"))


@pytest.mark.long
def test_a_user_without_channels_hears_at_once_that_changes_are_not_followed(cluster, old):
    source = Source(url_without(old, "resetchannels"))
    began = time.monotonic()
    with closing(importing.Importer(source, Contact(cluster.servers[0]), 10.0)) as importer:
        assert "subscribe" in importer.follow()
    assert time.monotonic() - began < ANSWER_SECONDS
    assert old.config_get("notify-keyspace-events") == {"notify-keyspace-events": ""}
