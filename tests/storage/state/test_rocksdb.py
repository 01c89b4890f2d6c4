"""The state on disk: one suite for both bases, then what is RocksDB's own matter."""

from __future__ import annotations

import contextlib
import errno
import gc
import os
import random
import weakref
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import settings
from hypothesis.stateful import run_state_machine_as_test
from memory_files import MemoryFiles, Stopped

from balsadb.errors import DataError, LocalFault, StorageError
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.protocol.batch import encode_batch
from balsadb.kv.store import expiry_index, read_cache
from balsadb.kv.store.key_encoding import key_prefix, page_name, quoted
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import decode_metadata, encode_metadata
from balsadb.kv.store.records import encode_record
from balsadb.protocol.errors import ViewClosed
from balsadb.storage.io.files import OsFiles
from balsadb.storage.state import links, usage
from balsadb.storage.state import rocksdb as state_module
from balsadb.storage.state.checkpoint_batch import RECORD
from balsadb.storage.state.links import link_state
from balsadb.storage.state.rocksdb import NEXT_CHECKPOINT, StateDirectory, StateStore
from kv.conftest import write
from kv.delta_model import DeltaModel, metadata
from kv.some_log import MEMBERS, SomeLog

LOG = SomeLog(60)


class Backend:
    """Makes bases of one kind and closes them in the end."""

    def __init__(self, kind: str, directory: str) -> None:
        self.kind = kind
        self._directory = directory
        self._open: list[StateStore] = []

    def new(self):
        if self.kind == "memory":
            return MemoryBackend()
        store = StateStore(f"{self._directory}/{len(self._open)}")
        self._open.append(store)
        return store

    def metadata(self, base):
        if self.kind == "memory":
            return decode_metadata(base.data) if base.data else None
        return base.metadata

    def close(self) -> None:
        for store in self._open:
            store.close()


@pytest.fixture(params=["memory", "rocksdb"])
def backend(request, tmp_path):
    made = Backend(request.param, str(tmp_path))
    yield made
    made.close()


@pytest.fixture
def base(backend):
    return backend.new()


def put(base, index: int = 1, **records: bytes | None) -> None:
    """Write a checkpoint of these records; None removes one."""
    batch = base.batch()
    for key, value in sorted(records.items()):
        if value is None:
            batch.remove(key.encode())
        else:
            batch.put(key.encode(), encode_record((value, index, 0)))
    batch.metadata(encode_metadata(metadata(index)))
    base.write(batch)


# --------------------------------------------------------------------------- both


def test_an_empty_base_has_nothing(backend, base):
    assert backend.metadata(base) is None
    assert base.get(b"a") is None
    assert base.get_deadlines([b"a", b"b"]) == [None, None]
    assert list(base.sorted_items()) == []


def test_a_written_batch_is_there_as_a_whole_and_replaces_what_was(backend, base):
    put(base, 1, a=b"1", b=b"2", c=b"3")
    put(base, 2, a=b"new", b=None, z=None)
    assert base.get(b"a") == (b"new", 2, 0)
    assert base.get(b"b") is None
    assert list(base.sorted_items()) == [(b"a", (b"new", 2, 0)), (b"c", (b"3", 1, 0))]
    assert backend.metadata(base) == metadata(2)


def test_any_bytes_are_a_key_and_a_value_and_keys_are_sorted_by_their_bytes(base):
    draw = random.Random(3)
    odd = [b"", b"\0", b"\xff", b"\xff" * 40, b"m", b"d", b"e", *(draw.randbytes(9) for _ in range(50))]
    keys = [*map(quoted, odd), key_prefix(1), key_prefix(1) + b"\xff", page_name(0, 1, 1)]
    batch = base.batch()
    for key in sorted(keys):
        batch.put(key, encode_record((key[::-1], 2**62, 2**30 - 1)))
    batch.metadata(encode_metadata(metadata(1)))
    base.write(batch)
    assert list(base.sorted_items()) == [(key, (key[::-1], 2**62, 2**30 - 1)) for key in sorted(keys)]
    assert all(base.get(key) == (key[::-1], 2**62, 2**30 - 1) for key in keys)
    assert base.get(b"x") is None


