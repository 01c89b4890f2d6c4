"""The files of snapshot transfers: offering a snapshot, and receiving one in `incoming/`.

    group-0/outgoing/<index>/    a hard-linked snapshot, kept while a follower needs it
    group-0/incoming/OFFER       index, term and file list of the snapshot being received
    group-0/incoming/files/      the files received so far

Everything here runs in worker threads. A received snapshot becomes current only when every file is verified
and durable, and `state/CURRENT` is switched (`StateDirectory.switch`, rule C4). Until then the old state
stays.
"""

from __future__ import annotations

import os
import shutil

import msgspec

from balsadb.errors import DataError, ProtocolError, StorageError
from balsadb.storage.io.failures import failure
from balsadb.storage.io.files import Files, free_bytes
from balsadb.storage.state.rocksdb import StateDirectory, StateStore
from balsadb.util import crc32c
from balsadb.wire.transfer import CHUNK_BYTES_MAX, Chunk, Offer, Resume, StateFile

READ_BYTES = 1 << 20
MARGIN_BYTES = 64 * 1024 * 1024
"""Free space that must remain after a snapshot has been received; on a small disk, a sixteenth of it."""
INCOMING = "incoming"
"""The directory of a snapshot that is being received."""


class Outgoing:
    """A snapshot that is offered to followers."""

    def __init__(self, path: str, offer: Offer, origin: str = "") -> None:
        """`origin` is the directory of the state that the snapshot was taken from."""
        self.path = path
        self.offer = offer
        self._origin = origin

    @classmethod
    def make(cls, store: StateStore, directory: str) -> Outgoing:
        """Snapshot the state as of the last written checkpoint into `directory`. Raises LocalFault."""
        shutil.rmtree(directory, ignore_errors=True)
        os.makedirs(os.path.dirname(directory), mode=0o700, exist_ok=True)
        copy = store.copy_to(directory)
        try:
            # Read the metadata from the snapshot, since `store` may have a newer checkpoint (rule C2).
            metadata = copy.metadata
        finally:
            copy.close()
        if metadata is None:
            raise StorageError(f"{directory}: there is no state to be sent yet")
        files = tuple(_describe(directory, name) for name in sorted(os.listdir(directory)) if _travels(name))
        return cls(directory, Offer(metadata.index, metadata.term, files), store.path)

    def chunk(self, file: int, offset: int) -> Chunk:
        """Read the chunk of a file that begins at `offset`."""
        with open(f"{self.path}/{self.offer.files[file].name}", "rb") as source:
            source.seek(offset)
            return Chunk(file, offset, source.read(CHUNK_BYTES_MAX))

    def pinned_bytes(self) -> int:
        """Return the size of the snapshot's SST files that a compaction has removed from the state."""
        tables = (file for file in self.offer.files if file.name.endswith(".sst"))
        return sum(file.length for file in tables if not os.path.exists(f"{self._origin}/{file.name}"))

    def remove(self) -> None:
        """Delete the snapshot."""
        shutil.rmtree(self.path, ignore_errors=True)


