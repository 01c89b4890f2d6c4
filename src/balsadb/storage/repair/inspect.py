"""Read-only inspection of a data directory, whether or not its node is running.

It runs the same checks as startup, with the same code (`recovery.Replay`, `opening.fit`), but changes
nothing, and reports corruption as a finding instead of failing.

A running node's writes can look like corruption, so a failed check is repeated a few times. Corruption is
certain only while no node is running, so the final check holds the directory's lock.
"""

from __future__ import annotations

import fcntl
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import msgspec

from balsadb.errors import DataError, LocalFault, ProtocolError
from balsadb.kv.protocol.shard_map import ShardMap, decode_map
from balsadb.kv.store.metadata import StateMetadata
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.entry import payload_of
from balsadb.raft.options import Recovered
from balsadb.raft.types import Configuration, HardState, Index, Term
from balsadb.storage.directory.datadir import (
    SPLIT,
    SPLIT_OLD,
    SPLIT_TEMPORARY,
    SPLIT_WON,
    after_split,
    check_ours,
)
from balsadb.storage.directory.meta import META_BYTES_MAX, Meta, decode_meta
from balsadb.storage.directory.opening import fit
from balsadb.storage.io.files import OsFiles
from balsadb.storage.repair.entry_summary import EntrySummary, Verdict, summarize, verdict_of
from balsadb.storage.repair.view import open_state, read_end, read_entries, read_file
from balsadb.storage.state.rocksdb import DIVERGED, POINTER, POINTER_BYTES_MAX, read_pointer
from balsadb.storage.wal.index import LogIndex
from balsadb.storage.wal.log import check_header, segment_names
from balsadb.storage.wal.log_end import LogEnd, check_present, check_reached
from balsadb.storage.wal.log_start import CompactionMark
from balsadb.storage.wal.recovery import REPLACE, RESTORE, Replay
from balsadb.storage.wal.segments import SegmentName, is_segment

LOOKS: Final = 5
"""Attempts at inspecting a running node's directory before corruption is reported."""
PAUSE_SECONDS: Final = 0.1
TAIL_MAX: Final = 100
"""Maximum number of entries after the stored commit index that are listed."""
UNCERTAIN: Final = (
    "A node uses the directory and changes its files while they are read, so this may be none: stop the node "
    "and look again before you do anything about it"
)
"""The advice shown instead of the usual remedy when corruption is found while a node is running."""


class Finding(msgspec.Struct, frozen=True):
    """A problem or a notable fact that the inspection found."""

    damage: bool
    """True if the finding is corruption that keeps a node from starting."""
    path: str
    offset: int | None
    problem: str
    remedy: str = ""

    def __str__(self) -> str:
        where = self.path if self.offset is None else f"{self.path} at offset {self.offset}"
        return f"{where}: {self.problem}" + (f". {self.remedy}" if self.remedy else "")


class Segment(msgspec.Struct):
    """One file of the log."""

    name: str
    length: int
    first_index: Index = 0
    """Index of the segment's first entry that was not overwritten; 0 if it has none."""
    last_index: Index = 0
    first_term: Term = 0
    last_term: Term = 0
    batches: int = 0
    used: int = 0
    """Bytes of the segment in use, up to the end of its last write batch."""
    examined: bool = False
    """False if this segment or an earlier one is corrupt."""


class LogReport(msgspec.Struct):
    """What the inspection found in the write-ahead log."""

    segments: list[Segment]
    first_index: Index = 1
    last_index: Index = 0
    terms: tuple[tuple[Index, Term], ...] = ()
    """(first index, term) of each run of entries of one term."""
    batch: int = 0
    """Sequence number of the log's last write batch."""
    hard_state: HardState = HardState()
    mark: CompactionMark = CompactionMark()
    """The last compacted entry; the log begins after it."""
    configuration: Configuration | None = None
    """The newest configuration in the log; None if it has none."""
    verdicts: list[Verdict] = []
    tail: list[EntrySummary] = []
    """The first entries after the highest known commit index, at most `TAIL_MAX` of them."""


class StateReport(msgspec.Struct):
    """What the inspection found in the state on disk."""

    path: str
    installed: Index
    """The snapshot's index if the state was installed or restored; 0 if it was built locally."""
    files: int = 0
    size: int = 0
    """Total size of the state's files in bytes."""
    bookkeeping: StateMetadata | None = None
    """The state metadata; None before the first checkpoint.

    This field's name is also a key in the output of `balsadb inspect --json`.
    """
    configuration: Configuration | None = None
    shards: ShardMap | None = None
    """The shard map; None if it is empty."""


