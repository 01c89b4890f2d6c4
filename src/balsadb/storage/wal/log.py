"""The write-ahead log: `plan` lays out a write, `execute` does the I/O, and `complete` records it.

One write is in flight at a time (rule W3):

    event loop       write = wal.plan(batch)                      wal.complete(write)
    sync thread                              wal.execute(write)
    any worker             wal.read(...)     wal.prepare()     wal.collect()     wal.note_end()

`plan` and `complete` touch memory only, `execute` touches files only. `read`, `prepare`, `collect` and
`note_end` may run in worker threads at any time, concurrently with all others. After a failed write or sync
all further reads and writes fail, because only recovery in a new process can tell what reached the disk
(rule W4).

Segments are not kept open for reading, because a log may have more segments than the process has file
descriptors. `read` reopens the file on each call, so threads share none.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

import msgspec

from balsadb.errors import DataError, InvariantError, ProtocolError, StorageError
from balsadb.raft.entry import decode_entry
from balsadb.raft.options import Recovered
from balsadb.raft.ready import LogStart, WriteBatch
from balsadb.raft.types import Entry, HardState, Index, Term
from balsadb.storage.io.files import File, Files
from balsadb.storage.io.space import remove_gently
from balsadb.storage.wal import records, segments
from balsadb.storage.wal.index import Extent, LogIndex
from balsadb.storage.wal.log_end import EndFile, LogEnd, check_present, check_reached
from balsadb.storage.wal.log_start import CompactionMark
from balsadb.storage.wal.records import BATCH_HEADER_BYTES, SECTOR_BYTES, Codec, SegmentHeader
from balsadb.storage.wal.recovery import REPLACE, RESTORE, Replay, in_force
from balsadb.storage.wal.segments import SegmentMaker, SegmentName

FIRST_SEGMENT_BYTES: Final = 1 << 20
"""Size of a new log's first segment, which is small so that the first start is quick.

Each later segment is `SEGMENT_GROWTH` times as large as the previous one, up to `WalOptions.segment_bytes`.
"""
SEGMENT_GROWTH: Final = 4
LARGE_WRITE_BYTES: Final = 64 * 1024
"""While writes are at least this large, the next segment is preallocated instead of filled with zeros.

For such writes, zero-filling would cost more than it saves in file system metadata updates.
"""
SEGMENT_BYTES_MAX: Final = 1 << 31
"""Maximum size of a segment, because `LogIndex` stores file offsets as 32-bit numbers."""


@dataclass
class WalOptions:
    """Tuning options of the write-ahead log."""

    segment_bytes: int = 16 * 1024 * 1024
    """Maximum length of a segment file, except that a larger write batch gets a segment of its own size."""
    tail_bytes_max: int = 4 * 1024 * 1024
    """Maximum bytes of the newest entries that are loaded into the entry cache at startup."""
    fill_rest_seconds: float = 0.0
    """Pause between two steps of zero-filling the next segment."""


@dataclass
class NewSegment:
    """A request for a new segment, made by `plan`; `execute` fills in `file`, `path` and `length`."""

    header: SegmentHeader
    bytes_min: int
    bytes_wanted: int
    file: File | None = None
    path: str = ""
    length: int = 0


class WalWrite:
    """One planned write to the WAL. Callers need only its `number`."""

    __slots__ = (
        "buffers",
        "entry_lengths",
        "first_index",
        "hard_state",
        "length",
        "new_segment",
        "number",
        "offset",
        "start",
    )

    def __init__(
        self,
        number: int,
        buffers: list[bytes],
        offset: int,
        length: int,
        first_index: Index,
        entry_lengths: list[int],
        hard_state: HardState,
        new_segment: NewSegment | None,
        start: LogStart | None,
    ) -> None:
        self.number = number
        """The number of the Raft core's `WriteBatch`, which is passed to `Node.persisted` after the sync."""
        self.buffers = buffers
        self.offset = offset
        self.length = length
        self.first_index = first_index
        """Index of the first entry; 0 if there is none."""
        self.entry_lengths = entry_lengths
        self.hard_state = hard_state
        """The hard state after this write."""
        self.new_segment = new_segment
        self.start = start
        """Where the log begins after this write, if that changes."""