class Incoming:
    """A snapshot that is being received, chunk by chunk and in order.

    The simulator overrides the methods in the "files" section below.
    """

    def __init__(self, files: Files, group: str, offer: Offer, sharers: int = 1) -> None:
        """Start receiving, or resume an interrupted transfer. Raises ProtocolError, StorageError.

        `sharers` is the number of nodes that divide the free space.
        """
        self.offer = offer
        self._group = group
        self._sharers = sharers
        self._files = files
        self._path = f"{group}/{INCOMING}"
        names = [file.name for file in offer.files]
        if not names or len(set(names)) != len(names) or offer.index == 0:
            raise ProtocolError("a peer offers a state that can't be one")
        if not self._goes_on():
            self._begin()
        self.resume = self._find()

    def _find(self) -> Resume:
        """Return the file and offset at which the transfer resumes, judging only by the files' lengths."""
        for position, file in enumerate(self.offer.files):
            length = self._length(file.name)
            if length > file.length:
                # The file is longer than offered, so receive it again; its first chunk truncates it.
                length = -1
            if length < file.length:
                return Resume(position, max(length, 0))
        return Resume(len(self.offer.files), 0)

    def take(self, chunk: Chunk) -> None:
        """Write the next chunk. Raises ProtocolError if it is out of order, or StorageError."""
        expected = self.resume
        if self.complete or (chunk.file, chunk.offset) != (expected.file, expected.offset):
            raise ProtocolError(f"a peer sends {chunk.file}:{chunk.offset} where {expected} is due")
        file = self.offer.files[chunk.file]
        end = chunk.offset + len(chunk.data)
        if end > file.length or (not chunk.data and file.length):
            raise ProtocolError(f"a peer sends {end} bytes of a file of {file.length}")
        self._write(file.name, chunk)
        self.resume = Resume(chunk.file, end) if end < file.length else Resume(chunk.file + 1, 0)

    @property
    def complete(self) -> bool:
        """Tell whether the whole snapshot has been received."""
        return self.resume.file == len(self.offer.files)

    def verify(self) -> None:
        """Sync and checksum every file. On a mismatch, delete the received files and raise DataError."""
        for file in self.offer.files:
            found = self._sync(file.name)
            if found != file:
                self.drop()
                problem = f"it was received as {found} and offered as {file}"
                raise DataError(self._name(file.name), None, problem, "The transfer restarts by itself")
        self._files.sync_directory(f"{self._path}/files")

    def put_in_place(self, directory: StateDirectory) -> StateStore:
        """Move the verified snapshot into place, durably make it current, and open it (rule C4)."""
        path = directory.fresh()
        self._move(path)
        store = directory.open(path)
        try:
            metadata = store.metadata
            if metadata is None or (metadata.index, metadata.term) != (
                self.offer.index,
                self.offer.term,
            ):
                problem = f"it holds {metadata} and was offered as {self.offer.index}"
                raise DataError(path, None, problem, "The transfer restarts by itself")
            directory.switch(os.path.basename(path), self.offer.index)
        except BaseException:
            store.close()
            raise
        self.drop()
        return store

    # ------------------------------------------------------------------- files

    def _goes_on(self) -> bool:
        if not os.path.isdir(f"{self._path}/files"):
            # Either no transfer was started, or the node crashed after it moved the received files out of
            # `incoming/` and before it made them the current state.
            return False
        try:
            with open(f"{self._path}/OFFER", "rb") as source:
                return source.read() == msgspec.msgpack.encode(self.offer)
        except FileNotFoundError:
            return False

    def _begin(self) -> None:
        shutil.rmtree(self._path, ignore_errors=True)
        sharers = self._sharers
        total, free = shutil.disk_usage(self._group).total // sharers, free_bytes(self._group) // sharers
        if free < self.offer.length + min(MARGIN_BYTES, total // 16):
            each = f" for each of the {sharers} nodes on this disk," if sharers > 1 else ""
            raise StorageError(
                f"{self._path}: {free} bytes are free{each} and the state has {self.offer.length}"
            )
        os.makedirs(f"{self._path}/files", mode=0o700)
        with open(f"{self._path}/OFFER", "wb") as target:
            target.write(msgspec.msgpack.encode(self.offer))

    def _length(self, name: str) -> int:
        """Return the number of bytes received of a file; -1 if the file does not exist."""
        try:
            return os.path.getsize(self._name(name))
        except FileNotFoundError:
            return -1

    def _write(self, name: str, chunk: Chunk) -> None:
        try:
            with open(self._name(name), "r+b" if chunk.offset else "wb") as target:
                target.seek(chunk.offset)
                target.write(chunk.data)
        except OSError as error:
            raise failure("write", self._name(name), error) from error

    def _sync(self, name: str) -> StateFile:
        """Make a file durable, and return its length and checksum."""
        return _describe(f"{self._path}/files", name, sync=True)

    def _move(self, path: str) -> None:
        os.rename(f"{self._path}/files", path)

    def drop(self) -> None:
        """Delete everything that was received."""
        shutil.rmtree(self._path, ignore_errors=True)

    def _name(self, name: str) -> str:
        return f"{self._path}/files/{name}"


def _travels(name: str) -> bool:
    """Tell whether a RocksDB file belongs in a snapshot."""
    return name not in {"LOCK", "LOG", "IDENTITY"} and not name.startswith("LOG.old")


def _describe(directory: str, name: str, *, sync: bool = False) -> StateFile:
    checksum = length = 0
    with open(f"{directory}/{name}", "rb") as source:
        while piece := source.read(READ_BYTES):
            checksum = crc32c.value(piece, checksum)
            length += len(piece)
        if sync:
            os.fsync(source.fileno())
    return StateFile(name, length, checksum)
