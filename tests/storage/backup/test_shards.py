"""One backup of several shards has every database once, and restores as a cluster without shards."""

from __future__ import annotations

import os
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest
from shard_kit import NOW_MS, Group

from balsadb.cli.backup.choice import check_consent, choose
from balsadb.errors import DataError, StorageError, UsageError
from balsadb.kv.protocol.shard_map import INDEX_GAP, ShardMap
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.store.key_encoding import is_page
from balsadb.storage.backup import gathering, merged, saved
from balsadb.storage.backup.fetching import NoState
from balsadb.storage.backup.file import verify_backup, write_backup
from balsadb.storage.backup.gathering import Incomplete, gather
from balsadb.storage.backup.listing import find_saved
from balsadb.storage.backup.merged_settings import merge_settings
from balsadb.storage.backup.restore import restore
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state.rocksdb import StateStore

pytestmark = pytest.mark.slow

DAY_MS = 86_400_000
ITEMS = [b"%04d" % number * 5 for number in range(400)]


class Family:
    """Shards whose states are fetched without a network."""

    def __init__(self, path) -> None:
        self.path = path
        self.groups: list[Group] = []
        self.home = Group(path / "home", self.groups)
        self.asked: list[str] = []

    def fetch(self, shard, directory: str) -> str:
        self.asked.append(shard.name)
        return next(group for group in self.groups if group.path.name == shard.name).copy(directory)

    def back_up(
        self, first: Group, name: str = "file", created_ms: int = 5, fetch=None, seconds: float = 0, **options
    ):
        with (
            closing(StateStore(first.copy(self.path), read_only=True)) as store,
            gather(store, fetch or self.fetch, str(self.path), seconds, **options) as state,
        ):
            write_backup(str(self.path / name), state, created_ms)
        return verify_backup(str(self.path / name)).info

    def restored(self) -> Group:
        restore(OsFiles(), str(self.path / "file"), str(self.path / "new"), 1, "1=a:1", [1])
        return Group(self.path / "new/group-0/state/1", self.groups)


@pytest.fixture
def family(tmp_path, monkeypatch):
    monkeypatch.setattr(gathering, "PAUSE_SECONDS", 0)
    made = Family(tmp_path)
    yield made
    for group in made.groups:
        group.store.close()


def owners(info) -> dict[str, tuple[int, ...]]:
    return {part.name: part.databases[:3] for part in info.shards}


def test_databases_whose_generations_and_collection_ids_collide_are_all_restored(family):
    home = family.home
    home.do(0, "SET", b"\xff stays", "in generation 0", "PX", 5_000)
    home.do(0, "SWAPDB", 0, 2)
    cache, queue = home.split("cache", 1), home.split("queue", 2, 3)
    for group, database in (home, 0), (cache, 1), (queue, 3):
        group.do(database, "RAFT.SHARD", "SERVERS", "a:1")
    for group in cache, queue, home:
        group.machine.databases.last_id = 100
    for group, database in (home, 0), (cache, 1), (queue, 3):
        group.do(database, "FLUSHDB")
        group.do(database, "RPUSH", "list", database, *ITEMS)
    for _ in range(20):
        cache.do(1, "INCR", "count")
    home.do(0, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() return 7 end)")

    info = family.back_up(cache)
    assert owners(info) == {"home": (0, 4, 5), "cache": (1,), "queue": (2, 3)}
    new = family.restored()
    assert new.machine.state.shards.map == ShardMap()
    jump = INDEX_GAP + new.machine.log_time_ms
    assert new.machine.applied_index - jump == cache.machine.applied_index > home.machine.applied_index
    assert [new.read(number, "DBSIZE") for number in range(5)] == [1, 2, 1, 1, 0]
    assert new.do(0, "FCALL", "f", 0) == 7
    assert new.read(2, "PTTL", b"\xff stays") == 5_000
    new.do(1, "RPUSH", "another", *ITEMS[::-1])
    new.do(4, "FLUSHDB")
    assert len(set(new.machine.databases.generations)) == 16
    for database in 0, 1, 3:
        assert new.read(database, "LRANGE", "list", 0, -1) == [b"%d" % database, *ITEMS]
    assert sum(share.keys for share in new.machine.count_types() if share.type == "list") == 4
    new.time_ms += 5_001
    new.do(0, "SET", "later", 1)
    assert new.machine.databases.size(2, len(new.machine.store)) == 0


