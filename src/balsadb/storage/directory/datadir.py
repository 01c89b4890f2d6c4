"""A node's data directory: its lock, the identity in it, and its files.

    LOCK           held by the process that uses the directory
    META           the node's identity; replaced atomically by renaming a synced temporary file
    group-0/wal/   the write-ahead log
    former/        the `META` and the data of this node's former id, if any
    shards/        the other nodes of a service; see `service.py`

A new identity is generated only for an empty directory. A log without its `META`, or a `META` of a cluster
member without its log, means that the node has lost data, and it must not vote again (rule W5).
"""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
import stat
from collections.abc import Callable
from contextlib import closing

import msgspec

from balsadb.errors import DataError, UsageError
from balsadb.raft.types import NodeId
from balsadb.storage.directory.meta import META_BYTES_MAX, STORE_ID_BYTES, Meta, decode_meta, encode_meta
from balsadb.storage.io.files import Files, Lock, free_bytes
from balsadb.storage.wal import segments
from balsadb.storage.wal.recovery import REPLACE, RESTORE

__all__ = ["DataDirectory", "Meta"]


def random_store_id() -> bytes:
    """Return a new random store id."""
    return secrets.token_bytes(STORE_ID_BYTES)


SPLIT, SPLIT_TEMPORARY, SPLIT_WON, SPLIT_OLD = "split", "split.tmp", "split-won", "split-old"
"""See `split.py`."""
FIRST_STATE = "first-state"
FIRST_STATE_TEMPORARY = "first-state.tmp"
"""See `first_state.py`."""
FORMER, UNUSED = "former", "unused"
PEER_PLAINTEXT = "PEER-PLAINTEXT"
SHARDS = "shards"
OURS = frozenset(
    {
        "LOCK",
        "META",
        "META.tmp",
        PEER_PLAINTEXT,
        "group-0",
        FORMER,
        UNUSED,
        SHARDS,
        FIRST_STATE,
        FIRST_STATE_TEMPORARY,
        "lost+found",
    }
)
"""The entries allowed in a data directory; `lost+found` exists if it is a mount point."""
_START_BYTES = 256 * 1024 * 1024
"""With less free space, a starting node deletes the files that it can derive again."""
RESTORING = "restoring"
"""The working directory of `storage.backup.restore` until the restore is complete."""


def check_name(path: str) -> None:
    """Raise UsageError for a path that is not valid UTF-8, because RocksDB could not open it."""
    try:
        path.encode()
    except UnicodeEncodeError:
        readable = os.fsencode(path).decode(errors="replace")
        text = f"{readable}: the name of a data directory must be text in UTF-8; choose another one"
        raise UsageError(text) from None


def check_writable(path: str, files: Files, size: int) -> None:
    """Raise what `DataDirectory.open` would for a new directory, or if `size` bytes don't fit into it."""
    check_name(path)
    files.make_directories(path)
    check_ours(path, files)
    with closing(files.lock(f"{path}/LOCK")):
        file = files.open(f"{path}/META.tmp", create=True)
        try:
            file.write([bytes(size)], 0)
            file.sync()
        finally:
            file.close()
            files.remove(f"{path}/META.tmp")


def check_ours(path: str, files: Files) -> None:
    """Refuse to initialize a directory that contains unrelated files. Raises UsageError."""
    others = sorted(set(files.list(path)) - OURS)
    if others and not files.exists(f"{path}/META"):
        if RESTORING in others:
            raise UsageError(f"a restore into {path} has not finished; wait for it, or run it again")
        raise UsageError(
            f"{path} is no data directory, and it has other things in it ({others[0]}); name another one"
        )


def check_permissions(path: str) -> str | None:
    """Return a warning if every local user can read or write the data directory.

    This is not an error, because container volumes often have such permissions and no other users.
    """
    with contextlib.suppress(OSError):
        mode = os.stat(path).st_mode
        if mode & stat.S_IWOTH:
            done = "change"
        elif mode & os.stat(f"{path}/group-0").st_mode & stat.S_IXOTH:
            # A node creates `group-0` with mode 0700, but a copied directory may be more open.
            done = "read"
        else:
            return None
        return (
            f"every user of this machine can {done} the data in {path} (mode {stat.S_IMODE(mode):04o}); "
            f"chmod 700 {path}"
        )
    return None


def read_meta(path: str, files: Files) -> Meta:
    """Read a `META` file. Raises DataError if it is invalid."""
    file = files.open(path)
    try:
        if file.size > META_BYTES_MAX:
            raise DataError(path, META_BYTES_MAX, f"the file has {file.size} bytes", REPLACE)
        return decode_meta(path, file.read(file.size, 0))
    finally:
        file.close()


