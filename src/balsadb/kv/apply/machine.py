"""The replicated state machine: it applies entries in log order and returns replies.

`apply_*` depends only on the state and the entry: no clock, randomness, node setting or set iteration order
(rule S4). So two machines that applied the same entries hold the same state.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, repeat, takewhile
from typing import Final

from balsadb.errors import InvariantError, LocalFault
from balsadb.kv.apply import active_expiry
from balsadb.kv.apply.acl import Users
from balsadb.kv.apply.blocking import ANY_KIND, BlockedOn
from balsadb.kv.apply.execution import run_batch
from balsadb.kv.apply.expiring_keys import ExpiringKeys
from balsadb.kv.apply.prefetch import Needs, cold_names
from balsadb.kv.apply.reads import read_failed, run_read, run_read_transaction
from balsadb.kv.apply.runners import READS, name_of, run_inside, takes_long
from balsadb.kv.commands.key_scans import place
from balsadb.kv.protocol.batch import RUN_AS, SEQUENCE_GAP, decode_batch
from balsadb.kv.protocol.batch_types import Batch, Caller, CallerBatch, SelectedBatch
from balsadb.kv.protocol.errors import CommandFailed
from balsadb.kv.protocol.features import ROBUST, TRANSPARENT, TYPES
from balsadb.kv.protocol.limits import EXPIRED_PER_ENTRY_MAX, SESSIONS_MAX, Limits
from balsadb.kv.protocol.numbers import integer
from balsadb.kv.protocol.reply import Reply
from balsadb.kv.protocol.wrappers import run_as_database
from balsadb.kv.state import checksum
from balsadb.kv.state.change_feed import Change, ChangeFeed
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.state.digests import Digests, hash_state
from balsadb.kv.state.faults import ALL_COMMANDS, EXPIRY, EXPIRY_PAUSE_MS, EntryFailed, Fault
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.libraries import Libraries
from balsadb.kv.state.parts import WHOLE, Parts
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.state.side_effects import SideEffects
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.census import Share, count_types
from balsadb.kv.store.checkpoint import Backend, Checkpoint
from balsadb.kv.store.databases import DATABASES, Databases
from balsadb.kv.store.existence_filter import ExistenceFilter
from balsadb.kv.store.expiry_index import split_expiry_entry
from balsadb.kv.store.key_encoding import NAMED, followed, is_followed, key_prefix, unquoted
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import StateMetadata, version_of
from balsadb.kv.store.pages import LIST, SORTED_SET, Collection, Page
from balsadb.kv.store.records import VALUE, Record
from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter

_READS: Final = READS  # module-level aliases: mypyc looks up an imported name on every use
_ROBUST: Final = ROBUST

_END_OF_ENTRY: Final = 2**32
"""A position in a batch that is greater than that of any command."""
ALL_SERVED: Final = 2**62
"""A count of blocked commands to wake that means "all". Used for streams and the change feed, where one
reader takes nothing away from the others."""
CACHE_BYTES_MAX: Final = 64 * 1024 * 1024
"""The default size of the record cache. Nodes may use different sizes, because no reply depends on it."""
VIEW_CACHE_BYTES: Final = 1024 * 1024
"""The size of a read view's record cache. It needs to hold little more than a B+-tree's inner pages."""


@dataclass
class Origin:
    """The last batch applied from one node, for deduplication (rule P2)."""

    boot: int = 0
    """The boot of the node that proposed the last applied batch."""
    last: int = 0
    """Sequence number of the last applied batch, counted within `boot`."""


class Outcome:
    """The result of applying one batch."""

    __slots__ = ("boot", "node", "ran", "replies", "sequence", "stop")

    def __init__(self, node: int, boot: int, sequence: int, ran: bool, replies: list[Reply]) -> None:
        self.node = node
        """The node that proposed the batch; 0 if the payload was malformed."""
        self.boot = boot
        self.sequence = sequence
        self.ran = ran
        """False if the batch was skipped: a duplicate, out of order, malformed, or from a non-member."""
        self.replies = replies
        """One reply for each command, transaction and interleaved read; empty if the batch was skipped."""
        self.stop = 0
        """If the entry ended early, the position of the first command that did not run; otherwise 0."""


_MALFORMED: Final = Outcome(0, 0, 0, False, [])


def load_sessions(base: Backend, metadata: StateMetadata) -> Sessions:
    """Load the sessions from a storage backend; safe to call in a worker thread."""
    by_user = metadata.level >= TYPES
    return Sessions.load(base.sessions(), metadata.log_time_ms, metadata.term_time_ms, by_user)


def _plain_records(
    records: Iterator[tuple[bytes, Record]], meter: WorkMeter
) -> Iterator[tuple[bytes, tuple[object, ...]]]:
    for name, record in records:
        plain = _plain(record)
        meter.add(len(record[VALUE]) // UNIT_BYTES)
        yield unquoted(name), plain


def _plain(record: Record) -> tuple[object, ...]:
    """Return a record in the form that the digest hashes."""
    return (record[VALUE].encode(), *record[1:], True) if isinstance(record[VALUE], Page) else record


class StateMachine:
    """All replicated state, and the only ways to change it."""

    def __init__(
        self,
        members: Iterable[int],
        base: Backend | None = None,
        metadata: StateMetadata | None = None,
        cache_bytes_max: int = CACHE_BYTES_MAX,
        presence: ExistenceFilter | None = None,
    ) -> None:
        """Start from the state in `base` and `metadata`, or empty.

        `members` are the initial members of the cluster (rule P5); a stored membership overrides them.
        `cache_bytes_max` is the size of the read cache, and `presence` is the store's filter of keys known to
        be on disk.
        """
        self.applied_index = 0
        """Log index of the last entry applied; 0 before the first."""
        self.applied_term = 0
        """Term of the last entry applied."""
        self.log_time_ms = 0
        """The database's clock: the greatest time stamp of any entry applied; never decreases."""
        self.origins: dict[int, Origin] = {}
        """The last batch applied from each node, by node id; absent if there was none."""
        self.members: frozenset[int] = frozenset(members)
        """Voters and learners of the configuration in force."""
        self.configuration = b""
        """The payload of the latest MEMBERSHIP entry; empty before the first."""
        self.appliers = b""
        """The encoded list of the processes that may apply entries (`replica.appliers`), from the latest log
        entry that carried such a list."""
        self.checksum = 0
        """Running checksum of the changes made by all entries since feature level 4 (rule S10)."""
        self._checksum_buffer = bytearray()
        self._expiry_paused_ms = 0
        self._records_seen = 0
        self._running: list[list[bytes]] | None = None
        """The commands being applied, if they were reassembled from the parts of a large request."""
        self.alarms = 0
        """The number of malformed payloads that this process has seen. Not replicated."""
        self.store = CachedStore(MemoryBackend() if base is None else base, 0, cache_bytes_max, presence)
        self.sessions = Sessions()
        self.digests = Digests()
        self._space = Keyspace(self.store, self.digests, self.sessions)
        self._expiring: tuple[active_expiry.Expiring, ...] = (
            self.sessions,
            ExpiringKeys(self.store, self._space),
        )
        """Sessions and keys, in the order in which active expiry processes them."""
        self.meter = self._space.meter
        self.cursors = self._space.cursors
        self._space.inside = run_inside
        self._space.history = ChangeFeed()
        self._space.parts = Parts()
        self.users = Users()
        """The users against which clients authenticate. `roll_back` does not revert them."""
        self._space.users = self._users = self.users
        self._history = self._space.history
        self._replayed_index = 0
        """The applied index before the last `roll_back`. Until the log is replayed up to this index, commands
        use temporary copies of the users and the change feed, so that clients never see an older version of
        either."""
        self._written = self._metadata()
        """The metadata of the last checkpoint written to the backend."""
        if metadata is not None and base is not None:
            self.restore(base, metadata)

    def restore(self, base: Backend, metadata: StateMetadata, sessions: Sessions | None = None) -> None:
        """Replace all state with the stored state in `base` and `metadata`.

        Pass `sessions` if they were already read with `load_sessions`.
        """
        self._use_own()
        self._load(base, metadata, sessions)

    def roll_back(self) -> None:
        """Revert to the last checkpoint on disk after `EntryFailed`. No checkpoint may be in progress."""
        self._replayed_index = max(self._replayed_index, self.applied_index)
        self._space.users = self._users = Users()
        self._space.history = ChangeFeed()
        self._load(self.store.base, self._written, None)
        self._end_replay()

    def _end_replay(self) -> None:
        if self.applied_index >= self._replayed_index:
            self.users.load(self._users.data)
            self._use_own()

    def _use_own(self) -> None:
        self._space.users = self._users = self.users
        self._space.history, self._replayed_index = self._history, 0
        self._space.recover()

    def _load(self, base: Backend, metadata: StateMetadata, sessions: Sessions | None) -> None:
        self._written = metadata
        self.store.restore(base, metadata.keys)
        self.appliers, self.checksum = metadata.appliers, metadata.checksum
        self._expiry_paused_ms = metadata.expiry_paused_ms
        self.applied_index = metadata.index
        self.applied_term = metadata.term
        self.log_time_ms = metadata.log_time_ms
        self.members = frozenset(metadata.members)
        self.configuration = metadata.configuration
        self.origins = {node: Origin(boot, last) for node, boot, last in metadata.origins}
        self.digests.load(metadata.digests)
        self._users.load(metadata.users)
        self._space.set_level(metadata.level)
        self._space.ahead_ms = metadata.ahead_ms
        self._space.scripts.load(metadata.scripts)
        self._space.libraries = Libraries(metadata.libraries)
        self._space.settings = ClusterSettings(metadata.settings)
        self._space.index, self._space.position = metadata.index, _END_OF_ENTRY
        self._space.history.begin(metadata.index)
        self._space.choose_events(metadata.events)
        self._space.databases.load(metadata.databases, metadata.births, metadata.kinds)
        self._space.databases.load_usage(metadata.usage, self.settings.memory.limited())
        self._space.effects.clear()
        self.sessions = load_sessions(base, metadata) if sessions is None else sessions
        self._space.sessions, self._space.parts = (
            self.sessions,
            Parts(() if self._space.streams and sessions is not None else base.parts()),
        )
        self._space.recover()
        self._space.check_memory()
        self._expiring = (self.sessions, *self._expiring[1:])
        self._pass_time()

    def scale_limits(self, limits: Limits) -> None:
        """Override the newest feature level's command limits, for tests. All replicas need equal values."""
        self._space.newest_limits = limits
        self._space.set_level(self.level)

    def freeze(self) -> Checkpoint:
        """Capture the changes since the last checkpoint, and the metadata, in a new checkpoint (rule C2)."""
        self._space.settle_ttls()
        checkpoint = self.store.freeze(self._metadata())
        self.store.keep_headers(self.databases.counts_bytes)
        checkpoint.sessions = self.sessions.freeze()
        checkpoint.parts = self._space.parts.freeze()
        return checkpoint

    def written(self, checkpoint: Checkpoint) -> None:
        """Record that the oldest unwritten checkpoint is now on disk."""
        self.store.written(checkpoint)
        self._written = checkpoint.metadata

    def _metadata(self) -> StateMetadata:
        level, databases = self.level, self._space.databases
        return StateMetadata(
            version=version_of(self._users.data, max(level, ROBUST) if self.appliers else level),
            index=self.applied_index,
            term=self.applied_term,
            log_time_ms=self.log_time_ms,
            members=tuple(sorted(self.members)),
            configuration=self.configuration,
            origins=tuple(sorted((node, row.boot, row.last) for node, row in self.origins.items())),
            digests=tuple(self.digests.kept.items()),
            term_time_ms=self.sessions.term_ms,
            users=self._users.data,
            level=level,
            databases=databases.plain() if level else (),
            births=databases.last_id if level else 0,
            ahead_ms=self.ahead_ms,
            scripts=self._space.scripts.plain(),
            libraries=self._space.libraries.kept,
            events=self._space.classes,
            kinds=tuple(databases.kinds) if level else (),
            checksum=self.checksum,
            appliers=self.appliers,
            expiry_paused_ms=self._expiry_paused_ms,
            settings=self.settings.changed,
            usage=databases.usage() if level >= ROBUST else None,
        )

    @property
    def settings(self) -> ClusterSettings:
        """The settings that CONFIG SET changes for the whole cluster."""
        return self._space.settings

    @property
    def databases(self) -> Databases:
        """The generation, size and counts of each database. Callers must not change them."""
        return self._space.databases

    @property
    def programs(self) -> tuple[int, int, int]:
        """Return how many scripts, libraries and functions there are."""
        kept = self._space.libraries.kept
        return len(self._space.scripts), len(kept), sum(len(one.functions) for one in kept)

    @property
    def changed_keys(self) -> int:
        """Number of keys and sessions that changed since the newest checkpoint."""
        return len(self.store.buffer.changes) + self.sessions.changed

    @property
    def changed_bytes(self) -> int:
        """Bytes of keys, values and sessions written since the newest checkpoint."""
        return self.store.buffer.changed_bytes + self.sessions.changed_bytes

    @property
    def part_counts(self) -> list[tuple[int, int]]:
        """The number of stored parts of large requests, as (origin, count)."""
        return self._space.parts.counts()

    @property
    def parts_changed(self) -> bool:
        """Tell whether a part of a large request was added or deleted since the newest checkpoint."""
        return self._space.parts.has_changes

    @property
    def level(self) -> int:
        """The feature level on which the members have agreed (`kv.protocol.features`)."""
        return self._space.level

    @property
    def events(self) -> int:
        """The enabled classes of keyspace events (`kv.protocol.event_classes`)."""
        return self._space.classes

    @property
    def ahead_ms(self) -> int:
        """How many milliseconds log time is ahead of wall-clock time; negative if it lags."""
        return self._space.ahead_ms

    def __len__(self) -> int:
        """Return the number of keys in all databases."""
        return len(self.store) - sum(self._space.databases.pages)

    @property
    def keys_about(self) -> int:
        """The number of keys, estimated without reading the disk (`KeyCount.estimate`)."""
        return self.store.key_count.estimate - sum(self._space.databases.pages)

    @property
    def keys_by_database(self) -> tuple[int, ...]:
        """The estimated number of keys in each database."""
        records, databases = self.store.key_count.estimate, self._space.databases
        return tuple([databases.size(database, records) for database in range(DATABASES)])

    @property
    def expiring_by_database(self) -> tuple[int, ...]:
        """The estimated number of keys with a TTL in each database."""
        databases, ended = self._space.databases, self.store.key_count.ended_ttls
        rows = zip(databases.generations, databases.volatile, self.keys_by_database, strict=True)
        return tuple([min(keys, count if generation else count - ended) for generation, count, keys in rows])

    @property
    def keys_by_type(self) -> dict[str, int]:
        """The estimated number of keys of each type."""
        return self._space.databases.by_type(self.store.key_count.estimate)

    def keys(self, database: int = 0) -> Iterator[bytes]:
        """Yield all keys of a database in byte order."""
        generation = self._space.databases.generations[database]
        if not generation:
            for name in takewhile(lambda name: name < NAMED, self.store):
                yield unquoted(name)
            return
        prefix = key_prefix(generation)
        for name in self.store:
            if name.startswith(prefix):
                yield name[len(prefix) :]

    def _all_records(self, meter: WorkMeter) -> Iterator[tuple[bytes, Record]]:
        for item in self.store.sorted_items(meter):
            self._records_seen += 1
            meter.add(1 + len(item[1][VALUE]) // UNIT_BYTES)
            yield item

    @property
    def progress(self) -> tuple[int, int, int]:
        """A value that changes with each command applied and each record read, so that a slow apply can be
        told from a stuck one."""
        return self.applied_index, self.meter.commands, self._records_seen + self.store.base_reads

    def count_types(self) -> list[Share]:
        """Count keys, elements and bytes by database and type, with a full scan."""
        return count_types(self._all_records(WorkMeter()), self._space.databases)

    # ----------------------------------------------------------------- entries

    def apply_commands(
        self,
        index: int,
        term: int,
        time_ms: int,
        payload: bytes,
        reads: Sequence[tuple[int, list[bytes]]] = (),
        batch: Batch | None = None,
        skips: tuple[int, ...] = (),
    ) -> Outcome:
        """Apply a COMMANDS entry, even a malformed one. `batch` is the payload, if already decoded.

        `reads` are this node's interleaved reads (rule P6), as (position in the batch, argument vector) in
        ascending order. Each runs right before the command at its position, or at the end. Reads change
        nothing, so they may differ between replicas. `skips` are the positions that verdicts say to skip
        (rule S9).

        Raises UnknownFormat if this version can't decode the payload, and EntryFailed if a command raises.
        """
        batch = batch or decode_batch(payload)
        self._advance(index, term, time_ms, skips)
        try:
            outcome = self._run(payload, reads, batch)
        except Exception as error:
            position = self._space.position
            command = "" if batch is None else self._name_at(self._running or batch.commands, position)
            self._running = None
            raise self._failed(error, position, command) from error
        self._end(outcome.ran)
        return outcome

    def _run(self, payload: bytes, reads: Sequence[tuple[int, list[bytes]]], batch: Batch | None) -> Outcome:
        if batch is None:
            self.alarms += 1  # skip a malformed payload, since raising would stop every replica (rule S4)
            return _MALFORMED
        if not self._admit(batch):
            return Outcome(batch.node, batch.boot, batch.sequence, False, [])
        space, commands = self._space, batch.commands
        space.origin, size = batch.node, len(payload)
        in_parts = len(commands) == 1 and len(commands[0]) == 3 and commands[0][0] == WHOLE
        if in_parts and space.level >= _ROBUST:
            commands = self._running = self._join_parts(commands[0])
            self.sessions.newest.enter(b"", commands)
        else:
            self.sessions.newest.enter(payload)
        askers: Sequence[Caller] = batch.askers if isinstance(batch, (CallerBatch, SelectedBatch)) else ()
        replies = run_batch(space, commands, reads, askers, size)
        outcome = Outcome(batch.node, batch.boot, batch.sequence, True, replies)
        if space.stop < len(commands) or space.halted:
            # The entry ended early. Reject the origin's later batches, so that they don't overtake the
            # commands that did not run.
            outcome.stop = space.stop
            self.origins[batch.node].last += SEQUENCE_GAP
        elif in_parts:
            space.parts.drop(batch.node)
        if in_parts:
            self._running = None
            self.sessions.newest.enter(b"")
        return outcome

    def _join_parts(self, argv: list[bytes]) -> list[list[bytes]]:
        """Reassemble a large request from its parts, for `RAFT.WHOLE count start`; empty if malformed."""
        space = self._space
        commands = space.parts.commands(space.origin, integer(argv[1]) or 0, space.meter)
        if commands is None:
            if space.level < TRANSPARENT or space.parts.count(space.origin):  # or else they were abandoned
                self.alarms += 1
            return []
        del commands[: max(0, integer(argv[2]) or 0)]
        return commands

    def _name_at(self, commands: list[list[bytes]], position: int) -> str:
        """Return the name of the command that raised an exception, such as `SET` or `SET in EXEC`."""
        name = name_of(commands[position]) if position < len(commands) else "unknown"
        inner = self._space.inner_position
        if name == "EXEC" and position < inner < len(commands):
            return f"{name_of(commands[inner])} in EXEC"
        return name

    def _failed(self, error: Exception, position: int, command: str) -> Exception:
        """Mark the current entry as not applied, and return the exception to raise for it."""
        if isinstance(error, LocalFault):
            raise error
        return EntryFailed(Fault(self.applied_index + 1, position, command, error))

    def _end(self, ran: bool) -> None:
        """Finish an entry: add its changes to the running checksum, and compute a requested digest."""
        space, sessions = self._space, self.sessions
        try:
            if space.level >= _ROBUST:
                # Sessions, scripts and users enter the checksum only by their counts and sizes.
                programs = len(space.scripts), len(space.libraries.kept), len(self._users.data)
                space.effects.append(
                    (ran, space.skips, len(sessions), sessions.bytes, programs, space.classes)
                )
                self.checksum = checksum.extend(self.checksum, space.effects, self._checksum_buffer)
            space.effects.clear()
            if self.digests.wanted:
                self.digests.fulfil(space.index, self._digest(space.index, space.meter))
        except Exception as error:
            raise self._failed(error, ALL_COMMANDS, "the end of the entry") from error
        self.applied_index = space.index
        if self._replayed_index:
            self._end_replay()

    @property
    def spent(self) -> int:
        """Bytes of writes and replies of the last COMMANDS entry, including its interleaved reads."""
        return self._space.spent + self._space.read_bytes

    def take_steps(self) -> int:
        """Return how many Lua interpreter steps scripts have run since the last call."""
        scripts = self._space.scripts
        steps, scripts.steps = scripts.steps, 0
        return steps

    def take_lines(self) -> Sequence[tuple[int, bytes]]:
        """Return the `redis.log` lines that scripts have written since the last call, as (level, text)."""
        scripts = self._space.scripts
        if not scripts.lines:
            return ()
        lines, scripts.lines = scripts.lines, []
        return lines

    def takes_long(self, commands: list[list[bytes]]) -> bool:
        """Tell whether any command runs a script that was slow before or has not yet run on this node."""
        return takes_long(self._space, commands)

    def cold_keys(
        self,
        payload: bytes,
        reads: Sequence[tuple[int, list[bytes]]] = (),
        batch: Batch | None = None,
        needs: Needs | None = None,
    ) -> list[bytes]:
        """Return the storage keys to prefetch for a payload and its reads; also add them to `needs`."""
        batch = batch or decode_batch(payload)
        found: list[bytes] = []
        done = 0
        if batch is not None:
            for asker in batch.askers if isinstance(batch, SelectedBatch) else ():
                found += cold_names(self._space, batch.commands[done : asker.start], 0, needs)
                done = asker.start + asker.count
                found += cold_names(self._space, batch.commands[asker.start : done], asker.database, needs)
            found += cold_names(self._space, batch.commands[done:], 0, needs)
        return found + self.cold_keys_of([argv for _, argv in reads], needs)

    def cold_keys_of(self, commands: Sequence[list[bytes]], needs: Needs | None = None) -> list[bytes]:
        """Return the storage keys to prefetch for read commands; also add them to `needs`."""
        return cold_names(self._space, commands, 0, needs)

    @property
    def next_deadline_ms(self) -> int | None:
        """A lower bound of the next expiry time, in log time; None if nothing expires (rule S6)."""
        deadline_ms = active_expiry.next_deadline_ms(self._expiring)
        return None if deadline_ms is None else max(deadline_ms, self._expiry_paused_ms)

    def cold_deadlines(self, time_ms: int) -> bytes | None:
        """Return where to start prefetching the expiry index for a log entry with log time `time_ms`.

        None if the part of the index that the entry needs is already in memory (rule R5).
        """
        return self.store.deadlines.unknown(time_ms, EXPIRED_PER_ENTRY_MAX)

    def cold_slices(self, commands: Sequence[list[bytes]]) -> list[tuple[bytes, int]]:
        """Return the (start, count) key ranges to prefetch for SCAN and KEYS; empty if all is cached."""
        if self.store.table.complete:
            return []
        return [found for argv in commands if (found := place(argv, self._space)) is not None]

    def cold_due_keys(self, time_ms: int, entries: int) -> list[bytes]:
        """Return the uncached keys that expire by `time_ms`, for prefetching.

        Each log entry expires a limited number of keys, so the result covers only the next `entries` entries.
        """
        store = self.store
        next_ms = store.deadlines.next_ms
        if next_ms is None or next_ms > time_ms:
            return []
        due = store.deadlines.known_due(time_ms, entries * EXPIRED_PER_ENTRY_MAX)
        return [name for entry in due for name in split_expiry_entry(entry)[1] if not store.has_header(name)]

    @property
    def observed(self) -> SideEffects:
        """What applying entries has produced for this node's clients, such as messages and changed keys."""
        return self._space.observed

    def names_of(self, awaited: BlockedOn) -> list[bytes]:
        """Return the storage keys on which a command is blocked."""
        self._space.select(awaited.database)
        names = [self._space.name(key) for key in awaited.keys]
        if awaited.prefix is not None:
            names.append(followed(self._space.generation, awaited.prefix))
        self._space.select(0)
        return names

    def changed_since(self, name: bytes, revision: tuple[int, int]) -> bool:
        """Tell whether a record was last changed after `revision`, which is (log index, position)."""
        cell = None if is_followed(name) else self.store.peek(name)
        return cell is not None and (cell.index, cell.position) > revision

    def offer(self, name: bytes) -> tuple[int, int]:
        """Return a key's collection type and how many of the commands blocked on the key can be woken.

        The result is (0, 0) if the key is missing or holds a string.
        """
        if is_followed(name):
            return ANY_KIND, ALL_SERVED
        record = self.store.get(name)
        if record is None or not isinstance(record[VALUE], Collection):
            return 0, 0
        kind = record[VALUE].kind
        return kind, record[VALUE].count if kind in (LIST, SORTED_SET) else ALL_SERVED

    def has_followed(self, index: int) -> bool:
        """Tell whether this node has recorded every change after log index `index` for the change feed."""
        return index >= self._space.history.began

    def keep_changes(self) -> list[Change]:
        """Add the changes of the last entry to the change feed, and return them."""
        return self._space.history.add(self.applied_index, self.observed, self.store)

    def apply_empty(
        self, index: int, term: int, time_ms: int, appliers: bytes = b"", skips: tuple[int, ...] = ()
    ) -> None:
        """Apply a log entry without commands (NOOP or CLOCK). Raises EntryFailed."""
        self._advance(index, term, time_ms, skips)
        self.appliers = appliers or self.appliers
        self._end(False)

    def apply_membership(
        self,
        index: int,
        term: int,
        time_ms: int,
        members: tuple[int, ...],
        removed: tuple[int, ...],
        payload: bytes,
        skips: tuple[int, ...] = (),
    ) -> None:
        """Apply a MEMBERSHIP entry: `members` are the voters and learners; `removed` can never rejoin."""
        self._advance(index, term, time_ms, skips)
        self.members = frozenset(members)
        self.configuration = payload
        for node in removed:
            self.origins.pop(node, None)  # a removed node needs no deduplication state (rule P5)
            self._space.parts.drop(node)
        self._end(False)

    def _advance(self, index: int, term: int, time_ms: int, skips: tuple[int, ...]) -> None:
        if index != self.applied_index + 1 or term < self.applied_term:
            raise InvariantError(
                f"entry {index} of term {term} was to be applied after entry {self.applied_index} of term "
                f"{self.applied_term}"
            )
        self._space.skips = skips
        expires = len(skips) == 0 or EXPIRY not in skips
        try:
            if expires and term > self.applied_term:
                # A new Raft term restarts the TTL of all sessions (rule S6). Remove the expired ones first,
                # because their clients may already have been told that they expired.
                self.sessions.expire(index, self.log_time_ms, SESSIONS_MAX)
            if time_ms > self.log_time_ms:
                self.log_time_ms = time_ms
            self.sessions.clock(self.log_time_ms, term > self.applied_term)
            self.applied_term = term
            self._space.index, self._space.position = index, 0
            # Expired keys are removed only here: at the start of every log entry, before its commands.
            if not expires:
                self._expiry_paused_ms = self.log_time_ms + EXPIRY_PAUSE_MS
            elif self.log_time_ms >= self._expiry_paused_ms:
                active_expiry.expire(self._expiring, index, self.log_time_ms)
                if self._space.databases.counts_bytes:
                    self._space.check_memory()
        except Exception as error:
            raise self._failed(error, EXPIRY, "expiry") from error
        self.observed.disown()
        self._pass_time()

    def _pass_time(self) -> None:
        next_ms = self.store.deadlines.next_ms
        self._space.pass_time(self.log_time_ms, next_ms is not None and next_ms <= self.log_time_ms)

    def _admit(self, batch: Batch) -> bool:
        """Tell whether a batch is its origin's next one and may run; if so, record its sequence number.

        Each batch runs once, in its origin's order (rule P2).
        """
        if batch.node not in self.members:
            return False  # batches of non-members are skipped (rule P5)
        origin = self.origins.get(batch.node)
        if origin is None:
            origin = Origin()
        follows = batch.boot == origin.boot and batch.sequence == origin.last + 1
        begins = batch.boot > origin.boot and batch.sequence == 1
        if not (follows or begins):
            return False
        if begins:
            self._space.parts.drop(batch.node)
        origin.boot, origin.last = batch.boot, batch.sequence
        self.origins[batch.node] = origin
        return True

    # ------------------------------------------------------------------- reads

    def tell_time(self, clock_ms: int) -> None:
        """Set the leader's clock reading, from which later reads compute a remaining TTL (rule S6).

        Only reported times depend on this reading: whether a key exists depends on log time alone.
        """
        self._space.now_ms = max(clock_ms, self.log_time_ms)

    def read(self, argv: list[bytes]) -> Reply:
        """Answer a read-only command from the current state."""
        runner = _READS.get(argv[0]) if argv else None
        try:
            if runner is not None and runner[1] <= len(argv) <= runner[2] and not self._space.events:
                return runner[0](self._space, argv)
            return run_read(self._space, argv)
        except CommandFailed as refused:
            return refused.refusal
        except Exception as error:
            return read_failed(self._space, argv, error)

    def read_transaction(self, commands: Sequence[list[bytes]]) -> Reply:
        """Answer a read-only transaction."""
        return run_read_transaction(self._space, commands)

    def digest(self, meter: WorkMeter | None = None) -> bytes:
        """Return the hex digest of all replicated state."""
        return self._digest(self.applied_index, meter or WorkMeter())

    def open_view(self, with_sessions: bool) -> StateMachine:
        """Return a machine on a read view of the last written checkpoint, for one long read (rule R6)."""
        base = self.store.base.view()
        view = StateMachine((), None, None, VIEW_CACHE_BYTES)
        view._space.newest_limits, view._space.streams = self._space.newest_limits, True
        view.restore(base, self._written, None if with_sessions else Sessions())
        view._space.random_reads = self._space.random_reads
        view._space.events = 0  # `keymiss` was published before the read moved to this read view
        return view

    def abort_read(self) -> None:
        """Reset the per-command state after the work meter has interrupted a read."""
        self._space.recover()

    def read_long(self, argv: list[bytes]) -> Reply:
        """Answer a read on a read view. Its database stays selected, for the chunks of a streamed reply."""
        reply = self.read(argv)
        self._space.select(run_as_database(argv) if argv[0] == RUN_AS else 0)
        return reply

    def _digest(self, index: int, meter: WorkMeter) -> bytes:
        header: tuple[object, ...] = (
            index,
            self.applied_term,
            self.log_time_ms,
            sorted(self.members),
            self.configuration,
            sorted((node, origin.boot, origin.last) for node, origin in self.origins.items()),
            list(self.digests.kept.items()),
            len(self.store),
            self.sessions.term_ms,
            len(self.sessions),
        )
        if self._users.data:  # omit an empty user list, so that versions without ACL get the same digest
            header = (*header, self._users.data)
        if self.level:
            databases = self._space.databases
            state = databases.plain(), databases.last_id, self.ahead_ms, self._space.scripts.plain()
            header = (*header, self.level, *state, *self._space.libraries.kept)
        if self.checksum or self.appliers:
            header = (*header, self.checksum, self.appliers, self._expiry_paused_ms)
        if self.events:
            header = (*header, self.events)
        header = (*header, *self.settings.changed)
        if self.level >= ROBUST:
            self._space.settle_ttls()  # `len(self.store)` has checked all blind writes
            header = (*header, self._space.databases.usage())
        if parts := self._space.parts.counts():
            header = (*header, parts)
        items = chain(_plain_records(self._all_records(meter), meter), self.sessions.sorted_items())
        return hash_state(header, chain(items, zip(self.store.deadlines, repeat(None))), meter)