class Wal:
    """A node's write-ahead log. Create it with `open`; the module docstring has the threading rules."""

    def __init__(self, files: Files, directory: str, store_id: bytes, options: WalOptions) -> None:
        """Initialize the fields without any I/O. Use `open`, which also recovers the log."""
        if not SECTOR_BYTES < options.segment_bytes <= SEGMENT_BYTES_MAX:
            raise ValueError(f"segment_bytes {options.segment_bytes} is not in 513..{SEGMENT_BYTES_MAX}")
        self._files = files
        self._directory = directory
        self._store_id = store_id
        self._options = options
        self._segment_bytes = records.sectors(options.segment_bytes)
        self._is_tight = False
        self._codec = Codec(store_id)
        self._maker = SegmentMaker(files, directory)
        self._index = LogIndex()
        self._end_file: EndFile | None = None
        self._file: File | None = None
        """The newest segment's file. While the log is open, only `execute` replaces it."""
        self._length = 0
        """Length of the newest segment's file."""
        self._end = 0
        """Offset of the next batch in the newest segment."""
        self._newest_bytes = 0
        """Length in bytes of the most recently written batch."""
        self._sequence = 0
        self._batch = 0
        self._hard_state = HardState()
        self._mark = CompactionMark()
        self._flying: WalWrite | None = None
        self._failure: str | None = None
        self._obsolete: list[str] = []
        """Files of segments before the log's start, oldest first."""

    # ------------------------------------------------------------------------------- start and stop

    @classmethod
    def open(
        cls, files: Files, directory: str, store_id: bytes, options: WalOptions
    ) -> tuple[Wal, Recovered]:
        """Recover the log in `directory`, making it when there is none.

        Raises DataError when the log can't be trusted, StorageError when a file operation fails.
        """
        wal = cls(files, directory, store_id, options)
        try:
            return wal, wal._recover()
        except BaseException:
            wal.close()
            raise

    def close(self) -> None:
        """Close the files, interrupting a running `prepare`. No write may be in flight."""
        self._failure = self._failure or "the log is closed"
        self._maker.close()
        if self._end_file is not None:
            self._end_file.close()
        if self._file is not None:
            self._file.close()
            self._file = None

    def _recover(self) -> Recovered:
        files, directory = self._files, self._directory
        files.make_directories(directory)
        names = segment_names(files, directory)
        self._end_file = end_file = EndFile(files, directory, self._store_id)
        check_present(directory, end_file.end, names)
        replay = Replay(self._store_id, self._index)
        for name in names:
            newest = name is names[-1]
            path = f"{directory}/{name}"
            file = files.open(path)
            try:
                data = file.read(file.size, 0)
                replay.feed(path, check_header(path, name, self._store_id, data), data, newest=newest)
            except BaseException:
                file.close()
                raise
            if not newest:
                file.close()
                continue
            self._file, self._length = file, len(data)
            recovered = replay.finish()
            check_reached(path, end_file.end, replay)
            self._make_certain(file, data, replay)
        for left_over in filter(segments.is_temporary, files.list(directory)):
            files.remove(f"{directory}/{left_over}")
        # A killed process may have renamed a segment without syncing the directory. Sync it before relying on
        # that segment.
        files.sync_directory(directory)
        if not names:
            end_file.note(LogEnd())
            self._make_first()
            self.note_end()
            return Recovered()
        self._sequence, self._batch, self._end = names[-1].sequence, replay.batch, replay.end
        self._hard_state, self._mark = recovered.hard_state, replay.mark
        self._obsolete = self._index.drop_before(self._mark.index + 1)
        return msgspec.structs.replace(recovered, tail=self._read_tail())

    def restart(self, index: Index, term: Term) -> Recovered:
        """Durably drop the whole log and restart it after an installed snapshot (rule C4). Startup only."""
        state = in_force(self._hard_state, term)
        state = HardState(state.term, state.vote, index)
        write = self.plan(WriteBatch(0, (), state, LogStart(index, term, False)))
        self.execute(write)
        self.complete(write)
        return Recovered(state, index + 1, index, ((index, term),))

    def _make_certain(self, file: File, data: bytes, replay: Replay) -> None:
        """Make everything that recovery found durable, since the caller will treat it as durable.

        The newest batch may have been read from the page cache only: the process was killed before its sync,
        or the sync failed, after which the kernel marks the pages clean though they never reached the disk.
        Rewriting the batch makes the sync effective in both cases. The zeros after the batch are rewritten
        too, because an interrupted recovery may have zeroed a torn batch there in the page cache only.
        """
        if replay.newest_batch is not None:
            start, stop = replay.newest_batch
            file.write([data[start:stop]], start)
        segments.write_zeros(file, replay.end, len(data))
        file.sync()

    def _make_first(self) -> None:
        length = min(FIRST_SEGMENT_BYTES, self._segment_bytes)
        header = SegmentHeader(self._store_id, 1, 1, 0, 0, HardState(), CompactionMark())
        self._file, path, self._length = self._maker.make(header, length, length)
        self._index.add_segment(path)
        self._sequence, self._end = 1, SECTOR_BYTES

    def _read_tail(self) -> tuple[Entry, ...]:
        last = self._index.last_index
        first = max(self._mark.index + 1, self._index.tail_first(self._options.tail_bytes_max))
        tail: list[Entry] = []
        while first <= last:
            tail += self.read(first, last, self._options.tail_bytes_max)
            first = tail[-1].index + 1
        return tuple(tail)

    # ------------------------------------------------------------------------------- writing

    def plan(self, batch: WriteBatch) -> WalWrite:
        """Encode a batch and choose its file position. Call on the event loop, with no write in flight."""
        self._check()
        if self._flying is not None:
            raise InvariantError(f"write {batch.number} is planned while {self._flying.number} is under way")
        entries, state = batch.entries, batch.hard_state
        buffers = [entry.encoded for entry in entries]
        lengths = [len(buffer) for buffer in buffers]
        if entries and not self._mark.index < entries[0].index <= self._index.last_index + 1:
            raise InvariantError(
                f"write {batch.number} begins at entry {entries[0].index}, "
                f"the log has {self._mark.index + 1}..{self._index.last_index}"
            )
        if state is not None:
            buffers.append(self._codec.hard_state(state))  # the hard state follows the entries (rule W2)
        if (start := batch.start) is not None:
            if entries or start.index < self._mark.index:
                raise InvariantError(
                    f"write {batch.number} has entries, or moves {self._mark} back to {start}"
                )
            buffers.append(self._codec.compaction(CompactionMark(start.index, start.term), keep=start.keep))
        buffers, length = self._codec.batch(self._batch + 1, buffers)
        new_segment = None
        offset = self._end
        if offset + length > self._length:
            new_segment = self._wish(entries[0].index if entries else self._index.last_index + 1, length)
            offset = SECTOR_BYTES
        self._flying = WalWrite(
            number=batch.number,
            buffers=buffers,
            offset=offset,
            length=length,
            first_index=entries[0].index if entries else 0,
            entry_lengths=lengths,
            hard_state=state or in_force(self._hard_state, entries[-1].term if entries else 0),
            new_segment=new_segment,
            start=batch.start,
        )
        return self._flying

    def _wish(self, first_index: Index, length: int) -> NewSegment:
        """Describe the next segment; its header carries the current hard state and log start (rule W2)."""
        if length > SEGMENT_BYTES_MAX - SECTOR_BYTES:
            raise InvariantError(f"a batch of {length} bytes is larger than any segment")
        header = SegmentHeader(
            store_id=self._store_id,
            sequence=self._sequence + 1,
            first_index=first_index,
            length=0,
            batch=self._batch,
            hard_state=self._hard_state,
            mark=self._mark,
        )
        return NewSegment(header, bytes_min=SECTOR_BYTES + length, bytes_wanted=self._next_length())

    def execute(self, write: WalWrite, before_sync: Callable[[], object] | None = None) -> None:
        """Write and sync a planned batch, first creating a new segment if needed. Runs in the sync thread.

        The batch takes one `pwritev` and one `fdatasync`, and `before_sync` is called between the two. Raises
        StorageError, after which all reads and writes of the log fail (rule W4).
        """
        self._check()
        try:
            if (new := write.new_segment) is not None:
                new.file, new.path, new.length = self._maker.make(new.header, new.bytes_min, new.bytes_wanted)
                assert self._file is not None
                self._file.close()
                self._file = new.file
                # Record the new segment in the `END` file, so that its loss would be detected (rule W5).
                assert self._end_file is not None
                self._end_file.note(LogEnd(new.header.sequence, new.header.batch))
            assert self._file is not None
            self._file.write(write.buffers, write.offset)
            if before_sync is not None:
                before_sync()
            self._file.sync()
        except BaseException as error:
            self._failure = str(error)
            raise

    def complete(self, write: WalWrite) -> None:
        """Record that a write is durable, and index its entries. On the event loop."""
        self._check()
        if write is not self._flying:
            raise InvariantError(f"write {write.number} is completed and was not under way")
        self._flying = None
        if (new := write.new_segment) is not None:
            self._sequence += 1
            self._length = new.length
            self._index.add_segment(new.path)
        self._batch += 1
        self._end = write.offset + write.length
        self._newest_bytes = write.length
        self._hard_state = write.hard_state
        if write.first_index:
            offsets: list[int] = []
            at = write.offset + BATCH_HEADER_BYTES
            for length in write.entry_lengths:
                offsets.append(at)
                at += length
            self._index.extend(write.first_index, offsets, write.entry_lengths)
        if (start := write.start) is not None:
            self._mark = CompactionMark(start.index, start.term)
            if not start.keep:
                self._index.reset(start.index + 1)
            self._obsolete += self._index.drop_before(start.index + 1)

    # ------------------------------------------------------------------------------- old segments

    @property
    def collect_due(self) -> bool:
        """Tell whether there are compacted segments for `collect` to remove."""
        return bool(self._obsolete) and self._failure is None

    def collect(self) -> None:
        """Remove the files of segments before the log's start. In a worker thread. Raises StorageError.

        The newest segment holds the log start, the vote and the term in its header or its records (rule W2),
        so the old ones are not needed. They are removed oldest first, each durably, so that a crash leaves no
        gap.
        """
        while self._obsolete:
            remove_gently(self._files, self._obsolete[0], self._is_tight)
            self._obsolete.pop(0)

    def save_space(self, segment_bytes: int, is_tight: bool) -> None:
        """Limit the length of new segments. If `is_tight`, old ones free their space at once."""
        self._segment_bytes = records.sectors(min(segment_bytes, self._options.segment_bytes))
        self._is_tight = is_tight

    @property
    def bytes(self) -> int:
        """Bytes that the log takes in its files."""
        return self._index.bytes

    def first_within(self, bytes_max: int) -> Index:
        """Return the first index of the longest suffix of the log that takes at most `bytes_max` bytes."""
        return self._index.tail_first(bytes_max)

    # ------------------------------------------------------------------------------- preallocation

    @property
    def prepare_due(self) -> bool:
        """Tell whether to make the next segment's file: none is ready, and the newest is an eighth full."""
        return self._end * 8 > self._length and not self._maker.has_spare and self._failure is None

    def prepare(self) -> None:
        """Make the next segment's file. In a worker thread, concurrently with all other calls.

        Raises StorageError; all reads and writes of the log fail afterwards.
        """
        self._check()
        try:
            self._maker.prepare(self._next_length(), self._rest, self._newest_bytes >= LARGE_WRITE_BYTES)
        except BaseException as error:
            self._failure = self._failure or str(error)
            raise

    def _rest(self, filled: float) -> None:
        """Pause the zero-filling of the next segment while it is well ahead of the log's writes.

        It is well ahead if the fraction `filled` is over twice the used fraction of the newest segment.
        """
        if filled * self._length > 2 * self._end:
            time.sleep(self._options.fill_rest_seconds)

    def _next_length(self) -> int:
        return max(SECTOR_BYTES * 2, min(self._segment_bytes, self._length * SEGMENT_GROWTH))

    # ------------------------------------------------------------------------------- the end

    @property
    def end_due(self) -> bool:
        """Tell whether the log has grown since `note_end` last recorded its end in a separate file."""
        noted = self._end_file.end if self._end_file is not None else None
        return noted is not None and noted.batch < self._batch and self._failure is None

    def note_end(self, lost: Index = 0) -> None:
        """Durably record the end of the log, so that a later loss of its tail is detected (rule W5).

        If a leader has found that this node lost an entry that it had acknowledged, `lost` is that entry's
        index. Runs in a worker thread, concurrently with all other calls. Raises StorageError, after which
        all reads and writes of the log fail.
        """
        self._check()
        assert self._end_file is not None
        try:
            # A write may complete between this thread's reads of the segment number and the batch number.
            # That is harmless: each is a valid lower bound for the log's end by itself.
            self._end_file.note(LogEnd(self._sequence, self._batch, lost))
        except BaseException as error:
            self._failure = self._failure or str(error)
            raise

    # ------------------------------------------------------------------------------- reading

    def read(self, first: Index, last: Index, bytes_max: int) -> list[Entry]:
        """Read entries from `first` up to `last`, limited to `bytes_max` bytes but always at least one.

        In a worker thread, concurrently with all other calls. The result stops at a segment boundary. It is
        empty when `first` is not in the log any more: it was overwritten or compacted since the caller asked.
        Raises DataError when an entry is corrupt.
        """
        self._check()
        extent = self._index.locate(first, last, bytes_max)
        if extent is None:
            return []
        try:
            return self._read_extent(extent, first)
        except StorageError, DataError:
            now = self._index.locate(first, first, bytes_max)
            if now is None or now.path != extent.path:
                return []  # the entry was compacted after the lookup, and its segment is being deleted
            raise

    def _read_extent(self, extent: Extent, first: Index) -> list[Entry]:
        start = extent.offsets[0]
        length = extent.offsets[-1] + extent.lengths[-1] - start
        file = self._files.open(extent.path)
        try:
            data = file.read(length, start)
        finally:
            file.close()
        entries: list[Entry] = []
        for offset, size in zip(extent.offsets, extent.lengths, strict=True):
            try:
                entry = decode_entry(data[offset - start : offset - start + size])
            except ProtocolError as error:
                raise DataError(extent.path, offset, str(error), REPLACE) from error
            expected = first + len(entries)
            if entry.index != expected:
                problem = f"entry {entry.index} stands where {expected} was written"
                raise DataError(extent.path, offset, problem, REPLACE)
            entries.append(entry)
        return entries

    def _check(self) -> None:
        if self._failure is not None:
            raise StorageError(f"nothing more is written to the log or read from it: {self._failure}")


