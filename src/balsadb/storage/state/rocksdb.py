"""The state on disk: RocksDB, to which each checkpoint adds an SST file (`checkpoint_batch`).

    group-0/state/CURRENT     name of the state directory in use, and the index of the snapshot that it was
                              installed from (0 if built locally); replaced atomically (rule C4)
    group-0/state/<name>/     a RocksDB
    group-0/diverged/<index>/ a state that was replaced because it differed from the majority's (rule S10)

RocksDB's own WAL is disabled: after a crash, the database holds the last complete checkpoint, and the later
entries are applied again from the Raft log (rule C1).

RocksDB works on its own files, not through `Files`; a simulated node has `sim.env.state` in its place.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import resource
import shutil
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from typing import NamedTuple
from weakref import WeakSet

from rocksdict import (
    AccessType,
    BlockBasedOptions,
    Cache,
    DBCompressionType,
    Options,
    Rdict,
    RdictIter,
    WriteBatch,
    WriteOptions,
)

from balsadb.errors import DataError
from balsadb.kv.store.key_encoding import is_page
from balsadb.kv.store.large_values import inline_value, with_values
from balsadb.kv.store.metadata import StateMetadata, decode_metadata
from balsadb.kv.store.records import VALUE, Record, decode_record
from balsadb.kv.store.stubs import is_stub
from balsadb.raft.types import Index
from balsadb.storage.io.failures import STATE_REMEDY, failure
from balsadb.storage.io.files import Files, free_bytes
from balsadb.storage.io.space import SpaceKeeper
from balsadb.storage.io.writeback import HANDED_BYTES, Writeback
from balsadb.storage.state.checkpoint_batch import (
    METADATA,
    CheckpointBatch,
    stored_key,
    value_key,
)
from balsadb.storage.state.links import TABLE, link_state
from balsadb.storage.state.reading import KEYS_AT_ONCE, StateReader, StateView
from balsadb.storage.state.usage import Usage, measure, measure_from

POINTER = "CURRENT"
POINTER_BYTES_MAX = 64
DIVERGED = "diverged"
DIVERGED_KEPT = 2
"""Number of diverged states to keep; the newest are kept."""
BLOCK_CACHE_BYTES = 32 * 1024 * 1024
"""Default size of RocksDB's block cache."""
NEXT_CHECKPOINT = "next-cut"
"""Name of a temporary checkpoint file that older releases may have left behind. It is deleted at open."""
PART_REST_SECONDS = 0.0001
"""Pause after each write batch of a checkpoint, which lets other threads take the GIL."""
LEVEL0_COMPACTION_FILES = 16
"""Level-0 files (one per checkpoint) that trigger a compaction.

A compaction may rewrite the whole state. With a million keys, a threshold of 8 makes compaction nearly twice
as costly, and 4 six times as costly. A higher threshold slows lookups, which check each level-0 file.
"""
LEVEL0_SLOWDOWN_FILES = 48
LEVEL0_STOP_FILES = 64
"""Numbers of level-0 files at which RocksDB slows and stops writes, which delays the next checkpoint."""
FILE_BYTES = 8 * 1024 * 1024
"""Target size of compaction output files.

RocksDB syncs each when it is full, and WAL syncs queue behind that: with the default of 64 MiB some clients
waited for 150 ms.
"""
LARGE_FILE_BYTES = 8 * FILE_BYTES
"""An SST file above this size probably holds a very long record."""
STATE_FILES_MIN, STATE_FILES_MAX = 256, 4096
"""Bounds on the number of files that the state store keeps open."""
STATE_FILES_SHARE = 1 / 8
"""The state store's share of the process's open file limit, clamped to STATE_FILES_MIN..STATE_FILES_MAX."""
SPACE_FILES_SHARE = 1 / 4
"""The share of the state store's file descriptors that `SpaceKeeper` uses to free deleted files gradually."""
TABLE_FORMAT = 6
"""RocksDB's table format version.

Pinned, because newer RocksDB versions default to a newer format, which nodes that are not upgraded yet could
not read in a snapshot.
"""
EARLY_BLOCK_END = {"block_based_table_factory": "{block_size_deviation=99}"}
"""Ends a data block before a record that does not fit, unless the block is less than 1 % full.

By default a long record joins any block that is less than 90 % full, and a lookup of a short key in that
block reads the long record too. rocksdict has no setter for this option.
"""
EXACT_INDEX = {
    "block_based_table_factory": "{index_type=kBinarySearchWithFirstKey;index_shortening=kNoShortening}"
}
"""Puts the first and the last key of each data block into the index, so that a seek to a key before or behind
a long record does not read that record. It doubles the index, so only a state with such records has it."""
LONG_RECORD_BYTES = 8 * 1024 * 1024
"""A record above this size is too long to stay in the block cache."""
BLOOM_BITS = 10
"""Bits per key of the Bloom filters, which gives 1 % false positives."""
COMPACTION_BYTES_MAX = 800 * 1024 * 1024
"""Compaction rate limit in bytes per second.

RocksDB's auto-tuning lowers it to as little as a twentieth while compaction keeps up. Unlimited, compaction
took half a CPU and all of the disk for seconds.
"""
COMPACTION_SLICE_US = 10_000
COMPACTION_FAIRNESS = 10
"""The rate limiter's fairness, at RocksDB's default: compactions go before flushes one time in ten."""