class Start(msgspec.Struct):
    """The last entry, commit index and configuration with which a node would start from this directory."""

    last_index: Index
    last_term: Term
    commit: Index
    """The highest index known to be committed; later entries may be too."""
    configuration: Configuration | None
    """The current configuration; None if it is the initial one."""
    stateless: bool
    """True if the state is missing or ends before the log begins, so that the node needs a snapshot."""
    last_time_ms: int = 0
    """The log time of the last entry."""


class Report(msgspec.Struct):
    """All that is known of a data directory."""

    directory: str
    process: int | None
    """Pid of the process that holds the directory's lock; None if there is none or it is unknown."""
    group: str = ""
    """The directory of the log and the state: `group-0`, unless the next start replaces that."""
    meta: Meta | None = None
    log: LogReport | None = None
    state: StateReport | None = None
    prepared: StateReport | None = None
    """The copy for a split whose decision the node does not know yet."""
    start: Start | None = None
    """The position from which a node would start; None if it would refuse to start."""
    left_over: list[str] = []
    """Leftover files of interrupted work, which the next start removes or resumes work on."""
    diverged: list[str] = []
    """Paths of the states that were set aside because they differed from the majority's (rule S10)."""
    findings: list[Finding] = []
    certain: bool = True
    """False if a node is running, so that apparent corruption may be a concurrent write."""

    @property
    def sound(self) -> bool:
        """Tell whether the inspection found no damage that would keep a node from starting."""
        return not any(finding.damage for finding in self.findings)


def inspect(directory: str) -> Report:
    """Inspect a data directory and return the report.

    Raises UsageError if it is not a data directory, StorageError or OSError if it can't be read.
    """
    check_ours(directory, OsFiles())
    for look in range(LOOKS):
        if look:
            time.sleep(PAUSE_SECONDS)
        try:
            report = _Inspection(directory).report
        except FileNotFoundError:
            if look == LOOKS - 1 or not os.path.isdir(directory):
                raise
            continue  # a running node deleted a file while it was being inspected; try again
        if report.sound or report.process is None:
            break
    return report if report.sound else _confirmed(report)


def _confirmed(report: Report) -> Report:
    """Inspect again under the directory's lock. If a node holds the lock, mark the findings as uncertain."""
    with at_rest(report.directory) as certain:
        if certain:
            return _Inspection(report.directory).report
    report.certain = False
    report.findings = [
        msgspec.structs.replace(finding, remedy=UNCERTAIN) if finding.damage else finding
        for finding in report.findings
    ]
    return report


@contextmanager
def at_rest(directory: str) -> Iterator[bool]:
    """Yield True and keep nodes from starting if no node is using the directory; else yield False."""
    try:
        lock = open(f"{directory}/LOCK", "rb")  # noqa: SIM115 - closed below
    except FileNotFoundError:
        yield True  # without a LOCK file, as in a copied directory, no node is running
        return
    with lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except OSError:
            yield False
        else:
            yield True


class _NoRestart:
    """A stand-in for the log whose `restart` changes nothing on disk, so that `opening.fit` is read-only."""

    def restart(self, index: Index, term: Term) -> Recovered:
        return Recovered(HardState(term), index + 1, index, ((index, term),))