def segment_names(files: Files, directory: str) -> list[SegmentName]:
    """List the segments in order. Raises DataError for a missing segment or a malformed name."""
    names = []
    for text in filter(segments.is_segment, files.list(directory)):
        name = segments.parse_name(text)
        if name is None:
            raise DataError(f"{directory}/{text}", None, "this is not the name of a segment", RESTORE)
        names.append(name)
    names.sort()
    for before, after in pairwise(names):
        if after.sequence != before.sequence + 1:
            problem = f"segment {before.sequence + 1} is missing, or a number is there twice"
            raise DataError(f"{directory}/{after}", None, problem, RESTORE)
    return names


def check_header(path: str, name: SegmentName, store_id: bytes, data: bytes) -> SegmentHeader:
    """Validate and return a segment's header. It can't be torn: it is synced before the file is renamed."""
    try:
        header = records.decode_segment_header(data)
    except records.UnknownVersion as error:
        problem = f"the log has {error}, and this program knows {records.FORMAT_VERSION}"
        raise DataError(path, 0, problem, "Start the version of BalsaDB that wrote it") from None
    if header is None:
        raise DataError(path, 0, "the segment's header is damaged", REPLACE)
    if header.store_id != store_id:
        problem = f"the segment belongs to store {header.store_id.hex()}, this directory is {store_id.hex()}"
        raise DataError(path, 0, problem, "Put the log and META of the same node together again")
    if (header.sequence, header.first_index) != name:
        problem = f"the segment was written as {SegmentName(header.sequence, header.first_index)}"
        raise DataError(path, 0, problem, "Give the file its name back")
    if header.length != len(data):
        problem = f"the file has {len(data)} bytes and was made with {header.length}"
        raise DataError(path, min(len(data), header.length), problem, REPLACE)
    return header