COMPACTION_NICENESS = 10
"""Niceness of the compaction threads relative to the event loop.

When they compete with the event loop for a CPU, they get a tenth of it instead of half. At niceness 19 they
were starved and fell seconds behind.
"""

INFO_LOG_BYTES_MAX = 4 * 1024 * 1024
"""Size at which RocksDB starts a new `LOG`, its text log, to which each checkpoint adds about 3 KB."""
INFO_LOGS_KEPT = 2
MANIFEST_BYTES_MAX = 16 * 1024 * 1024
"""Size at which RocksDB starts a new manifest, by default 1 GiB. Every start, snapshot and backup reads it.

A new manifest lists all SST files, with about 200 bytes each. If that exceeded the limit, every checkpoint
would write a new one.
"""

COPIES_TRIED = 5
"""Attempts at making a snapshot. An attempt fails if a compaction deletes an SST file before it is linked."""

STALL_SECONDS = 0.05
"""Pause between checks whether a RocksDB write stall has ended."""
CHECKPOINT_BYTES_MAX = 1 << 34
"""Memtable size. It is huge so that RocksDB never flushes part of a checkpoint automatically."""
_UNCHECKED_FREE_BYTES = 1 << 33
"""Free space that is enough for any compaction."""
_THREADS = "/proc/self/task"
_ROCKSDB = b"rocksdb:"
"""Prefix of the names of RocksDB's threads."""


class Compaction(Enum):
    """When RocksDB compacts."""

    LAZY = "lazy"
    """When that pays off, although deleted and overwritten records take space until then."""
    EAGER = "eager"
    """Until every file is in the last level, so that only live records take space."""
    PAUSED = "paused"
    """Never, because a compaction could fill the disk."""


_TTL_SECONDS = 30 * 86_400
"""RocksDB's default for the age at which a file is compacted into the next level in any case."""
_COMPACTION_OPTIONS = {
    mode: {
        "disable_auto_compactions": str(mode is Compaction.PAUSED).lower(),
        "level0_file_num_compaction_trigger": str(1 if mode is Compaction.EAGER else LEVEL0_COMPACTION_FILES),
        "ttl": str(1 if mode is Compaction.EAGER else _TTL_SECONDS),
    }
    for mode in Compaction
}
"""Options rather than a manual compaction, which would flush a partly written checkpoint."""


