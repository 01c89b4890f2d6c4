"""The backup file format: the whole state as of one log entry, in one self-verifying file.

    header    magic, version, checksum, and a `BackupInfo`
    blocks    records in the order of their keys, each block with its checksum
    footer    how many blocks and keys there are, and a SHA-256 over everything before it

Each block's checksum is seeded with the header's, so blocks of two backups can't be mixed; the footer shows
that no block is missing. A file that was cut short, or has a flipped bit, is refused before anything is
restored from it. The SHA-256 identifies the backup: all nodes of a restored cluster must be restored from the
same one.

docs/architecture/disk-format.md specifies the format. These functions block, so they must not run on a node's
event loop.
"""

from __future__ import annotations

import hashlib
import os
import struct
from collections.abc import Callable, Iterator
from itertools import takewhile
from typing import BinaryIO, Final, Protocol

import msgspec

from balsadb.errors import DataError, LocalFault, StorageError
from balsadb.kv.protocol.event_classes import KNOWN_CLASSES
from balsadb.kv.protocol.features import OLDEST_SERVED
from balsadb.kv.state.cluster_settings import ClusterSettings, are_valid
from balsadb.kv.store.records import (
    RECORDS_VERSION,
    decode_record,
    holds_stub,
)
from balsadb.lua import Kept
from balsadb.raft.ancestry import limit_ancestors
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.types import Index, Millis, Term
from balsadb.storage.backup import bucket
from balsadb.storage.backup.bucket_client import ANSWER_SECONDS_MAX
from balsadb.storage.backup.merged import MergedState
from balsadb.storage.backup.parts import MissingShard, Part, PartInfo, is_part
from balsadb.storage.state.reading import is_record
from balsadb.storage.state.rocksdb import StateStore
from balsadb.util import crc32c
from balsadb.util.messagepack import Decoder

SUFFIX: Final = ".balsa"
"""The suffix that distinguishes backups from other files in the same location."""
MAGIC: Final = b"BALSBACK"
FORMAT_VERSION: Final = 1
PARTIAL_VERSION: Final = 2
"""The format version of a backup that lacks shards. Releases that would ignore `missing` refuse it."""
INFO_BYTES_MAX: Final = 8 << 20
"""Maximum size of the encoded `BackupInfo`. A header that announces more is rejected as corrupt."""
BLOCK_BYTES: Final = 256 * 1024
"""Target size of a block: it ends with the record that brings it to this size."""
PAIR_BYTES: Final = 11
"""Maximum MessagePack overhead of one key-value pair, in bytes."""
BLOCK_BYTES_MAX: Final = 1 << 30
"""Bounds a reader's memory even if a length is corrupt. A page may have several maximum-size elements."""
SYNC_BYTES: Final = 256 * 1024 * 1024
"""Bytes written between two syncs of a backup file, so that no sync is slow enough to look like a hang."""

_HEADER: Final = struct.Struct("<8sIII")
_BLOCK: Final = struct.Struct("<II")
_COUNTS: Final = struct.Struct("<QQ")
_CHECKSUM_BYTES: Final = 32
_NO_BLOCK: Final = bytes(_BLOCK.size)
_ANOTHER: Final = "Use another backup"

type Pair = tuple[bytes, bytes]
"""A RocksDB key, including its prefix byte, and its value."""

type State = StateStore | MergedState
"""What a backup is made of."""

_DECODER: Final[msgspec.msgpack.Decoder[list[Pair]]] = msgspec.msgpack.Decoder(list[Pair])
_ENCODER: Final = msgspec.msgpack.Encoder()