class _Inspection:
    """One pass over a data directory."""

    def __init__(self, directory: str) -> None:
        os.listdir(directory)  # raise for a missing directory, instead of reporting it as a finding
        has_won = os.path.isdir(f"{directory}/{SPLIT_WON}")
        self._group = group = f"{directory}/{SPLIT_WON if has_won else 'group-0'}"
        self.report = report = Report(
            directory, _holder(f"{directory}/LOCK"), group, findings=[], left_over=[]
        )
        self._index = LogIndex()
        report.meta = self._meta(f"{directory}/META")
        if has_won:
            self._note(group, "a split is decided; the next start replaces group-0 by this")
            report.meta = report.meta and after_split(report.meta)
        recovered = self._log(f"{self._group}/wal")
        report.state, state_known = self._state(f"{self._group}/state")
        report.prepared, _ = self._state(f"{directory}/{SPLIT}/state")
        if recovered is not None and state_known:
            self._fit(recovered)
            self._name_entries(recovered)
        self._left_overs(directory)
        kept = f"{self._group}/{DIVERGED}"
        report.diverged = [f"{kept}/{name}" for name in sorted(OsFiles().list(kept))]

    def _damage(self, error: DataError) -> None:
        self.report.findings.append(Finding(True, error.path, error.offset, error.problem, error.remedy))

    def _note(self, path: str, problem: str, offset: int | None = None) -> None:
        self.report.findings.append(Finding(False, path, offset, problem))

    # ------------------------------------------------------------------ META

    def _meta(self, path: str) -> Meta | None:
        has_log = any(map(is_segment, OsFiles().list(f"{self._group}/wal")))
        try:
            data = read_file(path, META_BYTES_MAX + 1)
        except FileNotFoundError:
            if has_log:
                problem = f"the file is missing, and {self._group}/wal holds a log"
                self._damage(DataError(path, None, problem, RESTORE))
            else:
                self._note(path, "there is none: no node has started here")
            return None
        try:
            meta = decode_meta(path, data)
        except DataError as error:
            self._damage(error)
            return None
        if not has_log and (meta.admitted or meta.cluster_id or meta.met or meta.restored):
            problem = f"the log that belongs to {path} is missing"
            self._damage(DataError(f"{self._group}/wal", None, problem, RESTORE))
        return meta

    # ------------------------------------------------------------------- log

    def _log(self, directory: str) -> Recovered | None:
        """Replay the log; None when it is corrupt."""
        files = OsFiles()
        log = self.report.log = LogReport([])
        meta = self.report.meta
        names: list[SegmentName] = []
        end: LogEnd | None = None
        try:
            # Read `END`, the lower bound for the log's end, before the segments. A running node may raise it,
            # and a bound newer than the segments would look like lost entries.
            end = None if meta is None else read_end(directory, meta.store_id)
            names = segment_names(files, directory)
            if meta is not None:
                check_present(directory, end, names)
        except DataError as error:
            self._damage(error)
            # List the segment files in the report even though the log is corrupt.
            for text in filter(is_segment, files.list(directory)):
                log.segments.append(Segment(text, os.path.getsize(f"{directory}/{text}")))
            return None
        if not names:
            return Recovered()
        replay = Replay(b"" if meta is None else meta.store_id, self._index)
        try:
            if meta is None:
                log.segments += [Segment(str(n), os.path.getsize(f"{directory}/{n}")) for n in names]
                # The log can't be verified without `META`, whose store id seeds the record checksums.
                return None
            recovered = self._replay(directory, names, replay, meta.store_id, log)
            check_reached(f"{directory}/{names[-1]}", end, replay)
            return recovered
        except DataError as error:
            self._damage(error)
            return None
        finally:
            self._describe(log, replay)

    def _replay(
        self, directory: str, names: list[SegmentName], replay: Replay, store_id: bytes, log: LogReport
    ) -> Recovered:
        log.segments += [Segment(str(name), os.path.getsize(f"{directory}/{name}")) for name in names]
        for name, segment in zip(names, log.segments, strict=True):
            path = f"{directory}/{name}"
            data = read_file(path)
            header = check_header(path, name, store_id, data)
            before = max(replay.batch, header.batch)
            replay.feed(path, header, data, newest=name is names[-1])
            segment.batches, segment.used, segment.examined = replay.batch - before, replay.end, True
        if replay.torn:
            problem = (
                "the newest batch is incomplete; it was never acknowledged, and the next start cuts it"
                if self.report.process is None
                else "the newest batch is incomplete; the running node may be writing it"
            )
            self._note(f"{directory}/{names[-1]}", problem, replay.end)
        recovered = replay.finish()
        if recovered.memberships:
            log.configuration = decode_configuration(payload_of(recovered.memberships[-1]))
        return recovered

    def _describe(self, log: LogReport, replay: Replay) -> None:
        """Fill in the log report from the part of the log that could be replayed."""
        index = replay.index
        log.first_index, log.last_index = max(index.first_index, replay.mark.index + 1), index.last_index
        log.terms, log.batch = replay.terms, replay.batch
        log.hard_state, log.mark = replay.hard_state, replay.mark
        places = {os.path.basename(path): (first, last) for path, first, last in index.places()}
        for segment in log.segments:
            first, last = places.get(segment.name, (1, 0))
            if first <= last:
                segment.first_index, segment.last_index = first, last
                segment.first_term, segment.last_term = _term(log.terms, first), _term(log.terms, last)

    def _name_entries(self, recovered: Recovered) -> None:
        log, start, directory = self.report.log, self.report.start, f"{self._group}/wal"
        if log is None or start is None:
            return
        first = max(start.commit + 1, recovered.first_index)
        last = min(recovered.last_index, first + TAIL_MAX - 1)
        try:
            log.verdicts = [found for entry in recovered.appliers if (found := verdict_of(entry))]
            log.tail = [summarize(entry) for entry in read_entries(directory, self._index, first, last)]
        except DataError as error:
            self._damage(error)
        except (LocalFault, ProtocolError) as error:
            self._damage(DataError(directory, None, str(error), REPLACE))

    # ----------------------------------------------------------------- state

    def _state(self, directory: str) -> tuple[StateReport | None, bool]:
        """Describe a state, if there is one. The second result is False if it is corrupt or unreadable."""
        pointer = f"{directory}/{POINTER}"
        names = OsFiles().list(directory)
        try:
            data = read_file(pointer, POINTER_BYTES_MAX) if POINTER in names else None
            current = read_pointer(pointer, data, names)
        except DataError as error:
            self._damage(error)
            return None, False
        if data is None:
            return None, True  # there is no state yet; the first start creates it
        state = StateReport(current.path, current.installed)
        try:
            with open_state(current) as store:
                state.bookkeeping = metadata = None if store is None else store.metadata
                sizes = [entry.stat().st_size for entry in os.scandir(current.path) if entry.is_file()]
                state.files, state.size = len(sizes), sum(sizes)
            state.shards = decode_map(metadata.shards) if metadata and metadata.shards else None
        except msgspec.MsgspecError as error:
            self._damage(DataError(current.path, None, f"the shard map can't be read: {error}", REPLACE))
            return state, False
        except DataError as error:
            self._damage(DataError(current.path, None, error.problem, error.remedy))
            return state, False
        except LocalFault as error:
            remedy = "Start the version of BalsaDB that wrote it"
            self._damage(DataError(current.path, None, str(error), remedy))
            return state, False
        except FileNotFoundError:
            return state, True
        if metadata is not None and metadata.configuration:
            state.configuration = decode_configuration(metadata.configuration)
        return state, True

    def _fit(self, recovered: Recovered) -> None:
        state = self.report.state
        metadata = None if state is None else state.bookkeeping
        installed = 0 if state is None else state.installed
        try:
            begun = fit(_NoRestart(), recovered, f"{self._group}/wal", metadata, installed)
        except DataError as error:
            self._damage(error)
            return
        index = 0 if metadata is None else metadata.index
        newest = None if state is None else state.configuration
        if begun.memberships:
            newest = decode_configuration(payload_of(begun.memberships[-1]))
        self.report.start = Start(
            last_index=begun.last_index,
            last_time_ms=max(begun.last_time_ms, 0 if metadata is None else metadata.log_time_ms),
            last_term=begun.terms[-1][1] if begun.terms else 0,
            commit=max(begun.hard_state.commit, index),
            configuration=newest,
            stateless=index < begun.first_index - 1,
        )
        if index < recovered.first_index - 1:
            problem = f"the state ends at entry {index} and the log begins at {recovered.first_index}"
            path, meta = f"{self._group}/state", self.report.meta
            # In a single-node cluster, no peer can send a snapshot.
            if meta is not None and not (meta.joined or meta.met or "," in meta.cluster_text):
                self._damage(DataError(path, None, problem, "Put the state back: no other node has it"))
            else:
                self._note(path, problem + "; the node fetches the state from the others")
        elif index > recovered.last_index:
            self._note(
                f"{self._group}/wal", f"the next start drops the log: the state of entry {index} replaces it"
            )

    # ------------------------------------------------------------- left over

    def _left_overs(self, directory: str) -> None:
        files = OsFiles()
        paths = [
            f"{directory}/{name}" for name in ("META.tmp", "restoring", SPLIT_TEMPORARY, SPLIT_OLD, "group-0")
        ]
        left = [path for path in paths if path != self._group and files.exists(path)]
        wal, states = f"{self._group}/wal", f"{self._group}/state"
        left += [f"{wal}/{name}" for name in files.list(wal) if name.endswith(".tmp")]
        current = "" if self.report.state is None else os.path.basename(self.report.state.path)
        left += [
            f"{states}/{name}"
            for name in files.list(states)
            if name not in (POINTER, current) and not (name == "1" and not current)
        ]
        for name in ("incoming", "outgoing"):
            left += [f"{self._group}/{name}/{inner}" for inner in files.list(f"{self._group}/{name}")]
        self.report.left_over = left


def _term(terms: tuple[tuple[Index, Term], ...], index: Index) -> Term:
    return next((term for first, term in reversed(terms) if first <= index), 0)


def _holder(path: str) -> int | None:
    """Return the pid that holds the lock at `path`, from /proc/locks where that exists.

    Taking the lock to test it could make a starting node fail, as if another node were running.
    """
    try:
        inode = os.stat(path).st_ino
        with open("/proc/locks") as locks:
            for line in locks:
                words = line.split()
                if words[1] == "FLOCK" and words[3] == "WRITE" and words[5].rpartition(":")[2] == str(inode):
                    return int(words[4])
    except OSError, IndexError, ValueError:
        pass
    return None
