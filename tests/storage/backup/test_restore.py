"""A node of a new cluster out of a backup (rule M4), and nothing at all when it can't be made whole."""

import os
import shutil
from contextlib import closing

import pytest
from msgspec.structs import replace
from state_kit import CLUSTER_TEXT, RECORDS, fingerprint, make_state, metadata, start

from balsadb.errors import DataError, StorageError, UsageError
from balsadb.kv.apply.acl import Users
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.event_classes import FOLLOWED
from balsadb.kv.state.sessions import Session
from balsadb.kv.store.expiry_index import make_expiry_entry
from balsadb.kv.store.metadata import encode_metadata
from balsadb.kv.store.pages import HASH, Collection, make_leaf
from balsadb.kv.store.records import encode_record
from balsadb.lua import Library
from balsadb.storage.backup.file import verify_backup, write_backup
from balsadb.storage.backup.restore import restore
from balsadb.storage.directory.datadir import DataDirectory
from balsadb.storage.directory.meta import decode_meta
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state.rocksdb import StateDirectory, StateStore
from balsadb.storage.wal.log import Wal, WalOptions
from installed import lacks

NEW_TEXT = "4=d:1,5=e:1,6=f:1"


@pytest.fixture
def file(tmp_path):
    """A backup as of entry 9 of term 4."""
    store = StateStore(str(make_state(tmp_path / "state", RECORDS)), read_only=True)
    try:
        write_backup(str(tmp_path / "file"), store, 5)
    finally:
        store.close()
    return tmp_path / "file"


def run(file, directory, node=4, files=None):
    return restore(files or OsFiles(), str(file), str(directory), node, NEW_TEXT, [4, 5, 6])


def machine(directory):
    """The state machine that a node in a directory begins with; also returns its store."""
    store = StateStore(StateDirectory(OsFiles(), str(directory / "group-0" / "state")).current().path)
    return StateMachine((), store, store.metadata), store


def meta(directory):
    return decode_meta("META", (directory / "META").read_bytes())


@pytest.mark.slow
def test_every_node_begins_with_the_same_state(file, tmp_path):
    digests = set()
    for node in (4, 5, 6):
        run(file, tmp_path / str(node), node)
        restored, store = machine(tmp_path / str(node))
        digests.add(restored.digest())
        assert {key: record[0] for key, record in restored.store.sorted_items()} == RECORDS
        assert len(restored) == len(RECORDS)
        store.close()
    assert len(digests) == 1


def test_it_goes_on_behind_the_backup_in_a_higher_term_and_knows_nothing_of_the_old_cluster(file, tmp_path):
    run(file, tmp_path / "d")
    held = start(tmp_path / "d", 4, NEW_TEXT)
    assert (held.index, held.term, held.log_time_ms) == (9, 5, metadata(4).log_time_ms)
    assert held.members == (4, 5, 6)
    assert (held.configuration, held.origins, held.digests) == (b"", (), ())
    wal, recovered = Wal.open(
        OsFiles(), str(tmp_path / "d" / "group-0" / "wal"), meta(tmp_path / "d").store_id, WalOptions()
    )
    wal.close()
    assert (recovered.first_index, recovered.last_index) == (10, 9)
    assert recovered.terms == ((9, 5),)
    state = recovered.hard_state
    assert (state.term, state.vote, state.commit) == (5, 0, 9)


def restored_at_level(level, place, index=9, log_time_ms=1_700_000_000_000):
    """Restore a backup of a cluster with a change feed; return what `machine` does."""
    held = metadata(len(RECORDS), level=level, events=FOLLOWED)
    place.mkdir()
    make_state(place / "state", RECORDS, replace(held, index=index, log_time_ms=log_time_ms))
    with closing(StateStore(str(place / "state"), read_only=True)) as store:
        write_backup(str(place / "file"), store, 5)
    run(place / "file", place / "d")
    return machine(place / "d")


