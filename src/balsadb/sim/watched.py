"""The simulator's instrumented state machines, in their own module so that mypyc can compile them."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from balsadb.kv.apply.machine import Outcome, StateMachine
from balsadb.kv.apply.read_view import ReadView
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch_types import Batch
from balsadb.kv.protocol.features import OLDEST_SERVED
from balsadb.kv.state.faults import ALL_COMMANDS
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.store.checkpoint import Backend
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.kv.store.metadata import StateMetadata
from balsadb.kv.store.records import Record
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import Publication, Reply
from balsadb.raft.types import NodeId
from balsadb.sim.bugs import Bugs, PlantedError
from balsadb.sim.checkers.verdicts import EqualVerdicts
from balsadb.sim.checkers.witness import AppliedOrder
from balsadb.sim.failures import SafetyViolation


class Reference(StateMachine):
    """The reference model: applies every entry once, in memory, without checkpoints, restarts or
    snapshots.
    """

    def __init__(self, members: tuple[NodeId, ...], limits: Limits) -> None:
        super().__init__(members)
        self.scale_limits(limits)
        self.limits = limits
        """The cluster's limits at the newest feature level."""
        self.on_applied: Callable[[Outcome | None], None] | None = None
        """Called after each entry with the outcome of its commands; with None if it has no commands."""
        self.verdicts = EqualVerdicts()
        self.drifted = False
        """True once an injected bug has made a server's state diverge."""
        self.checksums = [0]
        """The state checksum after each entry, by log index."""

    def _end(self, ran: bool) -> None:
        super()._end(ran)
        self.checksums.append(self.checksum)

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
        """Apply an entry of commands, and call `on_applied`."""
        outcome = super().apply_commands(index, term, time_ms, payload, reads, batch, skips)
        if self.on_applied is not None:
            self.on_applied(outcome)
        return outcome

    def apply_empty(
        self, index: int, term: int, time_ms: int, appliers: bytes = b"", skips: tuple[int, ...] = ()
    ) -> None:
        """Apply an empty entry, and call `on_applied`."""
        super().apply_empty(index, term, time_ms, appliers, skips)
        if self.on_applied is not None:
            self.on_applied(None)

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
        """Apply a membership entry, and call `on_applied`."""
        super().apply_membership(index, term, time_ms, members, removed, payload, skips)
        if self.on_applied is not None:
            self.on_applied(None)

    def write_all(self) -> MemoryBackend:
        """Write a checkpoint, and return the store that then has the whole state."""
        checkpoint, base = self.freeze(), self.store.base
        assert isinstance(base, MemoryBackend)
        while self.store.key_count.count(checkpoint):
            pass
        batch = base.batch()
        for _ in checkpoint.build(batch):
            pass
        base.write(batch)
        self.written(checkpoint)
        return base

    def take_messages(self) -> list[Publication]:
        """Return the Pub/Sub messages published since the last call, and discard the recorded key changes."""
        observed = self.observed
        messages, observed.messages = observed.messages, []
        observed.changes, observed.database_replaced = {}, False
        return messages

    def records(self, database: int, keys: Sequence[bytes]) -> list[Record | None]:
        """Return the records of some keys."""
        self._space.select(database)
        found = [self._space.get(key) for key in keys]
        self._space.select(0)
        return found


