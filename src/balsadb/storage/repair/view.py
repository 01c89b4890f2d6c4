"""Read-only access to a node's data: the state on disk, and the keys as of the last committed entry.

RocksDB and its wrapper write small files even when they only read. So a state is opened through a temporary
directory of symlinks, which receives those writes. The SST files are held open meanwhile, because a running
node may delete them.
"""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Final

from balsadb.errors import DataError, LocalFault
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.state.faults import EntryFailed, Fault
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.entry import decode_entry, payload_of
from balsadb.raft.options import Recovered
from balsadb.raft.types import Entry, Index, NodeId
from balsadb.replica.applying.entries import apply_entry
from balsadb.replica.recovery.appliers import verdicts_in
from balsadb.storage.directory.meta import Meta
from balsadb.storage.io.files import OsFiles
from balsadb.storage.io.space import open_whole
from balsadb.storage.state.links import link_state
from balsadb.storage.state.rocksdb import Current, StateStore, files_max
from balsadb.storage.wal.index import LogIndex
from balsadb.storage.wal.log import check_header, segment_names
from balsadb.storage.wal.log_end import NAME, LogEnd, check_present, check_reached, decode_end
from balsadb.storage.wal.recovery import REPLACE, Replay

READ_BYTES_MAX: Final = 4 * 1024 * 1024
"""Maximum total size of the log entries that `read_entries` locates with one `LogIndex` lookup."""


class StoredEntryFailed(LocalFault):
    """An entry of a stopped node's log raised an exception."""

    def __init__(self, failure: EntryFailed) -> None:
        super().__init__(f"{failure}\n{failure.fault.traceback}")
        self.fault: Fault = failure.fault


def read_file(path: str, bytes_max: int = -1) -> bytes:
    """Read a file or its first `bytes_max` bytes, without needing write permission."""
    with open_whole(path) as file:
        return file.read(bytes_max)


def read_end(directory: str, store_id: bytes) -> LogEnd | None:
    """Read the log's `END` file, a lower bound for its end; None if missing. Raises DataError if corrupt."""
    path = f"{directory}/{NAME}"
    try:
        data = read_file(path)
    except FileNotFoundError:
        return None
    return decode_end(path, data, store_id)[1]


@contextmanager
def open_state(current: Current | None) -> Iterator[StateStore | None]:
    """Open a state for reading without changing its directory. Yield None if there is no state.

    Raises DataError if it is corrupt, or if a running node has replaced its files.
    """
    if current is None or not os.path.exists(f"{current.path}/CURRENT"):
        yield None
        return
    with tempfile.TemporaryDirectory(prefix="balsadb-view-") as view, ExitStack() as held:
        left = files_max()

        def link(source: str, target: str) -> None:
            nonlocal left
            path = os.path.abspath(source)
            if left and sys.platform == "linux":
                left -= 1
                path = f"/proc/self/fd/{held.enter_context(open_whole(source)).fileno()}"
            os.symlink(path, target)

        link_state(current.path, view, link)
        store = StateStore(view, read_only=True, name=current.path)
        try:
            yield store
        finally:
            store.close()


@contextmanager
def committed_machine(
    group: str, meta: Meta, current: Current | None, *, whole_log: bool = False
) -> Iterator[StateMachine]:
    """Yield the state machine as of the last entry known to be committed.

    With `whole_log`, all entries are applied.

    `group` is the directory of the Raft group. Raises DataError when the log or the state is corrupt.
    """
    with open_state(current) as store:
        metadata = None if store is None else store.metadata
        directory = f"{group}/wal"
        index = LogIndex()
        recovered = replay_log(directory, meta.store_id, index)
        machine = StateMachine(first_members(meta, recovered), store, metadata)
        first, skips = machine.applied_index + 1, verdicts_in(recovered.appliers)
        last = recovered.last_index if whole_log else recovered.hard_state.commit
        for entry in read_entries(directory, index, first, last):
            apply_stored(machine, entry, skips)
        yield machine


def first_members(meta: Meta, recovered: Recovered) -> tuple[NodeId, ...]:
    """Return the ids of the cluster's initial members, for a state machine that replays the log.

    The state machine needs them because it skips the commands that non-members proposed (rule P5). A node
    that joined later does not know the initial members, and uses all current and removed members instead.
    """
    if not meta.joined:
        return tuple(int(part.partition("=")[0]) for part in meta.cluster_text.split(","))
    if not recovered.memberships:
        return ()
    newest = decode_configuration(payload_of(recovered.memberships[-1]))
    return tuple(sorted({*newest.everyone(), *newest.removed}))


def replay_log(directory: str, store_id: bytes, index: LogIndex) -> Recovered:
    """Read the WAL in `directory`, and record each entry's place on disk in `index`."""
    replay = Replay(store_id, index)
    end = read_end(directory, store_id)
    names = segment_names(OsFiles(), directory)
    check_present(directory, end, names)
    for name in names:
        path = f"{directory}/{name}"
        data = read_file(path)
        replay.feed(path, check_header(path, name, store_id, data), data, newest=name is names[-1])
    if not names:
        return Recovered()
    recovered = replay.finish()
    check_reached(f"{directory}/{names[-1]}", end, replay)
    return recovered


def read_entries(directory: str, index: LogIndex, first: Index, last: Index) -> Iterator[Entry]:
    """Yield the entries from `first` to `last`. Raises DataError when one is not there."""
    while first <= last:
        extent = index.locate(first, last, READ_BYTES_MAX)
        if extent is None:
            raise DataError(directory, None, f"entry {first} is not there", REPLACE)
        with open_whole(extent.path) as file:
            for offset, length in zip(extent.offsets, extent.lengths, strict=True):
                file.seek(offset)
                yield decode_entry(file.read(length))
        first += len(extent.offsets)


def apply_stored(machine: StateMachine, entry: Entry, skips: Mapping[Index, tuple[int, ...]]) -> None:
    """Apply an entry from a stopped node's log, skipping the commands that verdicts exclude (`skips`).

    Raises StoredEntryFailed if applying the entry raises.
    """
    try:
        apply_entry(machine, entry, skips.get(entry.index, ()))
    except EntryFailed as failure:
        raise StoredEntryFailed(failure) from failure
