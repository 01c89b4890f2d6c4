"""An import succeeds only if a comparison finds both sides equal while the source stands still."""

import itertools
import signal
import time
from contextlib import closing, contextmanager
from functools import partial

import pytest
import redis as redis_py

from balsadb.migration.live import copying, following, verdict
from balsadb.migration.live.importer import Importer
from balsadb.migration.live.login import Login
from balsadb.migration.live.source import Source
from balsadb.migration.live.standstill import Motion
from balsadb.migration.selection import Selection
from balsadb.migration.target import Target
from balsadb.testing import LocalCluster
from e2e.migration.contents import contents, raw
from e2e.migration.migrating import (
    PATIENCE_SECONDS,
    ends,
    import_,
    port_of,
    url_of,
    url_without,
    wait_for_a_count,
)
from e2e.migration.sources import Redis, replica_of
from e2e.migration.test_sources import ending, in_step
from installed import require
from kit.relay import Relay
from kit.waiting import wait_until


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch):
    """These tests write at chosen steps, so time adds nothing."""
    monkeypatch.setattr(verdict, "STILL_SECONDS", 0)


@pytest.fixture(scope="module")
def other_cluster():
    with LocalCluster(nodes=1) as cluster:
        yield cluster


@pytest.fixture
def balsadb(other_cluster):
    client = redis_py.Redis.from_url(f"redis://{other_cluster.servers[0]}", socket_timeout=PATIENCE_SECONDS)
    client.flushall()
    return client


def after_each_comparison(monkeypatch, action, times=None):
    """Run an action after the first `times` comparisons, or after all. Return the list of their results."""
    results, compare = [], Importer.compare

    def compare_and_act(*arguments):
        results.append(compare(*arguments))
        if times is None or len(results) <= times:
            action()
        return results[-1]

    monkeypatch.setattr(Importer, "compare", compare_and_act)
    return results


@contextmanager
def source_at(url):
    with closing(Source(Login.of(url), PATIENCE_SECONDS)) as source:
        yield source


@pytest.mark.parametrize("program", ["redis-server", "valkey-server", "redis-server-6.2.6"])
def test_a_servers_count_moves_with_every_kind_of_write_and_not_with_expiry(tmp_path, program):
    with Redis(tmp_path, program=require(program)) as server, source_at(server.url) as source:
        client = server.client

        def motion(action):
            (before,) = source.positions()
            action()
            return source.positions()[0].motion_since(before)

        client.mset({"a": 1, "b": 1, "c": 1})
        client.xadd("s", {"a": 1}, "1-1")
        client.xgroup_create("s", "g", 0)
        wait_for_a_count(client)
        client.pexpire("c", 50)
        assert motion(lambda: wait_until(lambda: client.dbsize() == 3)) is Motion.NONE
        for words in (
            *("EXPIRE a 0", "EXPIREAT b 1", "XREADGROUP GROUP g r STREAMS s >", "XCLAIM s g other 0 1-1"),
            *("XACK s g 1-1", "EVAL redis.call('SET','a',1) 0", "SWAPDB 0 1", "FLUSHALL"),
        ):
            assert motion(lambda: client.execute_command(*words.split())) >= Motion.UNKNOWN, words  # noqa: B023
        client.save()
        for _ in range(2):  # in the second of that save, and later
            assert motion(lambda: (client.incr("a"), client.save())) is Motion.UNKNOWN
            wait_for_a_count(client)


def test_a_save_hides_no_write_in_the_first_moment_in_which_the_count_is_trusted(old):
    with source_at(url_of(old)) as source:
        for _ in range(4):
            while (before := source.positions()[0]).changes is None:
                pass
            old.pipeline(transaction=False).incr("a").save().execute()
            assert source.positions()[0].motion_since(before) is Motion.UNKNOWN


def test_one_comparison_is_enough_if_the_count_stands_still(cluster, old, new, monkeypatch):
    old.set("key", 1)
    wait_for_a_count(old)
    results = after_each_comparison(monkeypatch, lambda: None)
    assert import_(cluster, url_of(old))
    assert results == [0]