def test_the_change_feed_refuses_the_revisions_of_the_old_cluster(tmp_path):
    restored, store = restored_at_level(8, tmp_path / "new")
    with closing(store):
        for _ in range(5):
            restored.apply_empty(restored.applied_index + 1, 5, 0)
        for revision in 8, 9, 12, 10**12:
            assert restored.read([b"CHANGES", b"", b"%d" % revision]).text.startswith(b"COMPACTED")
        newest = restored.applied_index
        assert restored.read([b"CHANGES", b"", b"%d" % (newest - 5)]) == [newest, []]


def test_the_restores_of_two_backups_begin_far_apart(tmp_path):
    starts = []
    for hour in range(2):
        restored, store = restored_at_level(8, tmp_path / str(hour), 9 + hour, 10**12 + hour * 3_600_000)
        starts.append(restored.applied_index)
        store.close()
    assert starts[1] - starts[0] > 3_600_000


def test_a_backup_of_level_7_begins_at_its_index_as_with_release_0_7_0(tmp_path):
    restored, store = restored_at_level(7, tmp_path / "new")
    with closing(store):
        assert restored.applied_index == 9


def test_a_hash_whose_fields_expire_goes_with_the_last_one(tmp_path):
    due_ms = 1_700_000_005_000
    fields, deadlines = make_leaf([b"f"], [[b"v", due_ms]]), make_leaf([due_ms.to_bytes(8) + b"f"], [])
    store = StateStore(str(tmp_path / "state"))
    batch = store.batch()
    batch.put(b"h", encode_record((Collection(HASH, [fields, deadlines]), 7, 0)))
    batch.metadata(encode_metadata(metadata(1)))
    store.write(batch)
    write_backup(str(tmp_path / "file"), store, 5)
    store.close()
    run(tmp_path / "file", tmp_path / "d")
    restored, store = machine(tmp_path / "d")
    for index, time_ms, exists in (10, due_ms - 1, 1), (11, due_ms, 0):
        restored.apply_empty(index, 5, time_ms)
        assert restored.read([b"EXISTS", b"h"]) == exists
    store.close()


def test_keys_expire_in_the_new_cluster_when_they_would_have_in_the_old_one(tmp_path):
    """A backup has records alone; the hints at when keys are due are made of them."""
    store = StateStore(str(tmp_path / "state"))
    batch = store.batch()
    for key, deadline in ((b"a", 1_700_000_005_000), (b"b", 1_700_000_003_000)):
        batch.put(key, encode_record((b"v", 7, 0, deadline)))
    batch.put(b"c", encode_record((b"v", 7, 0)))
    batch.metadata(encode_metadata(metadata(3)))
    batch.set_expiry_entry(make_expiry_entry(3, b"stale"), True)
    store.write(batch)
    write_backup(str(tmp_path / "file"), store, 5)
    store.close()
    run(tmp_path / "file", tmp_path / "d")
    restored, store = machine(tmp_path / "d")
    assert list(restored.store.deadlines) == [
        make_expiry_entry(1_700_000_003_000, b"b"),
        make_expiry_entry(1_700_000_005_000, b"a"),
    ]
    assert restored.next_deadline_ms == 1_700_000_003_000
    restored.apply_empty(10, 5, 1_700_000_004_000)
    assert [restored.read([b"EXISTS", key]) for key in (b"a", b"b", b"c")] == [1, 0, 1]
    store.close()