def after_split(meta: Meta) -> Meta:
    """Return the identity of a newcomer in its new shard, whose cluster id it takes from the state."""
    return msgspec.structs.replace(meta, cluster_id=b"", met={}, admitted=True, abandoned=False)


class DataDirectory:
    """An open data directory. Used on one thread only."""

    def __init__(self, path: str, files: Files, lock: Lock) -> None:
        """Wrap a locked directory; `open` reads its contents."""
        self.path = path
        self.group_path = f"{path}/group-0"
        """The directory of the only Raft group."""
        self.wal_path = f"{self.group_path}/wal"
        self.state_path = f"{self.group_path}/state"
        self.outgoing_path = f"{self.group_path}/outgoing"
        self.search_path = f"{self.group_path}/search"
        self.meta: Meta
        """The contents of `META` on disk."""
        self._files = files
        self._lock: Lock | None = lock

    @classmethod
    def open(
        cls,
        path: str,
        files: Files,
        node_id: NodeId,
        cluster_text: str,
        *,
        new_store_id: Callable[[], bytes] = random_store_id,
    ) -> DataDirectory:
        """Lock the directory, and durably increment the boot counter (rule P2).

        Raises UsageError when the directory is locked or belongs to another node or cluster, DataError when
        `META` is corrupt or files are missing, StorageError when a file operation fails.
        """
        check_name(path)
        files.make_directories(path)
        check_ours(path, files)
        directory = cls(path, files, files.lock(f"{path}/LOCK"))
        try:
            directory._finish_split()
            meta = directory._read(node_id, cluster_text) or Meta(node_id, new_store_id(), cluster_text)
            # A killed process leaves snapshots behind, which may hold the space that this start needs.
            if files.exists(directory.outgoing_path):
                shutil.rmtree(directory.outgoing_path, ignore_errors=True)
            if files.exists(directory.search_path) and free_bytes(path) < _START_BYTES:
                shutil.rmtree(directory.search_path, ignore_errors=True)
            directory.update_meta(msgspec.structs.replace(meta, boot=meta.boot + 1))
        except BaseException:
            directory.close()
            raise
        return directory

    def update_meta(self, meta: Meta) -> None:
        """Replace `META`; when this returns, the new one is durable. Raises StorageError."""
        files, path = self._files, f"{self.path}/META"
        temporary = path + ".tmp"
        file = files.open(temporary, create=True)
        try:
            file.write([encode_meta(meta)], 0)
            file.sync()
        finally:
            file.close()
        files.rename(temporary, path)
        files.sync_directory(self.path)
        self.meta = meta

    def close(self) -> None:
        """Release the directory's lock."""
        if self._lock is not None:
            self._lock.close()
            self._lock = None

    def _finish_split(self) -> None:
        """Replace the parent's data by that of the new shard, if a split has been decided (rule D3)."""
        files, won, old = self._files, f"{self.path}/{SPLIT_WON}", f"{self.path}/{SPLIT_OLD}"
        names = files.list(self.path)
        if SPLIT_WON in names:
            self.update_meta(after_split(read_meta(f"{self.path}/META", files)))
            if "group-0" in names:
                files.rename(self.group_path, old)
                files.sync_directory(self.path)
            files.rename(won, self.group_path)
            files.sync_directory(self.path)
        if SPLIT_WON in names or SPLIT_OLD in names:
            shutil.rmtree(old, ignore_errors=True)

    def _read(self, node_id: NodeId, cluster_text: str) -> Meta | None:
        """Read `META` and check it against the settings; None for a new directory."""
        path = f"{self.path}/META"
        has_log = any(map(segments.is_segment, self._files.list(self.wal_path)))
        if not self._files.exists(path):
            if has_log:
                raise DataError(path, None, f"the file is missing, and {self.wal_path} holds a log", RESTORE)
            return None
        meta = read_meta(path, self._files)
        if meta.unknown and not cluster_text:
            meta = msgspec.structs.replace(meta, node_id=node_id)
        if meta.node_id != node_id:
            raise UsageError(
                f"{path}: this is the data of node {meta.node_id}, not of node {node_id}; "
                f"correct --id or --data-dir"
            )
        if meta.joined and cluster_text:
            raise UsageError(f"{path}: this node joined its cluster later; start it without --cluster")
        if meta.cluster_text != cluster_text:
            raise UsageError(
                f"{path}: the cluster began as {meta.cluster_text}, and --cluster says "
                f"{cluster_text or 'nothing'}; give the first value, also after members have changed"
            )
        if not has_log and (meta.admitted or meta.cluster_id or meta.met or meta.restored):
            raise DataError(self.wal_path, None, f"the log that belongs to {path} is missing", RESTORE)
        return meta
