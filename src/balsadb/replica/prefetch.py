"""Keys that are not in memory are read from the disk before what needs them runs (rule R5).

So neither an entry nor a read makes the event loop wait for the disk. This module says what is to be read;
`server/runtime/prefetch.py` reads it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final

from balsadb.kv.checkpoint import Base
from balsadb.kv.machine import StateMachine
from balsadb.kv.records import Record
from balsadb.raft.entry import payload_of
from balsadb.raft.types import Entry, EntryKind
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.proposals import Proposals
from balsadb.replica.request import Request

ROUNDS_MAX: Final = 10
"""Rounds in which keys are read before the command that needs them runs: one for each level of a collection's
tree. Keys that are missing then are read when they are needed."""


class Prefetch:
    """Keys that are needed in memory before something can run (rule R5)."""

    __slots__ = ("base", "forgotten", "hints", "keys", "slices")

    def __init__(
        self,
        keys: list[bytes],
        base: Base,
        forgotten: int,
        hints: bytes | None = None,
        slices: tuple[tuple[bytes, int], ...] = (),
    ) -> None:
        self.keys = keys
        self.base = base
        """Where to read them."""
        self.forgotten = forgotten
        """See `DeltaStore.prefetched`."""
        self.hints = hints
        """From where on hints are needed; None for none."""
        self.slices = slices
        """From where on how many keys are looked at one after the other."""


class Prefetcher:
    """Says what has to be read next."""

    def __init__(self, machine: StateMachine, proposals: Proposals, options: ReplicaOptions) -> None:
        self._machine = machine
        self._proposals = proposals
        self._options = options
        self.under_way: Prefetch | None = None
        """Keys that are being read from the disk."""
        self.wanted: Prefetch | None = None
        """The same until the turn ends that began it."""
        self._for_reads = False
        """Whether that is for reads; otherwise it is for entries."""
        self._index = 0
        """Entries up to here have had their keys read; what was forgotten again is read when it is needed."""
        self._rounds = 0
        """How often keys were read for what comes next."""
        self._hints_read = False
        """True when the hints that the next entry needs have been brought closer."""
        self._reads = 0
        """How many of the reads that are due have all their keys in memory."""

    def begin_anew(self) -> None:
        """Forget what is being read: another state has taken the place of the old one."""
        self.under_way, self._reads = None, 0

    def read_answered(self) -> None:
        """Note that the first of the reads that are due has left."""
        self._reads = max(0, self._reads - 1)

    def forget_reads(self) -> None:
        """Note that no read is due any more."""
        self._reads = 0

    def take(self, prefetch: Prefetch, records: Sequence[Record | None]) -> None:
        """Take the records of keys that were wanted."""
        if prefetch is self.under_way:
            self.under_way = None
            self._machine.store.prefetched(prefetch.keys, records, prefetch.forgotten)

    def serve_entries(self, entries: deque[Entry]) -> bool:
        """Have the keys read that the next entries need; tell whether the first may be applied."""
        first = entries[0]
        index = first.index
        if self.under_way is not None and not self._for_reads:
            return False
        if index <= self._index:
            return True
        if self.under_way is not None:
            return False
        while (start := self._machine.cold_deadlines(first.time_ms)) is not None:
            self._hints_read = not self._hints_read
            if self._hints_read:
                self._for_reads = False
                self.under_way = self.wanted = Prefetch([], self._machine.store.base, 0, start)
                return False
            self._machine.store.deadlines.refill()
        keys: list[bytes] = []
        count = 0
        time_ms = 0
        for entry in entries:
            count, time_ms = count + 1, entry.time_ms
            if entry.kind is EntryKind.COMMANDS:
                payload = payload_of(entry)
                own = self._proposals.find(payload)
                if own is None:
                    keys += self._machine.cold_keys(payload)
                else:
                    keys += self._machine.cold_keys(payload, own.reads, own.batch)
            if len(keys) > self._options.prefetch_keys_max:
                break
            self._index = entry.index
        keys += self._machine.cold_due_keys(time_ms, count)
        self._rounds += 1
        if keys and self._rounds < ROUNDS_MAX:
            self._index = 0  # below a page that is read now there may be another one
        else:
            # The first one may need more keys than are read at a time; the rest is read when it runs.
            self._index, self._rounds = max(self._index, index), 0
        self._for_reads = False
        return self._read(keys)

    def serve_reads(self, due: deque[Request]) -> bool:
        """Have the keys read that the next reads need; tell whether the first may be answered."""
        if self.under_way is not None and self._for_reads:
            return False
        if self._reads:
            return True
        if self.under_way is not None:
            return False
        keys: list[bytes] = []
        slices: list[tuple[bytes, int]] = []
        count = 0
        for count, request in enumerate(due, 1):  # noqa: B007
            keys += self._machine.cold_keys_of(request.commands)
            slices += self._machine.cold_slices(request.commands)
            if len(keys) > self._options.prefetch_keys_max or slices:
                break
        self._rounds += 1
        if keys and self._rounds < ROUNDS_MAX:
            count = 0
        else:
            self._rounds = 0
        self._reads = count
        self._for_reads = True
        return self._read(keys, tuple(slices[: self._options.prefetch_slices_max]))

    def _read(self, keys: list[bytes], slices: tuple[tuple[bytes, int], ...] = ()) -> bool:
        if not keys and not slices:
            return True
        store = self._machine.store
        wanted = list(dict.fromkeys(keys))[: self._options.prefetch_keys_max]
        self.under_way = self.wanted = Prefetch(wanted, store.base, store.forgotten, None, slices)
        return False