@pytest.mark.parametrize("kind", ["old", "balsadb"])
@pytest.mark.parametrize("words", ["SET key new", "DEL key", "SET other 1", "EXPIREAT key 4102444800"])
def test_a_write_behind_the_comparison_is_copied_without_events(
    cluster, new, request, monkeypatch, kind, words
):
    source = request.getfixturevalue(kind)
    source.mset({"key": "old", "kept": 1})
    monkeypatch.setattr(following.Follower, "_record", lambda *_: None)
    after_each_comparison(monkeypatch, lambda: source.execute_command(*words.split()), times=1)
    assert import_(cluster, url_of(source))
    assert contents(port_of(new)) == contents(port_of(source))


@pytest.mark.parametrize(("kind", "denied"), [("old", "-config"), ("balsadb", "")])
def test_writes_that_undo_each_other_are_no_standstill(
    cluster, new, request, monkeypatch, capsys, kind, denied
):
    source = request.getfixturevalue(kind)
    if kind == "old":
        wait_for_a_count(source)
    after_each_comparison(monkeypatch, lambda: (source.rpush("jobs", 1), source.lpop("jobs")))
    assert not import_(cluster, url_without(source, *denied.split()))
    assert "Clients still write to the source. Stop them." in capsys.readouterr().out


def test_writes_to_a_database_that_is_not_imported_do_no_harm(cluster, old, new, monkeypatch):
    old.set("key", 1)
    wait_for_a_count(old)
    with raw(port_of(old), 3) as elsewhere:
        after_each_comparison(monkeypatch, lambda: elsewhere.execute_command("INCR", "visits"))
        assert import_(cluster, url_of(old), selection=Selection(0))


@pytest.mark.parametrize("kind", ["redis", "replica", "balsadb"])
def test_keys_that_expire_all_the_time_do_not_fail_an_import(cluster, new, request, tmp_path, kind):
    def import_while_keys_expire(master, source):
        pipeline = master.pipeline(transaction=False)
        for number in range(3_000):
            pipeline.set(f"brief {number}", 1, px=1 + 2 * number)
        pipeline.set("kept", 1).execute()
        wait_until(lambda: source.exists("kept"), PATIENCE_SECONDS)
        assert import_(cluster, url_of(source))
        assert new.exists("kept")

    if kind == "replica":
        with Redis(tmp_path) as master, replica_of(master, tmp_path) as replica:
            import_while_keys_expire(master.client, replica.client)
    else:
        source = request.getfixturevalue("old" if kind == "redis" else kind)
        import_while_keys_expire(source, source)


@pytest.mark.parametrize("whole_bytes", [1, copying.WHOLE_BYTES_MAX])
def test_only_what_is_about_to_expire_may_differ(cluster, new, balsadb, monkeypatch, whole_bytes):
    monkeypatch.setattr(copying, "WHOLE_BYTES_MAX", whole_bytes)
    monkeypatch.setattr(copying, "EXPIRY_TOLERANCE_MS", 3_600_000)
    source, target, _ = ends(cluster, url_of(balsadb))
    with closing(source), closing(target):
        copier = copying.Copier(source, 0, target, 0)
        for has, (seconds, differed) in itertools.product((balsadb, new), [(1_800, 0), (7_200, 1)]):
            for client in balsadb, new:
                client.delete("hash")
                client.hset("hash", "lasting", 1)
            has.hset("hash", "brief", 1)
            has.hexpire("hash", seconds, "brief")
            assert copier.sync([b"hash"]).differed == differed


