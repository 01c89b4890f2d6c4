"""Restores a backup as the data directory of a node in a new cluster (rule M4).

Every node of the new cluster is restored from the same backup, so all start with the same state: the backup's
data, with a log index and a term above the backup's. The old cluster's members, origins and state digests are
dropped. The new cluster has no id yet: its first leader generates one, as in any new cluster (rule W5). Until
then, peers compare the backup's checksum, stored in `META`, in their connection handshake. So they refuse an
empty node, a node restored from another backup, and a node of the old cluster at the same address.

Everything is built in `restoring/`, verified, and moved into place, `META` last. A failed restore rolls back.
If a restore is killed, no node starts on its leftovers, and the next restore removes them.
"""

from __future__ import annotations

import os
import shutil
import zlib
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from typing import Final

import msgspec

from balsadb.errors import DataError, StorageError, UsageError
from balsadb.kv.protocol.features import features_at
from balsadb.kv.protocol.shard_map import INDEX_GAP
from balsadb.kv.store.expiry_index import make_expiry_entry
from balsadb.kv.store.key_encoding import is_key
from balsadb.kv.store.large_values import encode_stub
from balsadb.kv.store.metadata import StateMetadata, encode_metadata, state_version
from balsadb.kv.store.records import VALUE, deadline_of, decode_record, value_offset
from balsadb.kv.types.hashes import has_deadlines
from balsadb.raft.types import NodeId
from balsadb.storage.backup.bucket_client import ANSWER_SECONDS_MAX
from balsadb.storage.backup.file import BackupInfo, BackupReader, Pair, Summary, open_backup, verify_backup
from balsadb.storage.directory.datadir import RESTORING, SHARDS, check_name, random_store_id
from balsadb.storage.directory.meta import Meta, encode_meta
from balsadb.storage.directory.opening import open_log
from balsadb.storage.directory.service import shards_with_data
from balsadb.storage.io.files import Files, free_bytes
from balsadb.storage.repair.inspect import inspect
from balsadb.storage.state.checkpoint_batch import stored_name
from balsadb.storage.state.rocksdb import StateDirectory, StateStore, make_durable
from balsadb.storage.wal.log import WalOptions

MARGIN_BYTES: Final = 64 * 1024 * 1024
"""Free space that must remain beside the restored state."""
TABLE_BYTES: Final = 16 * 1024 * 1024
"""Approximate number of bytes that a restore writes per checkpoint, and so per SST file."""
_HARMLESS: Final = {"LOCK", "lost+found", RESTORING}
"""Names that a directory may contain and still count as empty for a restore."""


def restore(
    files: Files,
    backup: str,
    directory: str,
    node: NodeId,
    cluster_text: str,
    members: Sequence[NodeId],
    seconds: float = ANSWER_SECONDS_MAX,
) -> Summary:
    """Restore `backup` into the empty `directory`, for node `node` of a new cluster of `members`.

    `seconds` is the network timeout for a backup in a bucket. When run as root, the files get the directory's
    owner. Raises DataError when the backup is corrupt, UsageError when the directory is in use or not empty,
    StorageError when a file operation fails. Nothing is restored then.
    """
    check_name(directory)
    _check_empty(files, directory)
    summary = verify_backup(backup, seconds)
    files.make_directories(directory)
    work = f"{directory}/{RESTORING}"
    with closing(files.lock(f"{directory}/LOCK")):
        hand_over(directory, "LOCK")
        _check_empty(files, directory)
        _take_back(directory)
        check_room(directory, summary.length)
        try:
            files.make_directories(work)
            meta = Meta(node, random_store_id(), cluster_text, inherited=summary.info.lineage)
            _make(files, work, backup, summary, meta, members, seconds)
            hand_over(directory, RESTORING)
            for name in ("group-0", "META"):
                files.rename(f"{work}/{name}", f"{directory}/{name}")
                files.sync_directory(directory)
        except BaseException:
            with suppress(OSError):
                _take_back(directory)
            raise
        shutil.rmtree(work, ignore_errors=True)
    return summary


def _check_empty(files: Files, directory: str) -> None:
    found = set(files.list(directory)) - _HARMLESS
    if not shards_with_data(directory):
        found.discard(SHARDS)  # it may hold the mount points of a service
    if found == {"group-0"} and files.exists(f"{directory}/{RESTORING}/META"):
        return  # a restore was killed after it moved `group-0` into place and before it moved `META`
    if found:
        raise UsageError(
            f"{directory} is not empty (it holds {min(found)}); a backup is restored into an empty directory"
        )


def _take_back(directory: str) -> None:
    """Remove an unfinished restore. `restoring/` goes last, so that an interrupted removal can be redone."""
    work = f"{directory}/{RESTORING}"
    if os.path.lexists(work):
        with suppress(FileNotFoundError):
            os.rename(f"{directory}/META", f"{work}/META")
        with suppress(FileNotFoundError):
            shutil.rmtree(f"{directory}/group-0")
        shutil.rmtree(work)