def test_sessions_stand_beside_the_keys_and_change_in_the_same_batch(backend, base):
    batch = base.batch()
    batch.put(b"s", encode_record((b"1", 1, 0)))
    batch.metadata(encode_metadata(metadata(1)))
    for id in (b"", b"a", b"b\xff"):
        batch.put_session(id, b"of " + id)
    assert base.write(batch) is not False
    batch = base.batch()
    batch.metadata(encode_metadata(metadata(2)))
    batch.remove_session(b"")
    batch.put_session(b"a", b"new")
    batch.remove_session(b"nobody")
    assert base.write(batch) is not False
    assert list(base.sessions()) == [(b"a", b"new"), (b"b\xff", b"of b\xff")]
    assert list(base.sorted_items()) == [(b"s", (b"1", 1, 0))]
    assert backend.metadata(base) == metadata(2)


def test_many_keys_are_read_in_their_order(base):
    put(base, 1, a=b"1", c=b"")
    assert base.get_many([b"c", b"b", b"a"]) == [(b"", 1, 0), None, (b"1", 1, 0)]
    assert base.get_many([]) == []


def test_the_expiry_times_tell_which_keys_exist(base):
    put(base, 1, a=b"1", c=b"")
    assert base.get_deadlines([b"a", b"b", b"c", b"d"]) == [0, None, 0, None]
    assert base.get_deadlines([]) == []


def test_a_state_that_is_opened_again_has_its_filters_and_its_cache(path):
    """rocksdict forgets both unless it is told of them anew."""
    for _ in range(2):
        with contextlib.closing(StateStore(path, block_cache_bytes=3 << 20)) as store:
            assert store.properties(["block-cache-capacity"]) == {"block-cache-capacity": 3 << 20}
            put(store, 1, a=b"1", c=b"3")
    with contextlib.closing(StateStore(path)) as store:
        assert not store._database.key_may_exist(RECORD + b"b")  # no block was read yet that could tell


def test_damage_is_never_taken_for_an_absent_key(path):
    filled(path)
    damage(path, ".sst")
    keys = [b"key-%d" % number for number in range(200)]
    with contextlib.closing(StateStore(path)) as store:
        for key in keys:
            with contextlib.suppress(DataError):
                assert store.get(key) is not None


def test_any_history_over_either_base_is_answered_as_by_one_dict(backend, monkeypatch):
    monkeypatch.setattr(read_cache, "READ_GROUP_BYTES", 700)
    monkeypatch.setattr(expiry_index, "NEAR_MAX", 4)
    monkeypatch.setattr(expiry_index, "REFILL_ENTRIES", 2)

    class Model(DeltaModel):
        new_base = backend.new

    run_state_machine_as_test(Model, settings=settings(max_examples=8, stateful_step_count=40, deadline=None))


def test_a_machine_starts_from_any_checkpoint_and_goes_on_as_if_it_had_never_stopped(backend, base):
    machine = StateMachine(MEMBERS, base, None, 1_000)
    for index in (1, 13, 14, 40):
        LOG.apply(machine, index).freeze()
        checkpoint = machine.store.checkpoints[0]
        while machine.store.key_count.count(checkpoint):
            pass
        write(base, checkpoint)
        machine.store.written(checkpoint)
        again = StateMachine((), base, backend.metadata(base), 1_000)
        assert (again.applied_index, again.digest()) == (index, LOG.digest(index))
        assert LOG.apply(again, 60).digest() == LOG.digest(60)


# ------------------------------------------------------------------------ RocksDB


@pytest.fixture
def path(tmp_path):
    return str(tmp_path / "state")


@pytest.fixture
def store(path):
    made = StateStore(path)
    yield made
    made.close()


def test_closing_and_opening_keeps_everything(path):
    first = StateStore(path)
    put(first, 3, a=b"1")
    first.close()
    again = StateStore(path)
    assert (again.get(b"a"), again.metadata) == ((b"1", 3, 0), metadata(3))
    again.close()


def test_a_scan_sees_the_state_as_of_its_beginning(store):
    put(store, 1, a=b"1", b=b"2")
    scan = store.sorted_items()
    assert next(scan) == (b"a", (b"1", 1, 0))
    put(store, 2, b=b"new", c=b"new")
    assert list(scan) == [(b"b", (b"2", 1, 0))]