def test_two_shards_may_each_have_keys_without_a_prefix(family):
    """That takes a recovery which has lost a SWAPDB."""
    home = family.home
    cache = home.split("cache", 1)
    cache.machine.databases.swap(0, 1)
    for group, database in (home, 0), (cache, 1):
        group.do(database, "MSET", "", database, b"\xff", database)
        group.do(database, "RPUSH", "list", database, *ITEMS)
    family.back_up(home)
    new = family.restored()
    for database, text in (0, b"0"), (1, b"1"):
        assert new.read(database, "MGET", "", b"\xff") == [text, text]
        assert new.read(database, "LRANGE", "list", 0, -1) == [text, *ITEMS]
        assert new.read(database, "DBSIZE") == 3


def test_a_child_that_is_not_swept_gives_only_its_own_database(family):
    home = family.home
    home.do(0, "MSET", "kept", "old", "deleted", 1)
    home.do(1, "SET", "k", "old")
    cache = home.split("cache", 1)
    home.do(0, "SET", "kept", "new")
    home.do(0, "DEL", "deleted")
    cache.do(1, "SET", "k", "new")
    assert not cache.machine.state.shards.map.is_swept
    assert family.back_up(cache).keys == 2
    new = family.restored()
    assert (new.read(0, "MGET", "kept", "deleted"), new.read(1, "GET", "k")) == ([b"new", None], b"new")


def test_a_parent_owns_a_database_during_the_fence_although_others_know_the_child(family):
    home = family.home
    home.do(2, "SET", "k", "v")
    cache = home.split("cache", 1)
    home.fence("queue", 2)

    def fetch(shard, directory):
        home.decide()
        cache.do(0, "RAFT.SHARD", "MERGE", home.machine.state.shards.data)
        return family.fetch(shard, directory)

    assert owners(family.back_up(home, fetch=fetch)) == {"home": (0, 2, 3), "cache": (1,)}
    assert family.restored().read(2, "GET", "k") == b"v"


def test_a_split_that_home_has_not_heard_of_is_followed(family):
    family.home.split("cache", 1, 2).split("inner", 2).do(2, "SET", "k", "v")
    assert owners(family.back_up(family.home)) == {"home": (0, 3, 4), "cache": (1,), "inner": (2,)}
    assert family.restored().read(2, "GET", "k") == b"v"


def test_a_shard_is_asked_again_while_it_starts_or_its_node_is_still_a_newcomer(family):
    family.home.split("cache", 1)
    tries = []

    def fetch(shard, directory):
        tries.append(shard.name)
        if len(tries) == 1:
            raise NoState("a:1: no leader", answered=True)
        return family.home.copy(directory) if len(tries) == 2 else family.fetch(shard, directory)

    assert owners(family.back_up(family.home, fetch=fetch, seconds=60))["cache"] == (1,)
    assert tries == ["cache"] * 3


def test_there_is_no_backup_without_one_of_the_shards(family):
    def fetch(shard, directory):
        raise NoState("a:1: connection refused", answered=False)

    family.home.split("cache", 1)
    with pytest.raises(Incomplete, match=r"the shard cache gave no backup \(a:1: connection refused\)"):
        family.back_up(family.home, fetch=fetch)
    with pytest.raises(StorageError, match="the state of one shard"):
        write_backup(str(family.path / "file"), family.home.state(), 5)
    assert not (family.path / "file").exists()