def files_max() -> int:
    """Return how many files a state may keep open."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return STATE_FILES_MAX
    return min(STATE_FILES_MAX, max(STATE_FILES_MIN, int(soft * STATE_FILES_SHARE)))


class StateStore(StateReader):
    """An open RocksDB state. Reads may run on the event loop; all other calls belong in worker threads."""

    def __init__(
        self,
        path: str,
        *,
        read_only: bool = False,
        block_cache_bytes: int = BLOCK_CACHE_BYTES,
        name: str | None = None,
        paused: bool = False,
    ) -> None:
        """Open the RocksDB at `path`, making it when there is none.

        Raises DataError when it is corrupt, StorageError when a system call fails. With `read_only`, the
        database must exist and is not modified. `name` replaces `path` in error messages. With `paused`,
        no compaction starts before a call of `save_space`.
        """
        super().__init__(path, name or path)
        self._views: WeakSet[StateView] = WeakSet()
        access = AccessType.read_only() if read_only else AccessType.read_write()
        # Pass the options for the default column family explicitly. Otherwise, for an existing database,
        # rocksdict loads them from a file that includes neither the block cache nor the Bloom filters.
        self.block_cache = Cache(block_cache_bytes)
        self._options = options = _options(self.block_cache)
        options.set_disable_auto_compactions(paused)
        self._compaction = Compaction.PAUSED if paused else Compaction.LAZY
        self._nudges = 0
        self._database = self._do("open", lambda: Rdict(path, options, {"default": options}, access))
        _lower_thread_priority()
        self._write_options = how = WriteOptions()
        how.disable_wal = True  # type: ignore[assignment,method-assign]  # the stubs are wrong
        self._writing = threading.Lock()
        self._whole = True
        """False while the memtable holds a partial checkpoint."""
        if not read_only:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(f"{path}/{NEXT_CHECKPOINT}")
            self._do("open", lambda: self._database.set_options(EARLY_BLOCK_END))
        self.has_long_records = _has_large_file(self._database)
        """True if a record may be so long that reading it takes as long as an election timeout."""
        self._is_index_exact = False
        if self.has_long_records and not read_only:
            self._do("open", self._make_index_exact)
        self._writeback = None if read_only else Writeback(path, TABLE, self.is_writing)
        self._space = None if read_only else SpaceKeeper(path, TABLE, int(files_max() * SPACE_FILES_SHARE))

    @property
    def metadata(self) -> StateMetadata | None:
        """The metadata of the newest checkpoint; None if there is none."""
        data = self._do("read", lambda: self._database.get(METADATA))
        return None if data is None else decode_metadata(data)

    # ------------------------------------------------------------------ reads

    def get(self, key: bytes, is_whole: bool = True, /) -> Record | None:
        """Return the record of a key, or None. Unless `is_whole`, a separate value is left as a stub."""
        if is_page(key):
            return self.get_many([key])[0]
        data = self._do("read", lambda: self._database.get(stored_key(key)))
        record = None if data is None else decode_record(data)
        if is_whole and record is not None and is_stub(record[VALUE]):
            return with_values([key], [record], self._find_both)[0]
        return record

    def _lookup(self, keys: Sequence[bytes]) -> list[bytes | None]:
        found: list[bytes | None] | None
        found = self._do("read", lambda: self._database.get(list(keys)))
        return found or []

    def _cursor(self, for_range: bool = False) -> RdictIter:
        return self._do("read", self._database.iter)

    def view(self) -> StateView:
        """Return a read view of the newest checkpoint. No checkpoint may be in progress."""
        view = StateView(self.path, self._name, (self._cursor(), self._cursor(), self._database.snapshot()))
        self._views.add(view)
        return view

    @property
    def open_views(self) -> int:
        """Number of read views that are not freed yet."""
        return len(self._views)

    def oldest_view(self) -> StateView | None:
        """Return the read view that has been open the longest."""
        return min(self._views, key=lambda view: view.opened, default=None)

    def close_view(self, view: StateView, why: str) -> None:
        """Take a read view from its reader, whose next read raises ViewClosed."""
        self._views.discard(view)
        view.close(why)

    # ------------------------------------------------------------------- checkpoints

    def batch(self) -> CheckpointBatch:
        """Start a checkpoint; it has no effect until `write` is called."""
        return CheckpointBatch()

    def write(self, checkpoint: CheckpointBatch) -> int:
        """Write a checkpoint atomically and durably, and return its size. Runs in a worker thread.

        The checkpoint stays in the memtable until it is flushed as one SST file, and no part may reach the
        disk earlier. So an interrupted process must not close RocksDB, which would flush the partial
        checkpoint. Raises LocalFault, after which nothing more can be written.
        """
        with self._writing:
            parts = _separated(self._find, checkpoint) + checkpoint.parts
            self._whole = False
            _keep_alive(self._database)
            try:
                if checkpoint.longest > LONG_RECORD_BYTES:
                    self._make_index_exact()
                for part in parts:
                    self._take(part)
                    time.sleep(PART_REST_SECONDS)  # let other threads take the GIL
                if self._writeback is not None:
                    self._writeback.look()
                self._database.flush(True)  # releases the GIL while it waits
            except Exception as error:
                raise self._refusal("write", error) from error
            _keep_alive(self._database, no_longer=True)
            self._whole = True
        self.has_long_records = _has_large_file(self._database)
        _lower_thread_priority()
        if self._writeback is not None:
            self._writeback.look()
        return checkpoint.size

    def _take(self, part: WriteBatch) -> None:
        """Write one batch to the memtable, after any write stall.

        rocksdict would hold the GIL while it waits, and can't repeat a batch that RocksDB has refused.
        """
        while self.is_behind:
            time.sleep(STALL_SECONDS)
        self._database.write(part, self._write_options)

    def _make_index_exact(self) -> None:
        if not self._is_index_exact:
            self._database.set_options(EXACT_INDEX)
            self._is_index_exact = True

    def is_writing(self) -> bool:
        """Tell whether a checkpoint is being written, or a compaction is running or pending."""
        running, pending = self.properties(("num-running-compactions", "compaction-pending")).values()
        return not self._whole or running > 0 or (pending > 0 and self._compaction is not Compaction.PAUSED)

    def usage(self) -> Usage:
        """Measure the state and the free space of its disk. May run on the event loop. Raises OSError."""
        return measure(self._database, self.path, self.open_views > 0)

    def measure_from(self, key: bytes) -> tuple[int, bytes | None]:
        """Return the size of a few live records from a RocksDB key on, and the key after them, if any."""
        return self._do("read", lambda: measure_from(self._database, key))

    def save_space(self, compaction: Compaction, is_tight: bool) -> None:
        """Choose when to compact. If `is_tight`, deleted files are freed at once. Raises LocalFault."""
        if self._space is not None:
            self._space.hurry(is_tight)
        if compaction is not self._compaction:
            self._do("write", lambda: self._database.set_options(_COMPACTION_OPTIONS[compaction]))
            self._compaction = compaction

    def compact_soon(self) -> None:
        """During eager compaction, make RocksDB look for files that have become old enough.

        It looks only when its files or its options change. Raises LocalFault.
        """
        self._nudges += 1
        self._do("write", lambda: self._database.set_options({"ttl": str(1 + self._nudges % 2)}))

    @property
    def is_behind(self) -> bool:
        """Tell whether compaction is so far behind that the next checkpoint should wait."""
        found = self.properties(("is-write-stopped", "actual-delayed-write-rate"))
        return any(found.values())

    def copy_to(self, path: str) -> StateStore:
        """Create a hard-linked snapshot of all written checkpoints at `path`, and open it read-only.

        In a worker thread. Raises LocalFault.
        """
        for attempt in range(1, COPIES_TRIED + 1):
            try:
                os.mkdir(path, 0o700)
                with self._writing:
                    link_state(self.path, path, os.link)
            except OSError as error:
                raise failure("copy the state to", path, error) from error
            try:
                copy = StateStore(path, read_only=True)
                _remove_others(copy._database, path)
                return copy
            except DataError:
                if attempt == COPIES_TRIED:
                    raise
                shutil.rmtree(path)
        raise AssertionError("unreachable")

    def close(self) -> None:
        """Close the store. Call in a worker thread, since RocksDB waits for its background threads."""
        for view in list(self._views):
            self.close_view(view, "a snapshot has replaced the state, or the node stops")
        if self._writeback is not None:
            self._writeback.close()
            self._writeback = None  # it refers to this store, and a server frees no reference cycles
        if self._whole:
            self._database.close()
        self.block_cache.set_capacity(0)  # this store may still be referred to
        if self._space is not None:
            self._space.close()

    def size(self) -> int:
        """Return the bytes that RocksDB's files take."""
        return sum(int(file["size"]) for file in self._database.live_files())

    def count_tombstones(self) -> int:
        """Return the number of deletions that RocksDB's files hold. May run on the event loop."""
        return sum(int(file["num_deletions"]) for file in self._database.live_files())

    def properties(self, names: Sequence[str]) -> dict[str, int]:
        """Return RocksDB's integer properties by name; unknown ones are omitted.

        The names are those of `rocksdb::DB::Properties`. Reading one takes a few microseconds.
        """
        values = {name: self._database.property_int_value(f"rocksdb.{name}") for name in names}
        return {name: value for name, value in values.items() if value is not None}


