"""The bytes of the write-ahead log: records, batches and segment headers.

Every record has the frame of `raft.entry`: length of what follows the checksum, CRC-32C, kind, body. An
entry's record is the entry's own encoded form, byte for byte as the leader made it. The other kinds are local
to this node. Their checksum is seeded with the store id, so that a record from another node's log, or bytes
in a client's value, can't be mistaken for one of them.

A *batch* is the content of one write (rule W3): a batch header, entries, perhaps a hard state, and 1 to 512
bytes of non-zero padding (the *fill*) up to the end of a sector. So

* a batch begins and ends on a sector boundary: no write touches a sector of an older, acknowledged batch;
* its header lies in one sector, so it is there as a whole or not at all;
* its last byte is never zero, so a batch that ends in zeros is incomplete.

docs/architecture/disk-format.md describes each field.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from balsadb.raft.entry import RECORD_ENTRY
from balsadb.raft.types import HardState, Index
from balsadb.storage.wal.log_start import CompactionMark
from balsadb.util import crc32c

__all__ = [
    "BATCH_HEADER_BYTES",
    "RECORD_BATCH",
    "RECORD_COMPACTION",
    "RECORD_ENTRY",
    "RECORD_HARD_STATE",
    "RECORD_SEGMENT",
    "SECTOR_BYTES",
    "BatchHeader",
    "Codec",
    "SegmentHeader",
]

SECTOR_BYTES: Final = 512
"""The unit that a disk is assumed to write atomically: after a power loss, a sector is all old or all new."""

FORMAT_VERSION: Final = 1
MAGIC: Final = b"BALSAWAL"

RECORD_BATCH: Final = 2
RECORD_HARD_STATE: Final = 3
RECORD_SEGMENT: Final = 4
RECORD_COMPACTION: Final = 5

FRAME: Final = struct.Struct("<II")
_BATCH: Final = struct.Struct("<BQIII")
_HARD_STATE: Final = struct.Struct("<BQQQ")
_COMPACTION: Final = struct.Struct("<BQQB")
_SEGMENT: Final = struct.Struct("<B8sI16sQQQQQQQQQ")
_SEGMENT_START: Final = struct.Struct("<B8sI")

BATCH_HEADER_BYTES: Final = FRAME.size + _BATCH.size

ZERO_SECTOR: Final = bytes(SECTOR_BYTES)
FILLS: Final = tuple(b"\xff" * length for length in range(SECTOR_BYTES + 1))
"""`FILLS[n]` is `n` bytes of the padding that extends a batch to the end of its last sector."""

_ZERO_RUN: Final = bytes(SECTOR_BYTES // 2)
"""Half a sector of zeros. A batch without such a run of zeros can't have an all-zero sector."""


class BatchHeader(NamedTuple):
    """The first record of a batch."""

    number: int
    """Sequence number, from 1 on, across segments and restarts. A torn batch's number is reused."""
    length: int
    """Length of the whole batch in bytes, including header and padding."""
    records: int
    """Records after the header."""
    zero_sectors: int
    """Number of all-zero sectors in the batch as written. If recovery finds more, the write was torn."""


class SegmentHeader(NamedTuple):
    """The first sector of a segment: store id, position in the log, and current hard state (rule W2)."""

    store_id: bytes
    sequence: int
    first_index: Index
    """Index of the first entry that was about to be written when the segment was created."""
    length: int
    """Length of the segment file in bytes."""
    batch: int
    """Sequence number of the last write batch before this segment."""
    hard_state: HardState
    mark: CompactionMark

    def encode(self) -> bytes:
        """Encode the header, padded to a full sector."""
        state, mark = self.hard_state, self.mark
        body = _SEGMENT.pack(
            RECORD_SEGMENT,
            MAGIC,
            FORMAT_VERSION,
            self.store_id,
            self.sequence,
            self.first_index,
            self.length,
            self.batch,
            state.term,
            state.vote,
            state.commit,
            mark.index,
            mark.term,
        )
        record = FRAME.pack(len(body), crc32c.value(body)) + body
        return record + FILLS[SECTOR_BYTES - len(record)]


class UnknownVersion(Exception):
    """A valid segment header of a version that this program does not know."""

    def __init__(self, version: int) -> None:
        self.version = version
        super().__init__(f"format version {version}")