def test_a_partial_backup_is_marked_and_continues_beyond_the_log_of_the_missing_shard(family):
    home = family.home
    home.do(1, "MSET", "a", "moved", "b", "kept")
    lost = home.spread("lost", 1)
    home.split("queue", 2).do(2, "SET", "k", "v")
    info = family.back_up(home, without=["lost"])
    assert family.asked == ["queue"]
    assert [(one.name, one.databases) for one in info.missing] == [("lost", (1,))]
    assert family.back_up(lost, "again", without=["lost"]) == info
    new = family.restored()
    assert (new.read(1, "KEYS", "*"), new.read(2, "GET", "k")) == ([b"b"], b"v")
    jump = INDEX_GAP + new.machine.log_time_ms
    assert new.machine.applied_index - jump == lost.machine.applied_index + INDEX_GAP

    family.back_up(home, "whole")
    partial = (family.path / "file").read_bytes()
    whole = (family.path / "whole").read_bytes()
    assert (partial[8], whole[8], b"missing" in whole) == (2, 1, False)
    (family.path / "forged").write_bytes(whole[:12] + partial[12:])
    with pytest.raises(DataError, match="format version 1 does not fit"):
        verify_backup(str(family.path / "forged"))


@pytest.mark.parametrize(
    ("names", "error"), [(["cahce"], "are home, cache"), (["home", "cache"], "no shard")]
)
def test_only_some_existing_shards_can_be_left_out(family, names, error):
    family.home.split("cache", 1)
    with pytest.raises(UsageError, match=error):
        family.back_up(family.home, without=names)


def test_a_state_from_before_its_shard_was_abandoned_is_never_taken(family):
    cache = family.home.split("cache", 1)
    cache.do(1, "SET", "k", "stale")
    stale = Group(Path(cache.copy(family.path)), family.groups)
    family.home.note_abandoned("cache")
    for first in family.home, stale:
        with pytest.raises(Incomplete, match="cache is from before it was abandoned"):
            family.back_up(first)
    cache.note_abandoned("cache")
    cache.do(1, "SET", "k", "new")
    family.back_up(stale)
    assert family.restored().read(1, "GET", "k") == b"new"


def test_scheduled_backups_go_on_without_lost_shards_and_keep_the_last_one_of_each(family, monkeypatch):
    (directory := family.path / "backups").mkdir()
    family.home.split("cache", 1)
    family.home.split("queue", 2)
    copy = family.home.copy(family.path)

    def save(second: int, *lost: str, every_ms: int = 2_000):
        def fetch(shard, work):
            if shard.name in lost:
                raise NoState("refused", answered=False)
            return family.fetch(shard, work)

        def complete(store, may_be_partial):
            return gather(store, fetch, str(family.path), 0, may_be_partial=may_be_partial)

        monkeypatch.setattr(saved, "time", SimpleNamespace(time_ns=lambda: second * 10**9))
        return saved.save(copy, str(directory), "11111111", 1, 1, every_ms, complete=complete)

    whole = save(10)
    with pytest.raises(Incomplete):
        save(11, "cache", every_ms=0)  # a download
    assert "balsadb shard abandon cache" in save(12, "cache").problem
    with pytest.raises(Incomplete):
        save(13, "cache")
    with_queue = save(14, "cache")
    save(16, "cache", "queue")
    newest = save(18, "cache", "queue")
    assert saved.check(str(directory), "11111111", 0).newest_ms == whole.newest_ms

    found = choose("here", find_saved(str(directory)), None, None)
    assert [one.path for one in found] == [newest.path, with_queue.path, whole.path]
    with pytest.raises(UsageError, match="give --without cache --without queue") as refusal:
        check_consent(newest.path, found[0].info, ["cache"], found)
    assert whole.path in str(refusal.value)
    assert [os.path.basename(save(20).path)] == os.listdir(directory)