def _separated(
    find: Callable[[Sequence[bytes]], list[bytes | None]], checkpoint: CheckpointBatch
) -> list[WriteBatch]:
    """Return the writes that move a checkpoint's kept values out of the records that still hold them."""
    parts = []
    for start in range(0, len(checkpoint.kept), KEYS_AT_ONCE):
        keys = checkpoint.kept[start : start + KEYS_AT_ONCE]
        for key, data in zip(keys, find(keys), strict=True):
            if (value := inline_value(data)) is not None:
                parts.append(WriteBatch(raw_mode=True))
                parts[-1][value_key(key)] = value
                checkpoint.size += len(value)
                checkpoint.end_values()
    return parts


def _keep_alive(database: Rdict, *, no_longer: bool = False) -> None:
    """Leak a reference to `database`, or release that reference with `no_longer`.

    The leak keeps interpreter exit from closing RocksDB, which would flush a partly written checkpoint.
    """
    change = ctypes.pythonapi.Py_DecRef if no_longer else ctypes.pythonapi.Py_IncRef
    change(ctypes.py_object(database))


def _lower_thread_priority() -> None:
    """Lower the priority of RocksDB's threads. Call this repeatedly, since RocksDB starts them on demand."""
    nice = os.getpriority(os.PRIO_PROCESS, os.getpid()) + COMPACTION_NICENESS
    # /proc/self/task exists only on Linux, and a thread may end during the loop.
    with contextlib.suppress(OSError):
        for thread in os.listdir(_THREADS):
            with open(f"{_THREADS}/{thread}/comm", "rb") as file:
                if file.read(len(_ROCKSDB)) == _ROCKSDB:
                    os.setpriority(os.PRIO_PROCESS, int(thread), nice)