def decode_segment_header(data: bytes) -> SegmentHeader | None:
    """Return the header that a segment begins with; None when it is corrupt. Raises UnknownVersion."""
    if len(data) < SECTOR_BYTES:
        return None
    length, checksum = FRAME.unpack_from(data)
    body = data[FRAME.size : FRAME.size + length]
    if length < _SEGMENT_START.size or length > SECTOR_BYTES or crc32c.value(body) != checksum:
        return None
    kind, magic, version = _SEGMENT_START.unpack_from(body)
    if kind != RECORD_SEGMENT or magic != MAGIC:
        return None
    if version != FORMAT_VERSION:
        raise UnknownVersion(version)
    end = FRAME.size + length
    if length != _SEGMENT.size or data[end:SECTOR_BYTES] != FILLS[SECTOR_BYTES - end]:
        return None
    _, _, _, store, sequence, first, size, batch, term, vote, commit, index, mark_term = _SEGMENT.unpack(body)
    mark = CompactionMark(index, mark_term)
    return SegmentHeader(store, sequence, first, size, batch, HardState(term, vote, commit), mark)


class Codec:
    """Encodes and decodes WAL records, with checksums that are tied to one store id."""

    __slots__ = ("_seed",)

    def __init__(self, store_id: bytes) -> None:
        self._seed: int = crc32c.value(store_id)
        """CRC of the store id, which seeds the checksums of all records except log entries."""

    def hard_state(self, state: HardState) -> bytes:
        """Return the record of a hard state."""
        return self._record(_HARD_STATE.pack(RECORD_HARD_STATE, state.term, state.vote, state.commit))

    def compaction(self, mark: CompactionMark, *, keep: bool) -> bytes:
        """Encode a compaction mark. With `keep`, the entries after it remain part of the log (rule C4)."""
        return self._record(_COMPACTION.pack(RECORD_COMPACTION, mark.index, mark.term, keep))

    def batch(self, number: int, records: list[bytes]) -> tuple[list[bytes], int]:
        """Frame records as a batch. Return the buffers to write and their total length, in whole sectors."""
        # Joining the records is cheaper than scanning each for zeros and writing each as its own buffer, and
        # stays far below the `pwritev` buffer limit.
        content = b"".join(records)
        length = BATCH_HEADER_BYTES + len(content)
        fill = FILLS[SECTOR_BYTES - length % SECTOR_BYTES]
        length += len(fill)
        zero_sectors = 0
        if _ZERO_RUN in content:  # count zero sectors only in the rare case that there can be any
            header_stand_in = b"\1" * BATCH_HEADER_BYTES
            zero_sectors = count_zero_sectors(b"".join((header_stand_in, content, fill)))
        header = self._record(_BATCH.pack(RECORD_BATCH, number, length, len(records), zero_sectors))
        return [header, content, fill], length

    def decode_batch_header(self, data: bytes, at: int) -> BatchHeader | None:
        """Return the batch header at `at`, or None when there is no valid one."""
        body = data[at + FRAME.size : at + BATCH_HEADER_BYTES]
        if len(body) != _BATCH.size or body[0] != RECORD_BATCH:
            return None
        length, checksum = FRAME.unpack_from(data, at)
        if length != _BATCH.size or crc32c.value(body, self._seed) != checksum:
            return None
        _, number, size, records, zero_sectors = _BATCH.unpack(body)
        return BatchHeader(number, size, records, zero_sectors)

    def sound(self, body: bytes, checksum: int) -> bool:
        """Tell whether a record's body (kind and content, not empty) has this checksum."""
        start = 0 if body[0] == RECORD_ENTRY else self._seed
        return bool(crc32c.value(body, start) == checksum)

    def _record(self, body: bytes) -> bytes:
        return FRAME.pack(len(body), crc32c.value(body, self._seed)) + body


def decode_hard_state(body: bytes) -> HardState | None:
    """Return the hard state in a valid record's body, or None when its length is wrong."""
    if len(body) != _HARD_STATE.size:
        return None
    _, term, vote, commit = _HARD_STATE.unpack(body)
    return HardState(term, vote, commit)


def decode_compaction(body: bytes) -> tuple[CompactionMark, bool] | None:
    """Return a valid record's compaction mark and `keep` flag, or None if its length is wrong."""
    if len(body) != _COMPACTION.size:
        return None
    _, index, term, keep = _COMPACTION.unpack(body)
    return CompactionMark(index, term), bool(keep)


def count_zero_sectors(data: bytes) -> int:
    """Count the all-zero sectors of `data`, which must start on a sector boundary."""
    return sum(data[at : at + SECTOR_BYTES] == ZERO_SECTOR for at in range(0, len(data), SECTOR_BYTES))


_BLOCK: Final = bytes(1 << 20)


def is_zero(data: bytes, start: int) -> bool:
    """Tell whether everything from `start` on is zero."""
    for at in range(start, len(data), len(_BLOCK)):
        piece = data[at : at + len(_BLOCK)]
        if piece != _BLOCK[: len(piece)]:
            return False
    return True


def sectors(length: int) -> int:
    """Round a length up to whole sectors."""
    return -(-length // SECTOR_BYTES) * SECTOR_BYTES