def test_a_parent_that_has_lost_a_split_is_asked_until_it_knows_of_it(family):
    home = family.home
    cache = home.fence("cache", 1)
    home.do(0, "RAFT.SHARD", "ABORT", cache.machine.applied_index)
    with pytest.raises(Incomplete, match="the shards home and cache both have database 1"):
        family.back_up(cache)

    def fetch(shard, directory):
        path = family.fetch(shard, directory)
        home.do(0, "RAFT.SHARD", "MERGE", cache.machine.state.shards.data)
        return path

    assert owners(family.back_up(cache, fetch=fetch, seconds=60)) == {"home": (0, 2, 3), "cache": (1,)}


def test_a_cluster_whose_newcomers_still_wait_has_a_backup_as_any_other(family):
    family.home.do(1, "SET", "k", "v")
    family.home.fence("cache", 1)
    assert write_backup(str(family.path / "file"), family.home.state(), 5).info.shards == ()
    new = family.restored()
    assert (new.machine.state.shards.map, new.read(1, "GET", "k")) == (ShardMap(), b"v")


@pytest.mark.parametrize("ahead_ms", [DAY_MS, -DAY_MS])
def test_times_keep_their_dates_although_the_log_times_of_the_shards_differ(family, ahead_ms):
    home = family.home
    cache = home.split("cache", 1)
    # The wall clock is two days later than at the split.
    home.time_ms = date_ms = NOW_MS + 2 * DAY_MS
    cache.time_ms = date_ms + ahead_ms
    cache.do(1, "RAFT.AHEAD", ahead_ms)
    for group, database in (home, 0), (cache, 1):
        group.do(database, "SET", "text", "v", "PX", 9_000)
        group.do(database, "HSET", "hash", *[word for item in ITEMS for word in (item, "v")])
        for at in range(0, 300, 50):
            group.do(database, "HPEXPIRE", "hash", 1_000 + at, "FIELDS", 50, *ITEMS[at : at + 50])
        for number in range(150):
            group.do(database, "XADD", "stream", f"1-{number}", "field", "value")
        group.do(database, "XGROUP", "CREATE", "stream", "group", 0)
        group.do(database, "XREADGROUP", "GROUP", "group", "reader", "STREAMS", "stream", ">")
    assert sum(is_page(name) for name, _ in cache.state().sorted_items()) > 10

    family.back_up(home)
    new = family.restored()
    assert new.machine.log_time_ms == date_ms
    new.time_ms += 1_120
    new.do(0, "SET", "later", 1)
    for database in 0, 1:
        assert new.read(database, "PEXPIRETIME", "text") == date_ms + 9_000
        assert new.read(database, "HPEXPIRETIME", "hash", "FIELDS", 1, ITEMS[299]) == [date_ms + 1_250]
        assert new.read(database, "HLEN", "hash") == 250
        pending = new.read(database, "XPENDING", "stream", "group", "-", "+", 999)
        assert [idle_ms for _, _, idle_ms, _ in pending] == [1_120] * 150
        [consumer] = new.read(database, "XINFO", "CONSUMERS", "stream", "group")
        assert [value for name, value in consumer.pairs if name in (b"idle", b"inactive")] == [1_120] * 2
        new.do(database, "HPERSIST", "hash", "FIELDS", 150, *ITEMS[150:300])
    new.time_ms += 1_000
    new.do(0, "SET", "later", 2)
    assert new.read(1, "HLEN", "hash") == 250


def settings(text: str) -> ClusterSettings:
    pairs = [word.split(b"=") for word in text.encode().split()]
    return ClusterSettings().updated(dict(pairs))