def test_a_copy_holds_every_checkpoint_written_so_far_and_none_after(store, tmp_path):
    """Rule C2: what the copy is, is read from inside it."""
    put(store, 1, a=b"1")
    put(store, 2, a=b"2", b=b"2")
    store.copy_to(str(tmp_path / "copy"))
    put(store, 3, a=b"3", b=None)
    copy = StateStore(str(tmp_path / "copy"), read_only=True)
    assert copy.metadata == metadata(2)
    assert list(copy.sorted_items()) == [(b"a", (b"2", 2, 0)), (b"b", (b"2", 2, 0))]
    copy.close()


def test_a_copy_follows_a_manifest_that_is_replaced_meanwhile(path, tmp_path, monkeypatch):
    monkeypatch.setattr(state_module, "MANIFEST_BYTES_MAX", 1)
    read, named, copy = links._read, [], tmp_path / "copy"

    def read_and_replace(name: str) -> bytes:
        data = read(name)
        if name.endswith("CURRENT"):
            named.append(data)
            if len(named) == 1:
                put(store, 2, a=b"2")
                # RocksDB deletes the old manifest too, but in the background.
                Path(path, data.decode().strip()).unlink(missing_ok=True)
        return data

    monkeypatch.setattr(links, "_read", read_and_replace)
    copy.mkdir()
    with contextlib.closing(StateStore(path)) as store:
        put(store, 1, a=b"1")
        link_state(path, str(copy), os.link)
    assert len(set(named)) == 2
    with contextlib.closing(StateStore(str(copy), read_only=True)) as reader:
        assert reader.metadata == metadata(2)
        assert reader.get(b"a") == (b"2", 2, 0)


def content(directory: str) -> dict[str, bytes]:
    """Return all files of a directory but RocksDB's own notes."""
    found = {}
    for name in os.listdir(directory):
        if not name.startswith("LOG"):
            with open(f"{directory}/{name}", "rb") as file:
                found[name] = file.read()
    return found


def test_a_look_at_a_copy_changes_nothing_in_it(store, tmp_path):
    put(store, 1, a=b"1")
    copy = str(tmp_path / "copy")
    store.copy_to(copy)
    before = content(copy)
    reader = StateStore(copy, read_only=True)
    assert reader.get(b"a") == (b"1", 1, 0)
    reader.close()
    assert content(copy) == before


def test_nothing_is_written_to_a_copy_that_is_only_looked_at(store, tmp_path):
    put(store, 1, a=b"1")
    store.copy_to(str(tmp_path / "copy"))
    reader = StateStore(str(tmp_path / "copy"), read_only=True)
    with pytest.raises(StorageError, match="could not write the state"):
        put(reader, 2, a=b"2")
    reader.close()


def test_a_copy_is_not_made_over_something_else(store, tmp_path):
    (tmp_path / "copy").mkdir()
    (tmp_path / "copy" / "something").touch()
    with pytest.raises(StorageError, match="could not copy the state"):
        store.copy_to(str(tmp_path / "copy"))


def test_a_closed_state_frees_its_block_cache_and_needs_no_garbage_collection(path):
    store = StateStore(path)
    put(store, 1, a=bytes(100_000))
    store.get(b"a")
    cache, alive = store.block_cache, weakref.ref(store)
    assert cache.get_usage() > 100_000
    gc.disable()
    try:
        store.close()
        assert cache.get_usage() < 10_000
        del store
        assert alive() is None
    finally:
        gc.enable()


def test_a_state_in_use_is_refused_as_such(store, path):
    with pytest.raises(StorageError, match="the state is in use"):
        StateStore(path)


def test_a_written_checkpoint_is_in_a_file_and_no_other_is_left(store, path):
    """Rule C1: nothing waits in memory for a flush."""
    before = store.size()
    put(store, 1, a=os.urandom(50_000))
    assert store.size() >= before + 50_000
    store.batch().put(b"begun", b"and never written")
    put(store, 2, b=b"1")
    assert [key for key, _ in store.sorted_items()] == [b"a", b"b"]


def test_tables_have_the_format_that_every_version_reads(path):
    """Also those that RocksDB makes when it merges."""
    with contextlib.closing(StateStore(path)) as store:
        for index in range(1, 2 * state_module.LEVEL0_COMPACTION_FILES):
            put(store, index, a=b"1", **{f"k{index}": b"2"})
    formats = {table.read_bytes()[-12:-8] for table in Path(path).glob("*.sst")}
    assert formats == {state_module.TABLE_FORMAT.to_bytes(4, "little")}