def hand_over(directory: str, name: str) -> None:
    """As root, chown a file or tree to the owner of the directory that contains it.

    Symlinks are not followed and directories are changed last, so that the new owner can't redirect the chown
    to other files by swapping in a symlink.
    """
    owner = os.stat(directory)
    if os.geteuid() != 0 or (owner.st_uid, owner.st_gid) == (0, 0):
        return
    path = f"{directory}/{name}"
    # Some file systems refuse chown even to root; `balsadb restore` then warns that root owns the files.
    with suppress(PermissionError):
        for _, directories, names, parent in os.fwalk(path, topdown=False) if os.path.isdir(path) else ():
            for inner in (*names, *directories):
                os.chown(inner, owner.st_uid, owner.st_gid, dir_fd=parent, follow_symlinks=False)
        os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)


def check_room(directory: str, backup_bytes: int) -> None:
    """Raise StorageError unless a backup of this size fits into a directory."""
    free = free_bytes(directory)
    if free < backup_bytes + MARGIN_BYTES:
        raise StorageError(f"{directory}: {free} bytes are free and the backup has {backup_bytes}")


def first_index(info: BackupInfo) -> int:
    """Return the log index of a restored state: above all that the old cluster reached after the backup.

    So the change feed refuses the old cluster's revisions. Log time keeps the restores of two backups of one
    cluster apart.
    """
    return info.index + INDEX_GAP + info.log_time_ms if features_at(info.level).restore_gap else info.index


def metadata_of(info: BackupInfo, members: Sequence[NodeId]) -> StateMetadata:
    """Return the metadata of a state that is restored from a backup."""
    return StateMetadata(
        version=state_version(info.level),
        index=first_index(info),
        # Start in a term above the backup's, so that no entry covered by the backup looks newer than the new
        # cluster's entries.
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
        settings=info.settings,
        events=info.events,
    )


def _make(
    files: Files,
    work: str,
    backup: str,
    summary: Summary,
    meta: Meta,
    members: Sequence[NodeId],
    seconds: float,
) -> None:
    """Durably create the node's state, log and `META` in the directory `work`."""
    metadata = metadata_of(summary.info, members)
    states = StateDirectory(files, f"{work}/group-0/state")
    files.make_directories(states.path)
    path = states.fresh()
    checksum = fill(path, backup, summary, metadata, seconds)
    make_durable(files, path)
    states.switch(os.path.basename(path), metadata.index)
    # Create an empty WAL, as after a snapshot install: the log starts after the restored state's index, in
    # that state's term, with no vote.
    wal, _ = open_log(files, f"{work}/group-0/wal", meta.store_id, WalOptions(), metadata, metadata.index)
    wal.close()
    file = files.open(f"{work}/META", create=True)
    try:
        file.write([encode_meta(msgspec.structs.replace(meta, restored=summary.checksum))], 0)
        file.sync()
    finally:
        file.close()
    files.sync_directory(work)
    if not (has_records(path, checksum) and inspect(work).sound):
        raise StorageError(f"{os.path.dirname(work)}: what was written is not what is there; check the disk")


def has_records(state: str, checksum: int) -> bool:
    """Tell whether the records of a restored state have the checksum that `fill` has returned."""
    try:
        with closing(StateStore(state, read_only=True)) as store:
            return _checksum(store.raw_records(), 0) == checksum
    except DataError:
        return False


def _checksum(pairs: Iterable[Pair], checksum: int) -> int:
    for key, record in pairs:
        checksum = zlib.crc32(record, zlib.crc32(key, checksum))
    return checksum


def fill(path: str, backup: str, summary: Summary, metadata: StateMetadata, seconds: float) -> int:
    """Copy the backup's records and `metadata` into a new RocksDB, verifying the backup again.

    Returns a checksum of the records.
    """
    checksum = 0
    inline_bytes = features_at(metadata.level).inline_bytes
    store = StateStore(path)
    try:
        with open_backup(backup, seconds) as file:
            reader = BackupReader(file, backup)
            checkpoint = store.batch()
            for pairs in reader.blocks():
                checksum = _checksum(pairs, checksum)
                for stored, record in pairs:
                    name = stored_name(stored)
                    decoded = decode_record(record)
                    start = value_offset(record)
                    if min(len(record) - start, len(decoded[VALUE])) > inline_bytes and is_key(name):
                        checkpoint.put_large(name, encode_stub(decoded), record[start:])
                    else:
                        checkpoint.put(name, record)
                    if deadline_ms := deadline_of(decoded):
                        checkpoint.set_expiry_entry(make_expiry_entry(deadline_ms, name), True)
                    # A hash with field TTLs gets an expiry index entry that is already due. Processing that
                    # entry reschedules it for the earliest field's expiry time.
                    if has_deadlines(decoded[VALUE]):
                        checkpoint.set_expiry_entry(make_expiry_entry(1, name), True)
                if checkpoint.size >= TABLE_BYTES:
                    store.write(checkpoint)
                    checkpoint = store.batch()
        if reader.summary != summary:
            raise StorageError(f"{backup}: the backup changed while it was restored")
        checkpoint.metadata(encode_metadata(metadata))
        store.write(checkpoint)
    finally:
        store.close()
    return checksum