@pytest.mark.parametrize(
    ("home", "child", "databases", "merged"),
    [
        ("", "", [1], ""),
        ("script-max-steps=5000000", "script-max-steps=6000000", [1], "script-max-steps=5000000"),
        (
            "",
            "maxmemory=9 maxmemory-policy=allkeys-lru",
            [1],
            "maxmemory-db1=9 maxmemory-policy-db1=allkeys-lru",
        ),
        (
            "maxmemory-policy=allkeys-lru",
            "",
            [1],
            "maxmemory-policy=allkeys-lru maxmemory-policy-db1=noeviction",
        ),
        ("", "maxmemory-policy-db1=noeviction", [1], "maxmemory-policy-db1=noeviction"),
        ("maxmemory=5", "maxmemory=9", [1, 2], "maxmemory=14"),
        ("maxmemory=5", "", [1, 2], "maxmemory=0"),
        (
            "maxmemory=5 maxmemory-db1=3",
            "maxmemory-db1=7 maxmemory-db0=1",
            [1],
            "maxmemory=5 maxmemory-db1=7",
        ),
    ],
)
def test_each_database_keeps_its_room_and_its_policy(home, child, databases, merged):
    others = [number for number in range(16) if number not in databases]
    found = merge_settings([(settings(home), others), (settings(child), databases)])
    assert found.with_derived(()).changed == settings(merged).changed


@pytest.mark.parametrize(
    ("suffix", "change", "limit", "policy"),
    [
        ("", "maxmemory-policy noeviction", 9000, b"noeviction"),
        ("", "maxmemory-policy volatile-ttl", 9000, b"volatile-ttl"),
        ("", "maxmemory-policy allkeys-lru", 9000, b"volatile-lru"),
        ("", "maxmemory 0", 0, b"volatile-lru"),
        ("", "maxmemory 14000", 14000, b"volatile-lru"),
        ("", "maxmemory 13999", 9000, b"volatile-lru"),
        ("", "maxmemory-db1 9000, maxmemory 0", 9000, b"volatile-lru"),
        ("-db1", "maxmemory 0 maxmemory-policy noeviction", 9000, b"volatile-lru"),
    ],
)
def test_a_restored_database_follows_general_settings_that_evict_less(family, suffix, change, limit, policy):
    family.home.do(0, "CONFIG.SET", "maxmemory", 5000)
    cache = family.home.split("cache", 1)
    cache.do(1, "CONFIG.SET", f"maxmemory{suffix}", 9000, f"maxmemory-policy{suffix}", "volatile-lru")
    family.back_up(cache)
    new = family.restored()
    for words in change.split(","):
        new.do(0, "CONFIG.SET", *words.split())
    memory = new.machine.state.settings.memory
    assert (memory.pool_of[1].limit, memory.policies[1]) == (limit, policy)


@pytest.mark.parametrize(
    ("level", "change", "remedy"),
    [
        (5, "maxmemory-policy noeviction", "maxmemory-policy-db1=inherit"),
        (5, "maxmemory-policy volatile-lru", "maxmemory-policy-db1=inherit"),
        (5, "maxmemory-policy allkeys-lfu", ""),
        (5, "maxmemory 0", "maxmemory-db1=0"),
        (5, "maxmemory 9001", "maxmemory-db1=0"),
        (5, "maxmemory 9000", ""),
        (5, "maxmemory 0 maxmemory-db1 9000", ""),
        (5, "maxmemory 0 maxmemory-policy-db1 noeviction", ""),
        (6, "maxmemory 0 maxmemory-policy noeviction", ""),
    ],
)
def test_a_restored_database_that_keeps_evicting_is_noticed(request, monkeypatch, level, change, remedy):
    monkeypatch.setattr("shard_kit.NEWEST", level)
    if level == 5:  # as 0.5.0 wrote its backups
        monkeypatch.setattr(merged, "merge_settings", lambda parts: merge_settings(parts).with_derived(()))
    family = request.getfixturevalue("family")
    cache = family.home.split("cache", 1)
    cache.do(1, "CONFIG.SET", "maxmemory", 9000, "maxmemory-policy", "allkeys-lru")
    family.back_up(cache)
    new = family.restored()
    new.do(0, "CONFIG.SET", *change.split())
    assert new.machine.observed.overrides == dict(settings(remedy).changed)