def test_what_an_older_version_left_of_a_checkpoint_is_removed(path):
    filled(path)
    left = Path(path) / NEXT_CHECKPOINT
    left.write_bytes(b"half of a table")
    StateStore(path).close()
    assert not left.exists()


def test_a_checkpoint_waits_while_rocksdb_is_behind(store, monkeypatch):
    def stall_at(files: int) -> None:
        names = "level0_slowdown_writes_trigger", "level0_stop_writes_trigger"
        store._database.set_options(dict.fromkeys(names, str(files)))

    put(store, 1, a=b"1")
    stall_at(1)
    assert store.is_behind
    monkeypatch.setattr(state_module, "time", SimpleNamespace(sleep=lambda _: stall_at(64)))
    put(store, 2, a=b"2")
    assert store.get(b"a")[0] == b"2"


def test_half_a_checkpoint_is_never_written_also_when_the_state_is_closed(path, monkeypatch):
    """Rule C1: RocksDB writes what it has in memory when it is closed."""
    store = StateStore(path)
    put(store, 1, a=b"1")
    checkpoint = store.batch()
    for number in range(1000):
        checkpoint.put(b"b%04d" % number, encode_record((bytes(100), 2, 0)))
    assert len(checkpoint.parts) > 3
    take, taken = store._take, []

    def interrupted(part):
        if len(taken) == 2:
            raise KeyboardInterrupt
        taken.append(part)
        take(part)

    monkeypatch.setattr(store, "_take", interrupted)
    with pytest.raises(KeyboardInterrupt):
        store.write(checkpoint)
    assert store.get(b"b0000") is not None
    store.close()
    copy = f"{path}-copy"
    os.mkdir(copy)
    link_state(path, copy, os.link)
    with contextlib.closing(StateStore(copy)) as left:
        assert [key for key, _ in left.sorted_items()] == [b"a"]


@pytest.mark.needs("/proc")
def test_merging_checkpoints_comes_after_the_event_loop(store):
    ours = os.getpriority(os.PRIO_PROCESS, os.getpid())
    found: list[int] = []
    index = 0
    while not found or min(found) <= ours:
        index += 1
        assert index < 10 * state_module.LEVEL0_COMPACTION_FILES, found
        put(store, index, a=b"1")
        threads = [
            path.parent for path in Path("/proc/self/task").glob("*/comm") if "rocksdb" in path.read_text()
        ]
        found = [os.getpriority(os.PRIO_PROCESS, int(thread.name)) for thread in threads]