def test_users_and_libraries_come_back(tmp_path):
    users = Users()
    assert users.change(b"alice", [b"on", b"+get", b"~a*"], b"salt of the old cluster", 8) is None
    library = Library(b"#!lua name=mine\nredis.register_function('f', function () end)").kept
    held = metadata(len(RECORDS), users=users.data, libraries=(library,))
    make_state(tmp_path / "state", RECORDS, held)
    store = StateStore(str(tmp_path / "state"), read_only=True)
    write_backup(str(tmp_path / "file"), store, 5)
    store.close()
    run(tmp_path / "file", tmp_path / "d")
    restored, store = machine(tmp_path / "d")
    assert restored.users.data == users.data
    assert restored.users.salt == b"salt of the old cluster"
    assert restored.freeze().metadata.libraries == (library,)
    store.close()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("level", "records", "state"),
    [(0, 7, 10), (3, 7, 10), (6, 7, 10), (7, 7, 10), (8, 8, 11)],
)
def test_backup_and_state_keep_their_level_in_the_oldest_served_format(tmp_path, level, records, state):
    make_state(tmp_path / "state", RECORDS, metadata(len(RECORDS), level=level))
    store = StateStore(str(tmp_path / "state"), read_only=True)
    assert write_backup(str(tmp_path / "file"), store, 5).info.state_version == records
    store.close()
    run(tmp_path / "file", tmp_path / "d")
    restored, store = machine(tmp_path / "d")
    assert (restored.level, store.metadata.version) == (level, state)
    store.close()


def test_every_node_has_a_new_identity_and_knows_its_backup(file, tmp_path):
    run(file, tmp_path / "4", 4)
    run(file, tmp_path / "5", 5)
    one, other = meta(tmp_path / "4"), meta(tmp_path / "5")
    assert one.store_id != other.store_id
    assert one.restored == other.restored == verify_backup(str(file)).checksum
    for found in (one, other):
        assert (found.cluster_id, found.boot, found.admitted, found.met) == (b"", 0, False, {})
        assert found.cluster_text == NEW_TEXT


def test_a_restored_node_without_its_log_does_not_start(file, tmp_path):
    run(file, tmp_path / "d")
    shutil.rmtree(tmp_path / "d" / "group-0" / "wal")
    with pytest.raises(DataError, match="the log that belongs to"):
        DataDirectory.open(str(tmp_path / "d"), OsFiles(), 4, NEW_TEXT)


@pytest.mark.parametrize("name", ["META", "group-0", "notes.txt"])
def test_a_directory_that_holds_anything_is_refused_and_left_alone(file, tmp_path, name):
    (tmp_path / "d").mkdir()
    (tmp_path / "d" / name).write_text("x")
    before = fingerprint(tmp_path / "d")
    with pytest.raises(UsageError, match=f"is not empty \\(it holds {name}\\)"):
        run(file, tmp_path / "d")
    assert fingerprint(tmp_path / "d") == before


def test_a_directory_that_another_process_uses_is_refused(file, tmp_path):
    (tmp_path / "d").mkdir()
    lock = OsFiles().lock(str(tmp_path / "d" / "LOCK"))
    try:
        with pytest.raises(UsageError, match="another process uses"):
            run(file, tmp_path / "d")
    finally:
        lock.close()


def test_a_fresh_file_system_counts_as_empty(file, tmp_path):
    (tmp_path / "d" / "lost+found").mkdir(parents=True)
    run(file, tmp_path / "d")
    assert start(tmp_path / "d", 4, NEW_TEXT).index == 9


def test_a_damaged_backup_is_refused_before_anything_is_made(file, tmp_path):
    data = bytearray(file.read_bytes())
    data[-50] ^= 1
    file.write_bytes(data)
    with pytest.raises(DataError):
        run(file, tmp_path / "d")
    assert not (tmp_path / "d").exists()


def test_no_room_is_a_sentence(file, tmp_path, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda path: shutil._ntuple_diskusage(10, 5, 5))
    with pytest.raises(StorageError, match="5 bytes are free"):
        run(file, tmp_path / "d")
    assert [place.name for place in (tmp_path / "d").iterdir()] == ["LOCK"]


class FailingFiles(OsFiles):
    """A file system on which the n-th rename or sync of a directory fails."""

    def __init__(self, fails_at):
        self.steps = 0
        self.fails_at = fails_at

    def rename(self, old, new):
        self._step()
        super().rename(old, new)

    def sync_directory(self, path):
        self._step()
        super().sync_directory(path)

    def _step(self):
        self.steps += 1
        if self.steps == self.fails_at:
            raise StorageError("the disk is gone")