def _options(block_cache: Cache) -> Options:
    options = Options(raw_mode=True)
    options.create_if_missing(True)
    options.set_paranoid_checks(True)
    options.set_level_zero_file_num_compaction_trigger(LEVEL0_COMPACTION_FILES)
    options.set_level_zero_slowdown_writes_trigger(LEVEL0_SLOWDOWN_FILES)
    options.set_level_zero_stop_writes_trigger(LEVEL0_STOP_FILES)
    options.set_write_buffer_size(CHECKPOINT_BYTES_MAX)
    options.set_max_background_jobs(2)
    # Write SST files in small pieces, because the Raft log's syncs queue behind other disk writes.
    options.set_writable_file_max_buffer_size(HANDED_BYTES)
    options.set_auto_tuned_ratelimiter(COMPACTION_BYTES_MAX, COMPACTION_SLICE_US, COMPACTION_FAIRNESS)
    options.set_target_file_size_base(FILE_BYTES)
    # The disk guard and `has_long_records` go by the sizes of files, which compression would distort.
    options.set_compression_type(DBCompressionType.none())
    options.set_level_compaction_dynamic_level_bytes(True)
    options.set_max_log_file_size(INFO_LOG_BYTES_MAX)
    options.set_keep_log_file_num(INFO_LOGS_KEPT)
    options.set_max_manifest_file_size(MANIFEST_BYTES_MAX)
    options.set_max_open_files(int(files_max() * (1 - SPACE_FILES_SHARE)))
    options.set_stats_dump_period_sec(0)
    table = BlockBasedOptions()
    table.set_format_version(TABLE_FORMAT)
    table.set_bloom_filter(BLOOM_BITS, False)
    table.set_block_cache(block_cache)
    # Keep index and filter blocks outside the block cache, where data blocks would evict them: with a million
    # keys an uncached lookup took 7 us with them inside and 4 us outside. They take about 2 bytes per key.
    table.set_cache_index_and_filter_blocks(False)
    options.set_block_based_table_factory(table)
    return options


def make_durable(files: Files, directory: str) -> None:
    """Sync all files of a closed RocksDB, and its directory."""
    for name in os.listdir(directory):
        with open(f"{directory}/{name}", "rb") as file:
            os.fsync(file.fileno())
    files.sync_directory(directory)


class Current(NamedTuple):
    """The state directory that the `CURRENT` file points to."""

    path: str
    installed: Index
    """The snapshot's index if the state was installed from another node; 0 if it was built locally."""


