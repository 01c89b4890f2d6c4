"""`balsadb import URL`: all that a running source holds comes over, while its clients go on."""

import random
import subprocess
import sys
import threading
from contextlib import closing

import pytest
import redis as redis_py

from balsadb import BlockingClerk
from balsadb.errors import CommandError
from balsadb.migration import failures, slices
from balsadb.migration.live import copying
from balsadb.migration.live.importer import Importer
from balsadb.migration.progress import show_progress
from balsadb.migration.target import Target
from balsadb.protocol.limits import VALUE_BYTES_MAX
from e2e.migration.contents import contents
from e2e.migration.migrating import (
    PATIENCE_SECONDS,
    command,
    ends,
    fill,
    following,
    import_,
    port_of,
    run,
    url_of,
    url_without,
    wait_for_a_count,
)
from real_redis import real_redis

MANY = 300
"""Elements of a collection that is copied in slices here."""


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
    assert import_(cluster, url_of(old), resume=True)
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


def test_a_switchover_copies_the_last_changes_and_compares_once(cluster, old, new):
    fill(old, 20)
    old.mset({f"early {number}": "1" for number in range(1_000)})
    wait_for_a_count(old)
    with following(cluster, old) as process:
        dumps = old.info("commandstats")["cmdstat_dump"]["calls"]
        old.mset({f"late {number}": "1" for number in range(10_000)})
        while new.dbsize() < 1_100:  # so Ctrl-C comes in the middle of a round
            assert process.poll() is None
        old.delete("text")
        old.xack("stream", "group", old.xrange("stream")[0][0])  # no event tells of it
        old.client_pause(int(PATIENCE_SECONDS * 1000), all=False)
    old.client_unpause()
    assert sorted(new.scan_iter(count=500)) == sorted(old.keys())
    assert new.xpending("stream", "group")["pending"] == 9
    assert old.info("commandstats")["cmdstat_dump"]["calls"] - dumps < 10_000 + 11_100


@pytest.mark.parametrize(
    "words", ["FLUSHALL", "SWAPDB 0 1", "CLIENT KILL TYPE pubsub", "CONFIG SET notify-keyspace-events E"]
)
def test_a_switchover_finds_changes_of_which_no_event_has_told(cluster, old, new, words):
    old.set("early", "1")
    with following(cluster, old):
        old.execute_command(*words.split())
        old.set("late", "1")
    assert sorted(new.keys()) == sorted(old.keys())


def test_strings_come_over_up_to_the_limit_of_values(cluster, old, new):
    longest = random.Random(1).randbytes(20_000_000)
    old.set("longest", longest, ex=86_400)
    old.set("too long", bytes(VALUE_BYTES_MAX + 1))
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
    old.set(f"long{evil}\n", bytes(VALUE_BYTES_MAX + 1))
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


def test_a_long_pass_keeps_up_with_changes(cluster, old, new, monkeypatch):
    """More keys change during the copy than are remembered, and yet no change is missed."""
    monkeypatch.setattr("balsadb.migration.live.importer.PASSED_GROUPS", 1)
    monkeypatch.setattr("balsadb.migration.live.key_set.BYTES_MAX", 33_000)
    old.mset({f"key {number}": "old" for number in range(3_000)})
    numbers, copy = iter(range(3_000)), copying.Copier.copy

    def copy_and_change(copier, keys):
        outcome = copy(copier, keys)
        old.mset({f"key {next(numbers)}": "new" for _ in range(200)})
        return outcome

    monkeypatch.setattr(copying.Copier, "copy", copy_and_change)
    with closing(Importer(*ends(cluster, url_of(old)))) as importer:
        assert importer.follow() == ""
        importer.copy(show_progress())
        assert not importer.take_gap()
    keys = old.keys()
    assert old.mget(keys).count(b"new") > 1_000
    assert new.mget(keys) == old.mget(keys)


def test_a_key_that_goes_here_after_it_was_copied_is_copied_again(cluster, old, new, monkeypatch):
    old.mset({"stays": "1", "goes": "1"})
    compare = Importer.compare

    def delete_and_compare(importer, progress):
        monkeypatch.undo()
        new.delete("goes")
        return compare(importer, progress)

    monkeypatch.setattr(Importer, "compare", delete_and_compare)
    assert import_(cluster, url_of(old))
    assert sorted(new.keys()) == [b"goes", b"stays"]