class BackupInfo(msgspec.Struct, frozen=True, omit_defaults=True):
    """The metadata in a backup's header."""

    state_version: int
    """Format version of the records (`kv.store.records`)."""
    cluster_id: bytes
    """Id of the cluster that was backed up. A restored cluster gets a new id (rule M4)."""
    index: Index
    """Index of the last log entry that the backup includes."""
    term: Term
    """Term of the entry at `index`."""
    log_time_ms: Millis
    """Log time of the entry at `index`."""
    keys: int
    """Number of keys."""
    created_ms: Millis
    """When the backup was made, by the wall clock of the machine that wrote it."""
    users: bytes = b""
    """The users with their permissions and the hashes of their passwords (`kv.apply.acl`)."""
    level: int = 0
    """The feature level. It and the following fields are copied from `StateMetadata`."""
    databases: tuple[tuple[int, int, int], ...] = ()
    births: int = 0
    libraries: tuple[Kept, ...] = ()
    kinds: tuple[tuple[int, ...], ...] = ()
    settings: tuple[tuple[bytes, bytes], ...] = ()
    """Without the entry that says that the disks are full. Backups before 0.5.0 lack it and `events`."""
    events: int = 0
    shards: tuple[PartInfo, ...] = ()
    """The shards whose states were merged, the oldest first; empty if the cluster had none."""
    ancestors: tuple[bytes, ...] = ()
    """Ids of the clusters that this one, or one of its shards, was restored or recovered from."""
    missing: tuple[MissingShard, ...] = ()
    """The shards that a partial backup lacks. Its `index` is then beyond the end of their logs."""

    @property
    def format_version(self) -> int:
        """The version in the file's header."""
        return PARTIAL_VERSION if self.missing else FORMAT_VERSION

    @property
    def last_entry(self) -> Index:
        """The highest index of an entry that the backup includes."""
        return max([part.index for part in self.shards], default=self.index)

    @property
    def lineage(self) -> tuple[bytes, ...]:
        """The ancestors of a cluster that is restored from this backup."""
        return limit_ancestors([self.cluster_id, *self.ancestors, *[one.cluster_id for one in self.shards]])

    @property
    def own_index(self) -> Index:
        """The last entry that the backup includes of the log of the cluster `cluster_id`."""
        return self.shards[0].index if self.shards else self.index


_INFO_DECODER: Final = Decoder(BackupInfo)


class Summary(msgspec.Struct, frozen=True):
    """A backup that was read completely and verified."""

    info: BackupInfo
    length: int
    """Length of the file in bytes."""
    checksum: bytes
    """The SHA-256 in the footer, which covers all bytes before it and identifies the backup."""


class Sink(Protocol):
    """A file or an upload to which a backup is written."""

    def write(self, data: bytes, /) -> object:
        """Write all of `data`; there are no short writes."""


def write_backup(
    path: str, store: State, created_ms: Millis, after_block: Callable[[BinaryIO], None] | None = None
) -> Summary:
    """Write all of a state into a new file, durably. The state must not change meanwhile.

    `after_block` is called with the file after every 256 KiB or so, and may sleep or raise StorageError.

    Raises DataError when the state is corrupt, StorageError when it is empty or the file can't be written.
    """
    info = describe(store, created_ms)
    synced = 0

    def rest() -> None:
        nonlocal synced
        if after_block is not None:
            after_block(file)
        if file.tell() - synced >= SYNC_BYTES:
            os.fsync(file.fileno())
            synced = file.tell()

    try:
        with open(path, "xb") as file:
            os.chmod(file.fileno(), 0o600)  # a backup holds all of the cluster's data
            summary = write_records(file, store, info, rest)
            file.flush()
            os.fsync(file.fileno())
    except OSError as error:
        raise StorageError(f"{path}: could not write the backup: {error.strerror or error}") from error
    return summary


def describe(store: State, created_ms: Millis) -> BackupInfo:
    """Return the header for a backup of a state. Raises StorageError if there is none, or only a shard's."""
    metadata = store.metadata
    if metadata is None:
        raise StorageError(f"{store.path}: there is no state to be backed up yet")
    if isinstance(store, StateStore) and is_part(store):
        raise StorageError(f"{store.path}: this is the state of one shard, and a backup needs those of all")
    configuration = metadata.configuration
    parts = store.parts if isinstance(store, MergedState) else [Part(store)]
    return BackupInfo(
        state_version=max(metadata.level, OLDEST_SERVED),
        cluster_id=decode_configuration(configuration).cluster_id if configuration else b"",
        index=metadata.index,
        term=metadata.term,
        log_time_ms=metadata.log_time_ms,
        keys=metadata.keys,
        created_ms=created_ms,
        users=metadata.users,
        level=metadata.level,
        databases=metadata.databases,
        births=metadata.births,
        libraries=metadata.libraries,
        kinds=metadata.kinds,
        settings=ClusterSettings(metadata.settings).with_disks(False).changed,
        events=metadata.events,
        shards=tuple(part.info for part in store.parts) if isinstance(store, MergedState) else (),
        ancestors=limit_ancestors(one for part in parts for one in part.ancestors),
        missing=store.missing if isinstance(store, MergedState) else (),
    )