@pytest.mark.parametrize("policies", [("noeviction", "allkeys-lru"), ("allkeys-lru", "noeviction")])
def test_a_spread_database_evicts_no_keys_that_one_of_its_shards_kept(policies):
    merged = merge_settings([(settings(f"maxmemory-policy={policy}"), [1]) for policy in policies])
    assert merged.memory.policies[1] == b"noeviction"


def test_the_newest_backup_is_chosen_by_the_logs_and_not_across_a_recovery_of_a_shard(family):
    directory = family.path / "backups"
    directory.mkdir()
    cache = family.home.split("cache", 1)
    family.back_up(family.home, "backups/older.balsa", created_ms=9)
    cache.do(1, "SET", "k", "v")
    family.back_up(family.home, "backups/newer.balsa", created_ms=1)  # the clock was set back
    assert choose("here", find_saved(str(directory)), None, None)[0].path.endswith("newer.balsa")

    cache.machine.configuration = family.home.machine.configuration  # another cluster id
    cache.do(1, "DEL", "k")
    family.back_up(family.home, "backups/recovered.balsa")
    with pytest.raises(
        UsageError, match=r"(?s)a recovery of the shard cache.*recovered\.balsa.*newer\.balsa"
    ):
        choose("here", find_saved(str(directory)), None, None)


@pytest.mark.parametrize("database", [0, 1])
@pytest.mark.parametrize("is_swept", [False, True])
def test_a_spread_database_has_each_key_from_its_owner(family, database, is_swept):
    home = family.home
    home.do(0, "CONFIG.SET", f"maxmemory-db{database}", 2**30)
    for key in b"a", b"b", b"\xff{a}", b"\xff{b}":
        home.do(database, "RPUSH", key, key, *ITEMS)
    home.do(database, "MSET", "{a}deleted", 1, "{b}deleted", 1)
    child = home.spread("more", database)
    for group, tag in (home, "b"), (child, "a"):
        group.do(database, "RAFT.SHARD", "SERVERS", "a:1")
        group.do(database, "DEL", f"{{{tag}}}deleted")
        group.do(database, "RPUSH", f"{{{tag}}}new", tag, *ITEMS[::-1])
        group.do(database, "LSET", tag, 300, tag)
        if is_swept:
            group.do(0, "RAFT.SHARD", "SWEEP")

    family.back_up(child)
    new = family.restored()
    new.do(database, "RPUSH", "later", *ITEMS)
    assert new.read(database, "DBSIZE") == len(new.read(database, "KEYS", "*")) == 7
    for tag in b"a", b"b":
        assert new.read(database, "LRANGE", tag, 0, -1) == [tag, *ITEMS[:299], tag, *ITEMS[300:]]
        assert new.read(database, "LRANGE", b"{%b}new" % tag, 0, -1) == [tag, *ITEMS[::-1]]
        assert new.read(database, "LLEN", b"\xff{%b}" % tag) == len(ITEMS) + 1
    pages = sum(is_page(name) for name, _ in new.machine.store.sorted_items(new.machine.meter))
    assert new.machine.databases.pages[database] == pages
    assert new.machine.state.settings.memory.pool_of[database].limit == 2**30


@pytest.mark.parametrize(
    ("home", "child", "limit"),
    [
        ("maxmemory=4", "maxmemory-db1=5", 9),
        ("maxmemory=4", "maxmemory=5", 9),
        ("maxmemory-db1=4", "maxmemory=5", 9),
        ("maxmemory=3 maxmemory-db1=4", "", 0),
        ("", "maxmemory-db1=5", 0),
    ],
)
def test_a_spread_database_keeps_its_room_however_each_shard_limits_it(home, child, limit):
    found = merge_settings([(settings(home), range(16)), (settings(child), [1])])
    assert found.memory.pool_of[1].limit == limit