@pytest.mark.parametrize("whole_bytes", [1, copying.WHOLE_BYTES_MAX])
def test_a_pending_entry_that_its_consumer_renews_is_not_idle_here(
    cluster, old, new, monkeypatch, whole_bytes
):
    monkeypatch.setattr(copying, "WHOLE_BYTES_MAX", whole_bytes)
    old.xadd("jobs", {"a": 1}, "1-0")
    old.xgroup_create("jobs", "group", 0)
    old.xclaim("jobs", "group", "worker", 0, ["1-0"], idle=600_000, force=True, justid=True)
    renew = partial(old.xclaim, "jobs", "group", "worker", 0, ["1-0"], justid=True)
    after_each_comparison(monkeypatch, renew, times=1)
    assert import_(cluster, url_of(old))
    assert new.xautoclaim("jobs", "group", "other", 300_000)[1] == []


def test_a_library_that_the_source_replaces_meanwhile_is_replaced_here(cluster, old, new, monkeypatch):
    library = "#!lua name={0}\nredis.register_function('{1}', function() return '{0}' end)"
    old.function_load(library.format("first", "version"))
    new.function_load(library.format("ours", "other"))

    def rename():
        old.function_delete("first")
        old.function_load(library.format("second", "version"))

    after_each_comparison(monkeypatch, rename, times=1)
    try:
        assert import_(cluster, url_of(old))
        assert (new.fcall("version", 0), new.fcall("other", 0)) == (b"second", b"ours")
    finally:
        new.function_flush()
        old.function_flush()


def test_keys_that_expire_early_here_fail_the_import(cluster, old, new, monkeypatch, capsys):
    """As if the clock here were a day ahead."""
    old.set("session", 1, ex=3_600)
    write = Target.write

    def write_early(target, database, keys):
        return write(target, database, [one._replace(date_ms=one.date_ms - 86_400_000) for one in keys])

    monkeypatch.setattr(Target, "write", write_early)
    assert not import_(cluster, url_of(old))
    assert "correct a clock" in capsys.readouterr().out


def test_the_source_must_stand_still_for_a_while(cluster, old, new, monkeypatch):
    monkeypatch.setattr(verdict, "STILL_SECONDS", 1.5)
    began = time.monotonic()
    assert import_(cluster, url_of(old))
    assert time.monotonic() - began >= 1.5


def test_valkeys_deletion_by_expire_is_followed(cluster, new, tmp_path):
    with Redis(tmp_path, program=require("valkey-server")) as source:
        source.client.mset({"kept": 1, "revoked": 1, "past": 1})
        with in_step(source.url, cluster) as process:
            source.client.expire("revoked", 0)
            source.client.expireat("past", 1)
            wait_until(lambda: new.keys() == [b"kept"], PATIENCE_SECONDS)
            process.send_signal(signal.SIGINT)
            assert ending(process)[0] == 0


def test_the_pause_of_the_guide_holds_back_the_scripts_of_an_old_redis(cluster, new, tmp_path):
    script = "EVAL", "return redis.call('INCR', 'count')", 0
    with (
        Redis(tmp_path, program=require("redis-server-6.2.6")) as source,
        in_step(source.url, cluster) as process,
    ):
        late = source.client.connection_pool.get_connection()
        source.client.execute_command(*script)
        source.client.execute_command("CLIENT", "PAUSE", 3_600_000, "WRITE")
        late.send_command(*script)
        wait_until(lambda: source.client.info()["blocked_clients"], PATIENCE_SECONDS)
        process.send_signal(signal.SIGINT)
        assert (ending(process)[0], new.get("count"), source.client.get("count")) == (0, b"1", b"1")


def test_following_says_that_its_subscription_broke_and_copies_the_gap(cluster, old, new):
    with Relay(f"127.0.0.1:{port_of(old)}") as relay, in_step(f"redis://{relay.address}", cluster) as process:
        relay.cut_and_tell_target()
        wait_until(lambda: not old.pubsub_numpat(), PATIENCE_SECONDS)
        old.set("in the gap", 1)
        relay.reset()
        relay.heal()
        assert "all keys are compared again" in process.stdout.readline()
        assert process.stdout.readline().startswith("In step")
        assert new.keys() == [b"in the gap"]