def damage(directory: str, suffix: str) -> None:
    """Turn a bit in the middle of every file with that ending."""
    damaged = 0
    for name in os.listdir(directory):
        if name.endswith(suffix):
            with open(f"{directory}/{name}", "r+b") as file:
                file.seek(os.path.getsize(file.name) // 3)
                byte = file.read(1)
                file.seek(-1, os.SEEK_CUR)
                file.write(bytes([byte[0] ^ 16]))
            damaged += 1
    assert damaged


def filled(path: str) -> None:
    """Make a state of many records in files."""
    store = StateStore(path)
    put(store, 1, **{f"key-{number}": os.urandom(2_000) for number in range(200)})
    store.close()


def read_all(path: str, how: str) -> None:
    keys = [b"key-%d" % number for number in range(200)]
    with contextlib.closing(StateStore(path)) as store:
        if how == "get":
            for key in keys:
                store.get(key)
        elif how == "get_deadlines":
            store.get_deadlines(keys)
        else:
            list(store.sorted_items())


@pytest.mark.parametrize("read", ["get", "sorted_items", "get_deadlines"])
def test_a_flipped_bit_in_a_record_is_found_when_it_is_read(path, read):
    """It says what to do: the log is intact, so the others can help."""
    filled(path)
    damage(path, ".sst")
    with pytest.raises(DataError, match=r"the state is damaged.*then fetches the state from the others"):
        read_all(path, read)


def test_a_missing_file_is_found_at_the_start(path):
    filled(path)
    for name in os.listdir(path):
        if name.endswith(".sst"):
            os.unlink(f"{path}/{name}")
    with pytest.raises(DataError, match="the state is damaged"):
        StateStore(path)


# ------------------------------------------------------------- which state counts


@pytest.fixture
def states(tmp_path):
    return StateDirectory(OsFiles(), str(tmp_path / "state"))


def test_a_first_state_grew_here(states):
    current = states.current()
    assert (os.path.basename(current.path), current.installed) == ("1", 0)
    assert states.current() == current


def test_a_switch_lets_another_state_count_and_the_rest_is_removed(states):
    os.makedirs(states.current().path)
    fresh = states.fresh()
    assert os.path.basename(fresh) == "2"
    os.makedirs(fresh)
    states.switch("2", 77)
    assert states.current() == (fresh, 77)
    states.clean()
    assert sorted(os.listdir(states.path)) == ["2", "CURRENT"]


def test_a_state_that_never_came_to_count_is_removed(states):
    """Rule C4: what was moved in place and not switched to is nothing."""
    os.makedirs(states.current().path)
    os.makedirs(states.fresh())
    states.clean()
    assert sorted(os.listdir(states.path)) == ["1", "CURRENT"]


@pytest.mark.parametrize("text", [b"", b"1", b"1 2 3", b"x 1\n", b"../1 0\n", b"1 -1\n", b"\xff\xfe \xfd\n"])
def test_a_pointer_that_names_no_state_stops_the_node(states, text):
    states.current()
    with open(f"{states.path}/CURRENT", "wb") as file:
        file.write(text)
    with pytest.raises(DataError, match="does not name a state"):
        states.current()


@pytest.mark.parametrize("text", [None, b"1 0\n", b"4 70\n"])
def test_a_lost_or_old_pointer_removes_no_state(states, text):
    """An installed state may be the only copy of everything."""
    os.makedirs(states.current().path)
    os.rename(f"{states.path}/1", f"{states.path}/2")
    if text is None:
        os.unlink(f"{states.path}/CURRENT")
    else:
        (Path(states.path) / "CURRENT").write_bytes(text)
    with pytest.raises(DataError, match="what is there is state 2"):
        states.current()
    with pytest.raises(DataError):
        states.clean()
    assert os.path.isdir(f"{states.path}/2")


def test_a_lost_pointer_to_the_first_state_is_made_anew(states):
    os.makedirs(states.current().path)
    os.unlink(f"{states.path}/CURRENT")
    assert states.current() == (f"{states.path}/1", 0)


def test_a_pointer_that_can_t_be_looked_for_is_not_made_anew(states, monkeypatch):
    """A disk that fails for a moment must not let another state count."""
    os.makedirs(states.current().path)
    states.switch("1", 9)

    def fail(path):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    monkeypatch.setattr(os, "lstat", fail)
    with pytest.raises(StorageError, match="Input/output error"):
        states.current()
    monkeypatch.undo()
    assert states.current().installed == 9


@pytest.mark.parametrize("keep_names", [False, True])
@pytest.mark.parametrize("share", [0.0, 0.5, 1.0])
def test_after_a_stop_at_any_operation_of_a_switch_one_whole_state_counts(keep_names, share):
    """Rule C4: temporary file, sync, rename, sync of the directory."""
    draw = random.Random(share)
    first = MemoryFiles()
    StateDirectory(first, "/g/state").current()
    seen = set()
    for stop in range(10):
        files = first.copy()
        files.stop_at = stop
        states = StateDirectory(files, "/g/state")
        try:
            states.switch("2", 9)
            finished = True
        except Stopped:
            finished = False
        left = files.power_loss(lambda sector: draw.random() < share, keep_names=keep_names)
        found = StateDirectory(left, "/g/state").current()
        assert found in {("/g/state/1", 0), ("/g/state/2", 9)}
        seen.add(found)
        if finished:
            assert found == ("/g/state/2", 9)
            assert len(seen) == 2
            return
    pytest.fail("the switch never finished")


def test_a_read_view_keeps_its_content_whatever_is_written_later(base):
    put(base, 1, a=b"1", b=b"1")
    view = base.view()
    records = view.sorted_items()
    assert next(records)[0] == b"a"
    put(base, 2, a=None, b=b"2", c=b"2")
    assert [record and record[0] for record in view.get_many([b"a", b"b", b"bb", b"c"])] == [
        b"1",
        b"1",
        None,
        None,
    ]
    assert view.slice(b"", 10) == ([(b"a", 0), (b"b", 0)], None)
    assert [(key, record[0]) for key, record in records] == [(b"b", b"1")]


def test_a_view_is_freed_with_its_streamed_reply_and_closed_with_its_store(tmp_path):
    store = StateStore(str(tmp_path / "state"))
    machine = StateMachine([1], store)
    commands = [[b"RAFT.LEVEL", b"4"], [b"RPUSH", b"l", *[b"x"] * 5_000]]
    machine.apply_commands(1, 1, 1, encode_batch(1, 1, 1, commands))
    checkpoint = machine.freeze()
    write(store, checkpoint)
    machine.written(checkpoint)
    gc.disable()  # a node runs no full collections
    try:
        replies = [machine.open_view().read(b"LRANGE l 0 -1".split(), 1) for _ in range(2)]
        assert store.open_views == 2
        replies.pop()
        assert store.open_views == 1
    finally:
        gc.enable()
    machine.freeze()  # so that the view can't use the node's cache
    store.close()
    with pytest.raises(LocalFault, match="closed"):
        list(replies[0].chunks)
    StateStore(str(tmp_path / "state")).close()  # the view no longer holds RocksDB's lock


def bytes_read() -> int:
    """Return how many bytes this thread has read from files."""
    return int(Path("/proc/thread-self/io").read_text().split()[1])


needs_counters = pytest.mark.needs("/proc")


@needs_counters
def test_a_long_record_is_noticed_and_does_not_share_the_block_of_a_short_one(tmp_path, monkeypatch):
    monkeypatch.setattr(state_module, "LARGE_FILE_BYTES", 1 << 20)
    with contextlib.closing(StateStore(str(tmp_path))) as store:
        put(store, 1, first=b"short")
        assert not store.has_long_records
        put(store, 2, a=bytes(100), b=bytes(2 << 20), c=bytes(100))
        assert store.has_long_records
        before = bytes_read()
        assert [store.get(key)[0] for key in (b"a", b"c")] == [bytes(100)] * 2
        assert bytes_read() - before < 1 << 20
    with contextlib.closing(StateStore(str(tmp_path))) as store:
        assert store.has_long_records


@needs_counters
def test_seeks_and_views_read_no_long_record_beside_their_keys(tmp_path, monkeypatch):
    monkeypatch.setattr(state_module, "LONG_RECORD_BYTES", 1 << 20)
    with contextlib.closing(StateStore(str(tmp_path))) as store:
        put(store, 1, c=bytes(2 << 20), w1=bytes(100), x=bytes(2 << 20))
        put(store, 2, a1=b"1", a2=b"2", c1=b"3", c2=b"4")
        before = bytes_read()
        for reader in store, store.view():
            assert reader.slice(b"a1", 1) == ([(b"a1", 0)], b"a2")
            assert reader.slice(b"c1", 1) == ([(b"c1", 0)], b"c2")
            assert [record and record[0] for record in reader.get_many([b"b", b"c2", b"w2"])] == [
                None,
                b"4",
                None,
            ]
        assert bytes_read() - before < 1 << 20


def test_a_file_system_that_reports_no_size_is_not_full(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "statvfs", lambda path: os.statvfs_result((4096, 4096, *[0] * 7, 255)))
    with contextlib.closing(StateStore(str(tmp_path / "state"))) as store:
        assert store.usage().free > 2**40


def test_files_that_a_view_pins_are_not_free_until_it_is_closed(tmp_path, monkeypatch):
    monkeypatch.setattr(usage, "free_bytes", lambda path: 0)
    with contextlib.closing(StateStore(str(tmp_path / "state"))) as store:
        machine, views = StateMachine([1], store), []
        for index in 1, 2:
            commands = [[b"SET", key, os.urandom(100_000)] for key in (b"a", b"b")]
            machine.apply_commands(index, 1, 1, encode_batch(1, 1, index, commands))
            checkpoint = machine.freeze()
            write(store, checkpoint)
            machine.written(checkpoint)
            views.append(store.view())
        records = views[0].sorted_items()
        next(records)
        store._database.compact_range(None, None)
        assert store.usage().pinned > 400_000
        assert store.usage().free == 0
        for view in views:
            assert store.oldest_view() is view
            store.close_view(view, "of a test")
        with pytest.raises(ViewClosed, match="because of a test"):
            next(records)
        assert len(list((tmp_path / "state").glob("*.sst"))) == len(store._database.live_files())