def test_a_switchover_finds_keys_that_went_here_although_the_counts_agree(cluster, old, new):
    old.set("session", "1", ex=86_400)
    old.set("order", "1")
    with following(cluster, old):
        new.delete("session", "order")
        new.mset({"other": "1", "another": "1"})
    assert new.mget("session", "order") == [b"1", b"1"]
    assert new.expiretime("session") == old.expiretime("session")


def test_keys_that_keep_going_here_fail_the_import(cluster, old, new, monkeypatch, capsys):
    old.set("session", "1", ex=86_400)
    write = Target.write

    def write_and_evict(*arguments):
        refused = write(*arguments)
        new.delete("session")
        return refused

    monkeypatch.setattr(Target, "write", write_and_evict)
    assert not import_(cluster, url_of(old))
    assert (
        "Keys that differed: 1. Stop the clients that write to either side, raise maxmemory"
        in capsys.readouterr().out
    )


def test_a_comparison_ends_although_new_keys_come_ahead_of_it(cluster, old, new, monkeypatch):
    monkeypatch.setattr("balsadb.migration.live.importer.PASSED_GROUPS", 1)
    monkeypatch.setattr("balsadb.migration.live.importer.SCANNED", 5)
    numbers = iter(range(1_000))
    old.mset({f"{next(numbers):04}": "1" for _ in range(10)})
    catch_up = Importer.catch_up

    def write_and_catch_up(importer):
        old.mset({f"{next(numbers):04}": "1" for _ in range(10)})
        return catch_up(importer)

    monkeypatch.setattr(Importer, "catch_up", write_and_catch_up)
    with closing(Importer(*ends(cluster, url_of(old)))) as importer:
        assert importer.follow() == ""
        importer.copy(show_progress())
        importer.compare(show_progress())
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


def test_functions_that_are_refused_are_named(cluster, old, new):
    library = "#!lua name={}\nredis.register_function('same', function() return 1 end)"
    old.function_load(library.format("theirs"))
    new.function_load(library.format("ours"))
    done = run(cluster, old)
    new.function_flush()
    assert done.returncode == 1
    assert "not copied: the functions: ERR Function same already exists; remove its library" in done.stderr


@pytest.mark.parametrize("flags", [(), ("--continue",), ("--continue", "--from-db", "5")])
def test_a_database_that_has_keys_only_here_is_refused(cluster, old, new, flags):
    old.set("theirs", "1")
    redis_py.Redis(port=port_of(new), db=5).set("ours", "1")
    done = run(cluster, old, *flags)
    assert (done.returncode, "database 5 has keys here and none in the source" in done.stderr) == (2, True)
    assert contents(port_of(new)).keys() == {(5, b"ours")}


def test_a_database_that_gets_keys_only_here_fails_the_import(cluster, old, new, monkeypatch, capsys):
    ours = redis_py.Redis(port=port_of(new), db=5)
    monkeypatch.setattr(Importer, "copy", lambda *_: ours.set("ours", "1"))
    assert not import_(cluster, url_of(old))
    assert "Database 5 has keys here and none in the source" in capsys.readouterr().out


def test_failures_beyond_those_that_are_remembered_are_counted(cluster, old, new, monkeypatch, capsys):
    monkeypatch.setattr(failures, "KEYS_MAX", 2)
    monkeypatch.setattr(copying, "WHOLE_BYTES_MAX", 1)
    monkeypatch.setattr(slices, "VALUE_BYTES_MAX", 1)
    old.mset(dict.fromkeys("abcde", "too long"))
    assert not import_(cluster, url_of(old))
    said = capsys.readouterr().err
    assert "Failures beyond the 2 keys that are remembered: 3." in said
    assert said.count("not copied: ") == 2


def test_functions_that_the_user_may_not_read_are_named(cluster, old, new, capsys):
    assert not import_(cluster, url_without(old, "-function"))
    assert "not copied: the functions: NOPERM" in capsys.readouterr().err