class WatchedMachine(StateMachine):
    """A server's state machine, which reports each entry to the checkers and triggers the injected bugs."""

    restored_index: int = 0
    """The index of the checkpoint or snapshot from which the state was last restored."""

    def __init__(
        self,
        members: tuple[NodeId, ...],
        base: Backend,
        metadata: StateMetadata | None,
        cache_bytes_max: int,
        watch: Callable[[int, int, bytes], None],
        order: AppliedOrder,
        reference: Reference,
        bugs: Bugs,
    ) -> None:
        """The first server to apply an entry also applies it to the reference model, `reference`."""
        super().__init__(members, base, metadata, cache_bytes_max)
        self._watch = watch
        self._order = order
        self._reference = reference
        self._bugs = bugs
        self._joined: list[list[bytes]] = []
        """The commands of the large request that the last entry reassembled from parts; otherwise empty."""
        self._ran: list[list[bytes]] = []
        """The commands that the last entry has run."""
        self.on_read: Callable[[], None] | None = None
        """Called before each read on the live state."""
        self.on_view: Callable[[ReadView], None] | None = None
        """Called with each new read view."""

    def read(self, argv: list[bytes]) -> Reply:
        """Call `on_read`, and answer a read."""
        if self.on_read is not None:
            self.on_read()
        return super().read(argv)

    def open_view(self) -> ReadView:
        """Open a read view, and call `on_view`."""
        view = super().open_view()
        if self.on_view is not None:
            self.on_view(view)
        return view

    def restore(self, base: Backend, metadata: StateMetadata, sessions: Sessions | None = None) -> None:
        """Restore the state from a checkpoint or a snapshot."""
        super().restore(base, metadata, sessions)
        self.restored_index = metadata.index

    def _run(self, payload: bytes, reads: Sequence[tuple[int, list[bytes]]], batch: Batch | None) -> Outcome:
        """Run a batch, then trigger any injected bug, so that the whole batch has to be rolled back."""
        self._joined = self._ran = []
        outcome, space = super()._run(payload, reads, batch), self._space
        if batch is None or not outcome.ran:
            return outcome
        self._ran = self._joined or batch.commands
        if outcome.stop:
            self._ran = self._ran[: outcome.stop]
        position = self._bugs.raising(self._ran, self.execution.skips)
        if position is not None and ALL_COMMANDS not in self.execution.skips:
            space.position = position
            raise PlantedError
        if self._bugs.drifts(self._ran):
            self._reference.drifted = True
            # No command uses this key. Otherwise its size could end an entry early on this server alone.
            space.write(b"drifted", b"another value")
        return outcome

    def _join_parts(self, argv: list[bytes]) -> list[list[bytes]]:
        self._joined = super()._join_parts(argv)
        return self._joined

    def _end(self, ran: bool) -> None:
        super()._end(ran)
        self._reference.verdicts.completed(self.applied_index, self.execution.skips)

    @property
    def has_drifted(self) -> bool:
        """Whether this state has diverged through an injected bug, directly or by way of a snapshot."""
        reference = self._reference
        return reference.drifted and self.checksum != reference.checksums[self.applied_index]

    def limit_history(self, bytes_max: int) -> None:
        """Limit the size of the change feed's history."""
        self._space.state.history.bytes_max = bytes_max

    def _is_first(self, index: int) -> bool:
        return index == self._reference.applied_index + 1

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
        """Report an entry of commands to the checkers, and apply it."""
        self._watch(index, term, payload)
        is_served = self.level >= OLDEST_SERVED
        outcome = super().apply_commands(index, term, time_ms, payload, reads, batch, skips)
        if not is_served and any(argv[0] != RAISE_LEVEL for argv in self._ran):
            raise SafetyViolation("level", f"entry {index} runs {self._ran} below a served feature level")
        if self._is_first(index):
            self._reference.apply_commands(index, term, time_ms, payload, (), None, skips)
        self._order.applied(index, self._ran, [slot for slot, _ in reads], outcome)
        return outcome

    def apply_empty(
        self, index: int, term: int, time_ms: int, appliers: bytes = b"", skips: tuple[int, ...] = ()
    ) -> None:
        """Report an empty entry to the checkers, and apply it."""
        self._watch(index, term, appliers)
        super().apply_empty(index, term, time_ms, appliers, skips)
        if self._is_first(index):
            self._reference.apply_empty(index, term, time_ms, appliers, skips)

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
        """Report a membership entry to the checkers, and apply it."""
        self._watch(index, term, payload)
        super().apply_membership(index, term, time_ms, members, removed, payload, skips)
        if self._is_first(index):
            self._reference.apply_membership(index, term, time_ms, members, removed, payload, skips)