def write_records(
    to: Sink, store: State, info: BackupInfo, after_block: Callable[[], None] | None = None
) -> Summary:
    """Write a backup of `store` to the sink `to`, without syncing it."""
    return _Writer(to, info, after_block).write(store)


class _Writer:
    """Writes a backup's header, blocks and footer, and computes their SHA-256."""

    def __init__(self, file: Sink, info: BackupInfo, after_block: Callable[[], None] | None) -> None:
        self._file = file
        self._after_block = after_block
        self._info = info
        self._hash = hashlib.sha256()
        self._bytes = 0
        self._blocks = 0
        self._seed = 0

    def write(self, store: State) -> Summary:
        content = _ENCODER.encode(self._info)
        self._seed = crc32c.value(content)
        self._put(_HEADER.pack(MAGIC, self._info.format_version, len(content), self._seed), content)
        keys = 0
        pairs: list[Pair] = []
        size = 0
        for pair in store.raw_records():
            keys += 1
            pairs.append(pair)
            size += len(pair[0]) + len(pair[1]) + PAIR_BYTES
            if size >= BLOCK_BYTES:
                self._block(pairs)
                pairs, size = [], 0
        if pairs:
            self._block(pairs)
        if keys != self._info.keys:
            problem = f"the state has {keys} keys and should have {self._info.keys}"
            raise DataError(store.path, None, problem, "Take the backup from another node")
        self._put(_NO_BLOCK)
        self._put(_COUNTS.pack(self._blocks, keys))
        checksum = self._hash.digest()
        self._file.write(checksum)
        return Summary(self._info, self._bytes + len(checksum), checksum)

    def _block(self, pairs: list[Pair]) -> None:
        body = _ENCODER.encode(pairs)
        self._put(_BLOCK.pack(len(body), crc32c.value(body, self._seed)), body)
        self._blocks += 1
        if self._after_block is not None:
            self._after_block()

    def _put(self, *pieces: bytes) -> None:
        for piece in pieces:
            self._file.write(piece)
            self._hash.update(piece)
            self._bytes += len(piece)