def test_functions_behind_a_renamed_command_are_named(cluster, new, tmp_path, capsys):
    with real_redis(tmp_path, "--rename-command", "FUNCTION", "HIDDEN") as port:
        old = redis_py.Redis(port=port)
        assert import_(cluster, url_of(old))
        old.execute_command("HIDDEN", "LOAD", "#!lua name=one\nredis.register_function('f', function() end)")
        assert not import_(cluster, url_of(old))
    assert "not copied: the functions: ERR unknown command 'FUNCTION'" in capsys.readouterr().err


@pytest.mark.parametrize("permissions", ["-pexpiretime -pttl", "-dump -get", "resetkeys ~b"])
def test_a_permission_that_is_missing_is_named(cluster, old, new, capsys, permissions):
    old.set("a", "1")
    old.rpush("b", "1")
    assert not import_(cluster, url_without(old, *permissions.split()))
    assert "not copied: a: NOPERM" in capsys.readouterr().err
    assert new.exists("b") == ("pttl" not in permissions)


def test_a_user_without_channels_hears_that_changes_are_not_followed(cluster, old):
    with closing(Importer(*ends(cluster, url_without(old, "resetchannels")))) as importer:
        assert "subscribe" in importer.follow()
    assert old.config_get("notify-keyspace-events") == {"notify-keyspace-events": ""}


def test_long_elements_come_also_where_the_first_ones_are_short(cluster, old, new):
    """`MEMORY USAGE` samples the first elements, and 1,000 of the others are too many for a command."""
    for start in range(0, 5_000, 1_000):
        old.zadd("scores", {f"{number}": number for number in range(start, start + 1_000)})
    long = [random.Random(number).randbytes(20_000) for number in range(1_000)]
    old.zadd("scores", dict.fromkeys(long, -1))
    old.rpush("queue", *range(20_000))
    old.rpush("queue", *long)
    assert import_(cluster, url_of(old))
    assert contents(port_of(new)) == contents(port_of(old))


def test_an_element_or_a_key_that_is_too_long_stops_no_other_and_leaves_no_part(cluster, old, new, capsys):
    old.rpush("queue", *range(2_000), bytes(VALUE_BYTES_MAX + 1))
    old.set("k" * 70_000, 1)
    old.set("other", 1)
    assert not import_(cluster, url_of(old))
    said = capsys.readouterr().err
    assert "not copied: queue: " in said
    assert "kkk...: a key may have 64 KiB here" in said
    assert new.keys() == [b"other"]


def test_a_reply_that_is_too_long_is_asked_for_in_slices(old):
    old.rpush("queue", *range(100))

    def ask(*command):
        if command[3] - command[2] >= 3:
            raise CommandError(slices.TOO_LONG)
        return old.execute_command(*command)

    assert [element for (element,) in slices.fetch("list", ask, b"queue").items] == old.lrange("queue", 0, -1)


@pytest.mark.parametrize("kept", [0, 12])
def test_a_stream_in_slices_keeps_pending_entries_that_are_gone(cluster, old, new, monkeypatch, kept):
    monkeypatch.setattr(copying, "WHOLE_BYTES_MAX", 100)
    monkeypatch.setattr(slices, "SLICE", 5)
    for number in range(1, 21):
        old.xadd("jobs", {"number": number}, id=f"{number}-1")
    for group, count in ("first", 15), ("second", 4):
        old.xgroup_create("jobs", group, 0)
        old.xreadgroup(group, "worker", {"jobs": ">"}, count=count)
    old.xclaim("jobs", "first", "other", 0, ["2-1", "14-1"])
    old.xdel("jobs", "12-1")
    old.xtrim("jobs", kept, approximate=False)
    assert import_(cluster, url_of(old))
    assert contents(port_of(new)) == contents(port_of(old))
    for fact in "entries-added", "max-deleted-entry-id":
        assert new.xinfo_stream("jobs")[fact] == old.xinfo_stream("jobs")[fact]
    assert [one["entries-read"] for one in new.xinfo_groups("jobs")] == [15, 4]
