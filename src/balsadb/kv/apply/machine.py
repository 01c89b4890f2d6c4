"""The replicated state machine: it applies entries in log order and returns replies.

`apply_*` depends only on the state and the entry: no clock, randomness, node setting or set iteration order
(rule S4). So two machines that applied the same entries hold the same state.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, repeat
from typing import Final

from balsadb.errors import InvariantError, LocalFault
from balsadb.kv.apply import active_expiry
from balsadb.kv.apply.acl import Users
from balsadb.kv.apply.blocking import AwaitedKeys
from balsadb.kv.apply.cold_keys import ColdKeys
from balsadb.kv.apply.execution import Execution
from balsadb.kv.apply.expiring_keys import ExpiringKeys
from balsadb.kv.apply.read_view import ReadView
from balsadb.kv.apply.reads import read_failed, run_read, run_read_transaction
from balsadb.kv.apply.runners import READS, name_of, run_inside, takes_long
from balsadb.kv.apply.statistics import Statistics
from balsadb.kv.apply.stored import Fields, Safeguards, StoredState, all_parts
from balsadb.kv.protocol.batch import SEQUENCE_GAP, decode_batch
from balsadb.kv.protocol.batch_types import Batch, Caller, CallerBatch, SelectedBatch
from balsadb.kv.state.change_feed import ChangeFeed
from balsadb.kv.state.digests import hash_state
from balsadb.kv.state.faults import ALL_COMMANDS, EXPIRY, EXPIRY_PAUSE_MS, EntryFailed, Fault
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.parts import WHOLE
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.state.shared import SharedState
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.census import Share, count_types
from balsadb.kv.store.checkpoint import Backend, Checkpoint
from balsadb.kv.store.existence_filter import ExistenceFilter
from balsadb.kv.store.key_encoding import unquoted
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import StateMetadata, state_version
from balsadb.kv.store.pages import Page
from balsadb.kv.store.records import VALUE, Record
from balsadb.kv.store.store_view import CACHE_BYTES
from balsadb.kv.store.work_meter import UNIT_BYTES, WorkMeter
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.limits import SESSIONS_MAX, Limits
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import Reply

_READS: Final = READS  # module-level aliases: mypyc looks up an imported name on every use

_END_OF_ENTRY: Final = 2**32
"""A position in a batch that is greater than that of any command."""
CACHE_BYTES_MAX: Final = 64 * 1024 * 1024
"""The default size of the record cache. Nodes may use different sizes, because no reply depends on it."""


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
        """One reply for each command, transaction and interleaved read.

        Empty if the batch was skipped, or if it refers to the parts of a large request that are gone.
        """
        self.stop = 0
        """If the entry ended early, the position of the first command that did not run; otherwise 0."""


_MALFORMED: Final = Outcome(0, 0, 0, False, [])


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
        read_seed: int = 0,
    ) -> None:
        """Start from the state in `base` and `metadata`, or empty.

        `members` are the initial members of the cluster (rule P5); a stored membership overrides them.
        `cache_bytes_max` is the size of the read cache, and `presence` is the store's filter of keys known to
        be on disk. `read_seed` makes the random results of reads differ from those of other nodes.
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
        self._records_seen = 0
        self._running: list[list[bytes]] | None = None
        """The commands being applied, if they were reassembled from the parts of a large request."""
        self.alarms = 0
        """The number of malformed payloads that this process has seen. Not replicated."""
        self.store = CachedStore(MemoryBackend() if base is None else base, 0, cache_bytes_max, presence)
        self.users = Users()
        """The users against which clients authenticate. `roll_back` does not revert them."""
        self._history = ChangeFeed()
        self._space = space = Keyspace(self.store, SharedState(self.users, history=self._history), run_inside)
        self._reader = reader = space.make_reader(read_seed)
        self.execution = Execution(space, reader)
        self._expiring: tuple[active_expiry.Expiring, ...] = (
            space.state.sessions,
            ExpiringKeys(self.store, space),
        )
        """Sessions and keys, in the order in which active expiry processes them."""
        self.safeguards = Safeguards()
        self._parts = all_parts(self.safeguards)
        self.cold = ColdKeys(reader)
        self.awaited = AwaitedKeys(reader)
        self.statistics = Statistics(reader)
        self.state = space.state
        """Sessions, scripts, settings and all else besides the keys. Callers must not change it."""
        self.meter = space.meter
        self.features = space.features
        self.databases = space.databases
        """The generation, size and counts of each database. Callers must not change them."""
        self.observed = space.observed
        """What applying entries has produced for this node's clients, such as messages and changed keys."""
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
        self._space.change_state(users=Users(), history=ChangeFeed())
        self._load(self.store.base, self._written, None)
        self._end_replay()

    def _end_replay(self) -> None:
        if self.applied_index >= self._replayed_index:
            self.users.load(self.state.users.data)
            self._use_own()
            self._publish()

    def _use_own(self) -> None:
        self._space.change_state(users=self.users, history=self._history)
        self._replayed_index = 0

    def _load(self, base: Backend, metadata: StateMetadata, sessions: Sessions | None) -> None:
        space = self._space
        self._written = metadata
        self.applied_index = metadata.index
        self.applied_term = metadata.term
        self.log_time_ms = metadata.log_time_ms
        self.members = frozenset(metadata.members)
        self.configuration = metadata.configuration
        self.origins = {node: Origin(boot, last) for node, boot, last in metadata.origins}
        space.index = metadata.index
        space.position = _END_OF_ENTRY
        space.state.history.begin(metadata.index)
        source = StoredState(base, metadata, sessions)
        for part in self._parts:
            part.load(space, source)
        space.checksum_input.clear()
        space.recover()
        space.check_memory()
        self._expiring = (space.state.sessions, *self._expiring[1:])
        self._pass_time()
        self._reader.recover()
        self._publish()

    def scale_limits(self, limits: Limits) -> None:
        """Override the newest feature level's command limits, for tests. All replicas need equal values."""
        self.features.newest_limits = limits
        self.features.set_level(self.level)

    def freeze(self) -> Checkpoint:
        """Capture the changes since the last checkpoint, and the metadata, in a new checkpoint (rule C2)."""
        self._space.settle_ttls()
        checkpoint = self.store.freeze(self._metadata())
        self.store.keep_headers(self.databases.counts_bytes)
        for part in self._parts:
            part.freeze(self._space, checkpoint)
        return checkpoint

    def written(self, checkpoint: Checkpoint) -> None:
        """Record that the oldest unwritten checkpoint is now on disk."""
        self.store.written(checkpoint)
        self._written = checkpoint.metadata

    def _metadata(self) -> StateMetadata:
        fields: Fields = {}
        for part in self._parts:
            fields.update(part.fields(self._space))
        return StateMetadata(
            version=state_version(self.level),
            index=self.applied_index,
            term=self.applied_term,
            log_time_ms=self.log_time_ms,
            members=tuple(sorted(self.members)),
            configuration=self.configuration,
            origins=tuple(sorted((node, row.boot, row.last) for node, row in self.origins.items())),
            **fields,
        )

    def _publish(self) -> None:
        """Let reads, and all other code outside of entries, see the current state."""
        self.state = self._space.state
        self._reader.catch_up(self._space)

    @property
    def checksum(self) -> int:
        """The running checksum (rule S10)."""
        return self.safeguards.checksum

    @property
    def changed_keys(self) -> int:
        """Number of keys and sessions that changed since the newest checkpoint."""
        return len(self.store.buffer.changes) + self._space.state.sessions.changed

    @property
    def changed_bytes(self) -> int:
        """Bytes of keys, values and sessions written since the newest checkpoint."""
        return self.store.buffer.changed_bytes + self._space.state.sessions.changed_bytes

    @property
    def level(self) -> int:
        """The feature level on which the members have agreed (`kv.protocol.features`)."""
        return self._space.features.level

    def __len__(self) -> int:
        """Return the number of keys in all databases."""
        return max(0, len(self.store) - sum(self._space.databases.pages))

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
        if in_parts and space.features.large_requests:
            commands = self._running = self._join_parts(commands[0])
            self._space.state.sessions.newest.enter(b"", commands)
            reads = reads if commands else ()
        else:
            self._space.state.sessions.newest.enter(payload)
        askers: Sequence[Caller] = batch.askers if isinstance(batch, (CallerBatch, SelectedBatch)) else ()
        execution = self.execution
        outcome = Outcome(
            batch.node, batch.boot, batch.sequence, True, execution.run(commands, reads, askers, size)
        )
        if execution.stop < len(commands) or execution.halted:
            # The entry ended early. Reject the origin's later batches, so that they don't overtake the
            # commands that did not run.
            outcome.stop = execution.stop
            self.origins[batch.node].last += SEQUENCE_GAP
        elif in_parts:
            space.state.parts.drop(batch.node)
        if in_parts:
            self._running = None
            self._space.state.sessions.newest.enter(b"")
        return outcome

    def _join_parts(self, argv: list[bytes]) -> list[list[bytes]]:
        """Reassemble a large request from its parts, for `RAFT.WHOLE count start`; empty if malformed."""
        space = self._space
        commands = space.state.parts.commands(space.origin, integer(argv[1]) or 0, space.meter)
        if commands is None:
            is_abandoned = space.features.abandoned_parts and not space.state.parts.count(space.origin)
            if not is_abandoned:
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
        space = self._space
        try:
            if space.features.checksums:
                self.safeguards.extend(space, ran, self.execution.skips)
            space.checksum_input.clear()
            if space.state.digests.wanted:
                space.state.digests.fulfil(space.index, self._digest(space.index, space.meter))
        except Exception as error:
            raise self._failed(error, ALL_COMMANDS, "the end of the entry") from error
        self.applied_index = space.index
        self._publish()
        if self._replayed_index:
            self._end_replay()

    @property
    def spent(self) -> int:
        """Bytes of writes and replies of the last COMMANDS entry, including its interleaved reads."""
        return self._space.spent + self.execution.read_bytes

    def takes_long(self, commands: list[list[bytes]]) -> bool:
        """Tell whether any command runs a script that was slow before or has not yet run on this node."""
        return takes_long(self._reader, commands)

    @property
    def next_deadline_ms(self) -> int | None:
        """A lower bound of the next expiry time, in log time; None if nothing expires (rule S6)."""
        deadline_ms = active_expiry.next_deadline_ms(self._expiring)
        return None if deadline_ms is None else max(deadline_ms, self.safeguards.expiry_paused_ms)

    def apply_empty(
        self, index: int, term: int, time_ms: int, appliers: bytes = b"", skips: tuple[int, ...] = ()
    ) -> None:
        """Apply a log entry without commands (NOOP or CLOCK). Raises EntryFailed."""
        self._advance(index, term, time_ms, skips)
        self.safeguards.appliers = appliers or self.safeguards.appliers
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
            self._space.state.parts.drop(node)
        self._end(False)

    def _advance(self, index: int, term: int, time_ms: int, skips: tuple[int, ...]) -> None:
        if index != self.applied_index + 1 or term < self.applied_term:
            raise InvariantError(
                f"entry {index} of term {term} was to be applied after entry {self.applied_index} of term "
                f"{self.applied_term}"
            )
        space = self._space
        self.execution.skips = skips
        expires = len(skips) == 0 or EXPIRY not in skips
        is_new_term = term > self.applied_term
        try:
            if expires and is_new_term:
                # A new Raft term restarts the TTL of all sessions (rule S6). Remove the expired ones first,
                # because their clients may already have been told that they expired.
                space.state.sessions.expire(index, self.log_time_ms, SESSIONS_MAX)
            if time_ms > self.log_time_ms:
                self.log_time_ms = time_ms
            space.state.sessions.clock(self.log_time_ms, is_new_term)
            self.applied_term = term
            space.index = index
            space.position = 0
            # Expired keys are removed only here: at the start of every log entry, before its commands.
            if not expires:
                self.safeguards.expiry_paused_ms = self.log_time_ms + EXPIRY_PAUSE_MS
            elif self.log_time_ms >= self.safeguards.expiry_paused_ms:
                active_expiry.expire(self._expiring, index, self.log_time_ms)
                if space.databases.counts_bytes:
                    space.check_memory()
        except Exception as error:
            raise self._failed(error, EXPIRY, "expiry") from error
        if self.observed.changes:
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
            self._space.state.parts.drop(batch.node)
        origin.boot, origin.last = batch.boot, batch.sequence
        self.origins[batch.node] = origin
        return True

    # ------------------------------------------------------------------- reads

    def tell_time(self, clock_ms: int) -> None:
        """Set the leader's clock reading, from which later reads compute a remaining TTL (rule S6).

        Only reported times depend on this reading: whether a key exists depends on log time alone.
        """
        self._reader.now_ms = clock_ms if clock_ms > self.log_time_ms else self.log_time_ms

    def read(self, argv: list[bytes]) -> Reply:
        """Answer a read-only command from the current state."""
        runner = _READS.get(argv[0]) if argv and not self.state.shards.guarded else None
        try:
            if runner is not None and runner[1] <= len(argv) <= runner[2] and not self._reader.state.events:
                return runner[0](self._reader, argv)
            return run_read(self._reader, argv)
        except CommandFailed as refused:
            return refused.refusal
        except Exception as error:
            return read_failed(self._reader, argv, error)

    def read_transaction(self, commands: Sequence[list[bytes]]) -> Reply:
        """Answer a read-only transaction."""
        return run_read_transaction(self._reader, commands)

    def digest(self, meter: WorkMeter | None = None) -> bytes:
        """Return the hex digest of all replicated state."""
        return self._digest(self.applied_index, meter or WorkMeter())

    def open_view(self) -> ReadView:
        """Return a view of the state that a read would see now, for one long read (rule R6)."""
        return ReadView(self._reader)

    def open_checkpoint(self) -> StateMachine:
        """Return a machine with the last written checkpoint, for a digest. No other may be in progress."""
        machine = StateMachine((), self.store.base.view(), self._written, CACHE_BYTES)
        machine.scale_limits(self.features.newest_limits)
        return machine

    def abort_read(self) -> None:
        """Reset the per-command state after the work meter has interrupted a read."""
        self._reader.recover()

    def _digest(self, index: int, meter: WorkMeter) -> bytes:
        header: tuple[object, ...] = (
            index,
            self.applied_term,
            self.log_time_ms,
            sorted(self.members),
            self.configuration,
            sorted((node, origin.boot, origin.last) for node, origin in self.origins.items()),
        )
        for part in self._parts:
            header += part.digest(self._space)
        items = chain(
            _plain_records(self._all_records(meter), meter), self._space.state.sessions.sorted_items()
        )
        return hash_state(header, chain(items, zip(self.store.deadlines, repeat(None))), meter)
