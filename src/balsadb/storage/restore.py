"""A backup becomes the data directory of a node of a new cluster (rule M4).

Every node of the new cluster gets the same backup. What each of them begins with is then the same, too: the
keys, the backup's index in a term above the backup's, and nothing of the members, origins and digests of
the old cluster. The new cluster has no id yet: its first leader draws one, as in any new cluster (rule W5).

Until it has one, the name of the backup stands in `META` and is compared in every hello. So an empty node, a
node with another backup, and a node of the old cluster at the same address are all refused.

Everything is made in `restoring/` and moved into place when it is complete, `META` last. A directory that a
killed restore leaves behind is either as empty as before, or one that no node starts on.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from typing import Final

import msgspec

from balsadb.errors import StorageError, UsageError
from balsadb.kv.bookkeeping import Bookkeeping, encode_bookkeeping, version_of
from balsadb.kv.deadlines import make_hint
from balsadb.kv.hashes import has_deadlines
from balsadb.kv.records import deadline_of, decode_record
from balsadb.raft.types import NodeId
from balsadb.storage.backup import BackupReader, Summary, open_backup, verify_backup
from balsadb.storage.checkpoint_batch import stored_name
from balsadb.storage.datadir import check_name, draw_store_id
from balsadb.storage.files import Files
from balsadb.storage.meta import Meta, encode_meta
from balsadb.storage.opening import open_log
from balsadb.storage.state import StateDirectory, StateStore, make_durable
from balsadb.storage.wal import WalOptions

RESTORING: Final = "restoring"
MARGIN_BYTES: Final = 64 * 1024 * 1024
"""Free space that must remain beside the restored state."""
TABLE_BYTES: Final = 16 * 1024 * 1024
"""Bytes of the backup that go into a table of the state, or one block more."""
_HARMLESS: Final = {"LOCK", "lost+found", RESTORING}
"""Names in a directory that holds no node's data: our own, and that of a file system's own directory."""


def restore(
    files: Files, backup: str, directory: str, node: NodeId, cluster_text: str, members: Sequence[NodeId]
) -> Summary:
    """Make `directory`, which must be empty, that of node `node` in a new cluster of `members`.

    Raises DataError when the backup is not sound, UsageError when the directory is in use or not empty,
    StorageError when a file operation fails. Nothing is restored then.
    """
    check_name(directory)
    _check_empty(files, directory)
    summary = verify_backup(backup)
    files.make_directories(directory)
    lock = files.lock(f"{directory}/LOCK")
    try:
        _check_empty(files, directory)
        free = shutil.disk_usage(directory).free
        if free < summary.length + MARGIN_BYTES:
            raise StorageError(f"{directory}: {free} bytes are free and the backup has {summary.length}")
        work = f"{directory}/{RESTORING}"
        shutil.rmtree(work, ignore_errors=True)
        try:
            files.make_directories(work)
            _make(files, work, backup, summary, Meta(node, draw_store_id(), cluster_text), members)
            files.rename(f"{work}/group-0", f"{directory}/group-0")
            files.sync_directory(directory)
            files.rename(f"{work}/META", f"{directory}/META")
            files.sync_directory(directory)
        finally:
            shutil.rmtree(work, ignore_errors=True)
    finally:
        lock.close()
    return summary


def _check_empty(files: Files, directory: str) -> None:
    found = sorted(set(files.list(directory)) - _HARMLESS)
    if found:
        raise UsageError(
            f"{directory} is not empty (it holds {found[0]}); a backup is restored into an empty directory"
        )


def _make(
    files: Files, work: str, backup: str, summary: Summary, meta: Meta, members: Sequence[NodeId]
) -> None:
    """Make all files of the node below `work`, durably."""
    info = summary.info
    bookkeeping = Bookkeeping(
        version=version_of(info.users, info.level),
        index=info.index,
        # Above every term that the backup knows: an entry of the old cluster never looks newer than ours.
        term=info.term + 1,
        log_time_ms=info.log_time_ms,
        members=tuple(sorted(members)),
        configuration=b"",
        origins=(),
        digests=(),
        keys=info.keys,
        users=info.users,
        level=info.level,
        databases=info.databases,
        births=info.births,
        libraries=info.libraries,
        kinds=info.kinds,
    )
    states = StateDirectory(files, f"{work}/group-0/state")
    files.make_directories(states.path)
    path = states.fresh()
    _fill(path, backup, summary, bookkeeping)
    make_durable(files, path)
    states.switch(os.path.basename(path), info.index)
    # To the log the state is one that was installed: it begins behind it, in its term, without a vote.
    wal, _ = open_log(files, f"{work}/group-0/wal", meta.store_id, WalOptions(), bookkeeping, info.index)
    wal.close()
    file = files.open(f"{work}/META", create=True)
    try:
        file.write([encode_meta(msgspec.structs.replace(meta, restored=summary.checksum))], 0)
        file.sync()
    finally:
        file.close()
    files.sync_directory(work)


def _fill(path: str, backup: str, summary: Summary, bookkeeping: Bookkeeping) -> None:
    """Write the records of the backup, which is read and checked once more, and then the bookkeeping."""
    store = StateStore(path)
    try:
        with open_backup(backup) as file:
            reader = BackupReader(file, backup)
            checkpoint = store.batch()
            for pairs in reader.blocks():
                for stored, record in pairs:
                    name = stored_name(stored)
                    checkpoint.put(name, record)
                    decoded = decode_record(record)
                    if deadline_ms := deadline_of(decoded):
                        checkpoint.hint(make_hint(deadline_ms, name), True)
                    if has_deadlines(decoded[0]):  # due at once, and then it moves to the first field's
                        checkpoint.hint(make_hint(1, name), True)
                if checkpoint.size >= TABLE_BYTES:
                    store.write(checkpoint)
                    checkpoint = store.batch()
        if reader.summary != summary:
            raise StorageError(f"{backup}: the backup changed while it was restored")
        checkpoint.bookkeeping(encode_bookkeeping(bookkeeping))
        store.write(checkpoint)
    finally:
        store.close()