def read_pointer(path: str, data: bytes | None, names: Iterable[str] = ()) -> Current:
    """Return the state that the pointer file at `path` selects. `data` is its content, None if missing.

    `names` are the entries of its directory. Raises DataError if the pointer is malformed, or if states exist
    and the selected one is not among them: startup would delete them, and one may be the only copy of the
    data.
    """
    directory = os.path.dirname(path)
    states = {name for name in names if name.isdigit()}
    words = b"1 0".split() if data is None else data.split()
    if len(words) != 2 or not all(word.isdigit() for word in words):
        problem = "this does not name a state"
    elif states and (name := words[0].decode()) not in states:
        found = " and ".join(sorted(states))
        problem = "it is missing" if data is None else f"it names state {name}"
        problem += f", and what is there is state {found}"
    else:
        return Current(f"{directory}/{words[0].decode()}", int(words[1]))
    raise DataError(path, 0 if data else None, problem, STATE_REMEDY.format(os.path.dirname(directory)))


class StateDirectory:
    """Tracks which state directory is current, and switches to another one atomically."""

    def __init__(
        self, files: Files, path: str, block_cache_bytes: int = BLOCK_CACHE_BYTES, is_guarded: bool = False
    ) -> None:
        """`is_guarded` promises calls of `StateStore.save_space` on the states that are opened."""
        self.path = path
        self._is_guarded = is_guarded
        self._files = files
        self._block_cache_bytes = block_cache_bytes

    def open(self, path: str) -> StateStore:
        """Open the state at `path` for reading and writing."""
        # A compaction that is due begins at once, before the node has checked that it fits.
        paused = self._is_guarded and free_bytes(self.path) < _UNCHECKED_FREE_BYTES
        return StateStore(path, block_cache_bytes=self._block_cache_bytes, paused=paused)

    def current(self) -> Current:
        """Return the state in use. On the first start, create the `CURRENT` file that points to it."""
        files, pointer = self._files, f"{self.path}/{POINTER}"
        files.make_directories(self.path)
        names = files.list(self.path)
        if not files.exists(pointer):
            first = read_pointer(pointer, None, names)
            self.switch(os.path.basename(first.path), first.installed)
        file = files.open(pointer)
        try:
            return read_pointer(pointer, file.read(min(file.size, POINTER_BYTES_MAX), 0), names)
        finally:
            file.close()

    def fresh(self) -> str:
        """Return a path for a new state, next to the one in use."""
        names = [int(name) for name in self._files.list(self.path) if name.isdigit()]
        return f"{self.path}/{max(names, default=0) + 1}"

    def switch(self, name: str, installed: Index) -> None:
        """Durably make another state the current one (rule C4)."""
        files, pointer = self._files, f"{self.path}/{POINTER}"
        temporary = pointer + ".tmp"
        file = files.open(temporary, create=True)
        try:
            file.write([b"%s %d\n" % (name.encode(), installed)], 0)
            file.sync()
        finally:
            file.close()
        files.rename(temporary, pointer)
        files.sync_directory(self.path)

    def set_aside(self, store: StateStore, index: Index) -> str:
        """Durably keep a diverged state for inspection, and return its path. Runs in a worker thread."""
        directory = f"{os.path.dirname(self.path)}/{DIVERGED}"
        path = f"{directory}/{index}"
        self._files.make_directories(directory)
        kept = sorted(int(name) for name in self._files.list(directory) if name.isdigit())
        for old in {*kept[: 1 - DIVERGED_KEPT], index}:
            shutil.rmtree(f"{directory}/{old}", ignore_errors=True)
        store.copy_to(path).close()
        make_durable(self._files, path)
        self._files.sync_directory(directory)
        return path

    def clean(self) -> None:
        """Remove all states but the current one."""
        current = os.path.basename(self.current().path)
        for name in self._files.list(self.path):
            if name.isdigit() and name != current:
                shutil.rmtree(f"{self.path}/{name}", ignore_errors=True)


def _has_large_file(database: Rdict) -> bool:
    return any(int(file["size"]) > LARGE_FILE_BYTES for file in database.live_files())


def _remove_others(database: Rdict, path: str) -> None:
    """Remove the SST files that the manifest does not list: unfinished or already compacted ones."""
    ours = {str(file["name"]).lstrip("/") for file in database.live_files()}
    for name in os.listdir(path):
        if name.endswith(TABLE) and name not in ours:
            os.unlink(f"{path}/{name}")