class BackupReader:
    """Reads and verifies a backup sequentially. Any defect in the file raises DataError.

    `summary` is None until `blocks` is exhausted, because only then is the whole file verified.
    """

    def __init__(self, file: BinaryIO, path: str) -> None:
        """Read and verify the backup's header."""
        self._file = file
        self._path = path
        self._hash = hashlib.sha256()
        self._at = 0
        self._seed = 0
        self._last = b""
        """The greatest key so far."""
        self._keys = 0
        self._blocks = 0
        self.info = self._read_info()
        self.summary: Summary | None = None

    def _read_info(self) -> BackupInfo:
        magic, version, length, self._seed = _HEADER.unpack(self._take(_HEADER.size, "its header"))
        if magic != MAGIC:
            raise self._damage(0, "this is not a backup of BalsaDB")
        if version not in (FORMAT_VERSION, PARTIAL_VERSION):
            problem = f"the backup has format version {version}, and this program knows {PARTIAL_VERSION}"
            raise DataError(self._path, 8, problem, "Use the version of BalsaDB that wrote it")
        if length > INFO_BYTES_MAX:
            raise self._damage(12, f"a description of {length} bytes is announced")
        content = self._take(length, "its description")
        if crc32c.value(content) != self._seed:
            raise self._damage(_HEADER.size, "the description fails its checksum")
        try:
            info = _INFO_DECODER.decode(content)
        except msgspec.MsgspecError as error:
            raise self._damage(_HEADER.size, f"the description makes no sense: {error}") from error
        if version != info.format_version:
            raise self._damage(8, f"format version {version} does not fit the description")
        if not 1 <= info.state_version <= RECORDS_VERSION:
            problem = (
                f"its records have version {info.state_version}, and this program knows {RECORDS_VERSION}"
            )
            raise DataError(self._path, _HEADER.size, problem, "Use the version of BalsaDB that wrote it")
        settings = [info.settings, *[part.settings or () for part in info.shards]]
        if not all(map(are_valid, settings)) or info.events & ~KNOWN_CLASSES:
            raise self._damage(_HEADER.size, "its settings make no sense")
        return info

    def blocks(self) -> Iterator[list[Pair]]:
        """Yield each block's (key, record) pairs after verifying it; verify the whole file at the end."""
        while True:
            start = self._at
            length, checksum = _BLOCK.unpack(self._take(_BLOCK.size, "a block"))
            if length == 0:
                break
            if length > BLOCK_BYTES_MAX:
                raise self._damage(start, f"a block of {length} bytes is announced")
            body = self._take(length, "a block")
            if crc32c.value(body, self._seed) != checksum:
                raise self._damage(start, "a block fails its checksum")
            try:
                pairs = _DECODER.decode(body)
            except msgspec.MsgspecError as error:
                raise self._damage(start, f"a block makes no sense: {error}") from error
            self._check(start, pairs)
            self._blocks += 1
            yield pairs
        self._finish(checksum)

    def _check(self, start: int, pairs: list[Pair]) -> None:
        last = self._last
        for key, value in pairs:
            if key <= last:
                raise self._damage(start, f"key {key[:40]!r} follows {last[:40]!r}")
            if not is_record(key) or holds_stub(value):
                raise self._damage(start, f"what {key[:40]!r} stands for is unknown")
            try:
                revision = decode_record(value)[1]
            except LocalFault as error:
                raise self._damage(start, str(error)) from error
            if revision > self.info.index:
                problem = f"a record of entry {revision} is in a state of entry {self.info.index}"
                raise self._damage(start, problem)
            last = key
        self._last = last
        self._keys += len(pairs)

    def _finish(self, word: int) -> None:
        blocks, keys = _COUNTS.unpack(self._take(_COUNTS.size, "its footer"))
        expected = self._hash.digest()
        at = self._at
        checksum = self._take(_CHECKSUM_BYTES, "its footer")
        if checksum != expected or word != 0:
            raise self._damage(at, "the whole file fails its checksum")
        if (blocks, keys, keys) != (self._blocks, self._keys, self.info.keys):
            problem = (
                f"{keys} keys in {blocks} blocks are announced, "
                f"and {self._keys} keys in {self._blocks} blocks are there"
            )
            raise self._damage(at, problem)
        if self._file.read(1):
            raise self._damage(self._at, "the file goes on behind its end")
        self.summary = Summary(self.info, self._at, checksum)

    def _take(self, length: int, what: str) -> bytes:
        sizes = (min(BLOCK_BYTES_MAX, length - start) for start in range(0, length, BLOCK_BYTES_MAX))
        try:
            data = b"".join(takewhile(bool, map(self._file.read, sizes)))
        except OSError as error:
            raise StorageError(f"{self._path}: could not read: {error.strerror or error}") from error
        if len(data) != length:
            raise self._damage(self._at + len(data), f"the file ends within {what}: it is not complete")
        self._hash.update(data)
        self._at += length
        return data

    def _damage(self, offset: int, problem: str) -> DataError:
        return DataError(self._path, offset, problem, _ANOTHER)


def verify_backup(path: str, seconds: float = ANSWER_SECONDS_MAX) -> Summary:
    """Read a whole backup. Raises DataError when it is corrupt, StorageError when it can't be read."""
    with open_backup(path, seconds) as file:
        return read_backup(file, path)


def read_backup(file: BinaryIO, path: str, after_block: Callable[[], None] | None = None) -> Summary:
    """Read and verify a backup from an open file. Raises the same errors as `verify_backup`."""
    reader = BackupReader(file, path)
    for _ in reader.blocks():
        if after_block is not None:
            after_block()
    assert reader.summary is not None
    return reader.summary


def open_backup(path: str, seconds: float = ANSWER_SECONDS_MAX) -> BinaryIO:
    """Open a backup file or `s3://` URL; `seconds` is the network timeout. Raises StorageError."""
    if bucket.is_in_bucket(path):
        return bucket.open_object(path, seconds)
    try:
        return open(path, "rb")
    except OSError as error:
        raise StorageError(f"{path}: could not open: {error.strerror or error}") from error