@pytest.mark.slow
def test_a_restore_that_fails_anywhere_leaves_nothing(file, tmp_path):
    counting = FailingFiles(0)
    run(file, tmp_path / "whole", files=counting)
    for step in range(1, counting.steps + 1):
        directory = tmp_path / f"failed at {step}"
        with pytest.raises(StorageError, match="the disk is gone"):
            run(file, directory, files=FailingFiles(step))
        assert {place.name for place in directory.glob("*")} <= {"LOCK"}


def test_no_node_starts_on_a_restore_that_was_killed_before_its_last_rename(file, tmp_path):
    run(file, tmp_path / "d")
    (tmp_path / "d" / "restoring").mkdir()
    (tmp_path / "d" / "META").rename(tmp_path / "d" / "restoring" / "META")
    with pytest.raises(UsageError, match="has not finished; wait for it, or run it again"):
        start(tmp_path / "d", 4, NEW_TEXT)
    run(file, tmp_path / "d")
    assert start(tmp_path / "d", 4, NEW_TEXT).index == 9


def test_what_root_restores_belongs_to_the_owner_of_the_directory(file, tmp_path):
    if os.geteuid():
        lacks("root")
    (tmp_path / "d").mkdir()
    os.chown(tmp_path / "d", 10001, 10002)
    with pytest.raises(StorageError):
        run(file, tmp_path / "d", files=FailingFiles(3))
    assert (tmp_path / "d" / "LOCK").stat().st_uid == 10001
    run(file, tmp_path / "d")
    assert {(one.stat().st_uid, one.stat().st_gid) for one in (tmp_path / "d").rglob("*")} == {(10001, 10002)}


@pytest.mark.patches
def test_records_that_the_state_has_lost_are_noticed(file, tmp_path, monkeypatch):
    monkeypatch.setattr("balsadb.storage.backup.restore.stored_name", lambda key: b"all the same")
    with pytest.raises(StorageError, match="what was written is not what is there"):
        run(file, tmp_path / "d")


def test_the_leavings_of_a_killed_restore_are_replaced(file, tmp_path):
    leavings = tmp_path / "d" / "restoring" / "group-0" / "state" / "1"
    leavings.mkdir(parents=True)
    (leavings / "CURRENT").write_text("MANIFEST-nonsense\n")
    run(file, tmp_path / "d")
    restored, store = machine(tmp_path / "d")
    assert len(restored) == len(RECORDS)
    store.close()
    assert not (tmp_path / "d" / "restoring").exists()


def test_the_old_text_is_not_the_new_one(file, tmp_path):
    run(file, tmp_path / "d")
    with pytest.raises(UsageError, match="the cluster began as"):
        DataDirectory.open(str(tmp_path / "d"), OsFiles(), 4, CLUSTER_TEXT)


def test_sessions_stay_with_the_old_cluster(tmp_path):
    """Rule M4: an id of a session means nothing in a cluster that is made of a backup."""
    store = StateStore(str(make_state(tmp_path / "state", RECORDS)))
    batch = store.batch()
    batch.put_session(b"n-7-0", Session(b"n-7-0", b"n", 5_000).encode())
    store.write(batch)
    assert len(StateMachine((), store, store.metadata).state.sessions) == 1
    summary = write_backup(str(tmp_path / "file"), store, 5)
    store.close()
    assert summary.info.keys == len(RECORDS)
    run(tmp_path / "file", tmp_path / "d")
    restored, store = machine(tmp_path / "d")
    assert (len(restored.state.sessions), len(restored)) == (0, len(RECORDS))
    assert restored.next_deadline_ms is None
    store.close()


def test_the_directories_of_a_services_shards_may_stay_if_they_have_no_data(file, tmp_path):
    (tmp_path / "d/shards/b").mkdir(parents=True)
    (tmp_path / "d/shards/b/META").touch()
    with pytest.raises(UsageError, match="it holds shards"):
        run(file, tmp_path / "d")
    (tmp_path / "d/shards/b/META").unlink()
    run(file, tmp_path / "d")
    assert (tmp_path / "d/META").exists()
