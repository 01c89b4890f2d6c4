"""Prefetches uncached keys from disk before the entry or read that needs them runs (rule R5).

This keeps the reads of a slow disk off the event loop. While the disk is quick, commands read what they miss,
which is cheaper than examining them. This module decides what to read; `server/runtime/record_reader.py`
reads it.

Value sizes are unknown in advance, so a prefetch has a byte budget and ends when that is used up. The entries
or reads whose keys are loaded by then run before the next prefetch, which could otherwise evict those keys.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

from balsadb.kv.apply.cold_keys import Needs
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.needs import Need
from balsadb.kv.protocol.batch import decode_batch
from balsadb.kv.protocol.batch_types import Batch
from balsadb.kv.store.checkpoint import Backend
from balsadb.kv.store.headers import is_header
from balsadb.kv.store.records import VALUE, Record
from balsadb.raft.entry import payload_of
from balsadb.raft.types import Entry, EntryKind, Index
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.requests.deadlines import LONG_MS
from balsadb.replica.requests.request import Request
from balsadb.replica.writes.proposals import Proposals

ROUNDS_MAX: Final = 10
"""Maximum number of prefetches before a command runs. Each loads one level of a collection's B+-tree.

Keys that are still missing then are read on demand.
"""
READS_UNITS: Final = 512
"""Once finding the keys of some reads has taken this much work, later reads get a prefetch of their own."""
ENTRIES_UNITS: Final = 8_192
"""The same for entries."""
DECODED_BYTES_MAX: Final = 256 * 1024
"""Limit on the entries that are kept decoded until they are applied. Decoding multiplies their size."""


class Prefetch:
    """A request to read keys from disk before the entries or reads that need them run (rule R5)."""

    __slots__ = ("base", "covers", "evictions", "expiry_start", "keys", "needs", "room", "slices")

    def __init__(
        self,
        needs: Needs,
        base: Backend,
        evictions: int,
        room: int = 0,
        expiry_start: bytes | None = None,
        slices: tuple[tuple[bytes, int], ...] = (),
    ) -> None:
        self.needs = needs
        self.keys = list(needs)
        self.room = room
        """Remaining byte budget for values. Once it is used up, only record headers are kept, and the
        prefetch stops when it reaches a key whose value is needed."""
        self.base = base
        """The storage backend from which the keys are read."""
        self.evictions = evictions
        """The cache's eviction count at the start, by which `CachedStore.prefetched` detects stale
        results."""
        self.expiry_start = expiry_start
        """Position from which to read ahead in the expiry index; None if that index is not read."""
        self.slices = slices
        """Key ranges to read ahead for scans, as (start, number of keys)."""
        self.covers = 0
        """The entries up to this index need nothing but these keys; 0 if that is not known."""


class _Rounds:
    """The prefetches so far for the next entries, or for the next reads."""

    __slots__ = ("count", "seen_ms", "size")

    def __init__(self) -> None:
        self.count = 0
        self.seen_ms = 0
        """The time of the first tick during them."""
        self.size = 0
        """Bytes of the values that they have loaded."""


class Prefetcher:
    """Decides what to prefetch next."""

    def __init__(self, machine: StateMachine, proposals: Proposals, options: ReplicaOptions) -> None:
        self._machine = machine
        self._proposals = proposals
        self._options = options
        self.in_flight: Prefetch | None = None
        """The prefetch in flight, if any."""
        self.wanted: Prefetch | None = None
        """The prefetch begun in this turn, until it is handed to the driver."""
        self._for_reads = False
        """True if the prefetch in flight is for reads, False if it is for entries."""
        self._index = 0
        """Entries up to this index have been prefetched. Keys evicted since are read on demand."""
        self._entry_rounds = _Rounds()
        self._read_rounds = _Rounds()
        """Counted apart, or a stream of entries would keep a read from ever reaching `ROUNDS_MAX`."""
        self._ends: list[int] = []
        """Cumulative key count for each entry or read in the current prefetch."""
        self._first_index = 0
        """Index of the first entry in the current prefetch."""
        self._expiry_index_read = False
        """True once the part of the expiry index that the next entry needs has been prefetched."""
        self._reads = 0
        """Number of reads at the head of the executor's queue whose keys have been prefetched."""
        self._batches: dict[Index, Batch] = {}
        """Other nodes' batches that were decoded to find their keys, until they are applied."""

    def reset(self) -> None:
        """Abandon the prefetch in flight, because the state has been replaced."""
        self.in_flight, self._reads, self._index = None, 0, 0
        self._entry_rounds.count = 0
        self._batches.clear()

    def takes_long(self, now_ms: int) -> bool:
        """Tell, at a tick, whether prefetching takes long, as for a large value or for many pages."""
        if self.in_flight is None and not self._entry_rounds.count:
            return False
        rounds = self._read_rounds if self.in_flight is not None and self._for_reads else self._entry_rounds
        rounds.seen_ms = rounds.seen_ms or now_ms
        return now_ms - rounds.seen_ms >= LONG_MS

    def take_batch(self, index: Index) -> Batch | None:
        """Return the batch of an entry that is about to be applied, if it is already decoded."""
        return self._batches.pop(index, None) if len(self._batches) > 0 else None

    def read_answered(self) -> None:
        """Note that the first read in the executor's queue has been taken off it."""
        if self._reads:
            self._reads -= 1

    def forget_reads(self) -> None:
        """Forget which queued reads were prefetched, because reads were removed from the queue."""
        self._reads = 0
        if self._for_reads:
            self._ends = []

    def take(self, prefetch: Prefetch, records: Sequence[Record | None]) -> None:
        """Cache the prefetched records. There are fewer records than keys if the budget ran out."""
        if prefetch is not self.in_flight:
            return
        self.in_flight = None
        rounds = self._read_rounds if self._for_reads else self._entry_rounds
        is_cached = self._machine.store.prefetched(prefetch.keys[: len(records)], records, prefetch.evictions)
        if len(records) < len(prefetch.keys) and self._ends:
            served = max(1, bisect_right(self._ends, len(records)))
            rounds.count = 0
            if self._for_reads:
                self._reads = served
            else:
                self._index = self._first_index + served - 1
        elif is_cached and prefetch.covers:
            self._index, rounds.count = prefetch.covers, 0
        for record in records:
            if record is not None and not is_header(record):
                rounds.size += len(record[VALUE])

    def serve_entries(self, entries: deque[Entry], is_risky: Callable[[Index], bool]) -> bool:
        """Prefetch the keys of the next entries. Return True if the first entry may be applied now.

        Finding a command's keys may involve a dry run, so entries that may hang or crash the process
        (`is_risky`) are not prefetched.
        """
        first = entries[0]
        index = first.index
        if self.in_flight is not None and not self._for_reads:
            return False
        if index <= self._index:
            return True
        if self.in_flight is not None:
            return False
        while (start := self._machine.cold.deadlines(first.time_ms)) is not None:
            self._expiry_index_read = not self._expiry_index_read
            if self._expiry_index_read:
                self._for_reads, self._entry_rounds.seen_ms = False, 0
                self.in_flight = self.wanted = Prefetch({}, self._machine.store.base, 0, 0, start)
                return False
            self._machine.store.deadlines.refill()
        rounds = self._entry_rounds
        if not self._machine.store.disk.is_slow():
            rounds.count = 0
            return True
        keys: Needs = {}
        self._begin_round(rounds)
        self._first_index = index
        time_ms = self._examine(entries, is_risky, keys)
        if due := self._machine.cold.due_keys(time_ms, len(self._ends)):
            # Prefetch expired keys first, since applying an entry starts by deleting them.
            wanted, keys = len(keys), dict.fromkeys(due, Need.HEADER) | keys
            self._ends = [end + len(keys) - wanted for end in self._ends]
        rounds.count += 1
        covers = 0
        if keys and rounds.count < ROUNDS_MAX:
            is_whole = self._index >= index and len(keys) <= self._options.prefetch_keys_max
            if is_whole and max(keys.values()) is Need.HEADER:
                covers = self._index  # a header leads to no pages
            self._index = 0  # check these entries again: a loaded page may point to uncached children
        else:
            # Let the first entry run even if some of its keys are still uncached; it reads them on demand.
            self._index, rounds.count = max(self._index, index), 0
        self._for_reads = False
        return self._read(rounds, keys, (), covers)

    def _examine(self, entries: deque[Entry], is_risky: Callable[[Index], bool], keys: Needs) -> int:
        """Add the uncached keys of as many entries as one prefetch covers. Return the last one's log time."""
        size = 0
        meter = self._machine.meter
        units_max = meter.units + ENTRIES_UNITS
        for entry in entries:
            if entry.kind is EntryKind.COMMANDS and not is_risky(entry.index):
                size += len(entry.encoded)
                self._add_cold_keys(entry, keys, size <= DECODED_BYTES_MAX)
            self._ends.append(len(keys))
            if len(keys) > self._options.prefetch_keys_max:
                break
            self._index = entry.index
            if meter.units > units_max:
                break
        return entry.time_ms

    def _add_cold_keys(self, entry: Entry, keys: Needs, keeps_batch: bool) -> None:
        payload = payload_of(entry)
        own = self._proposals.find(payload)
        if own is not None:
            self._machine.cold.of_entry(payload, own.reads, own.batch, keys)
        elif (batch := self._batches.get(entry.index) or decode_batch(payload)) is not None:
            self._machine.cold.of_entry(payload, (), batch, keys)
            if keeps_batch:
                self._batches[entry.index] = batch

    def serve_reads(self, due: deque[Request]) -> bool:
        """Prefetch the keys of the next reads. Return True if the first read may be answered now."""
        if self.in_flight is not None and self._for_reads:
            return False
        if self._reads:
            return True
        rounds = self._read_rounds
        if not self._machine.store.disk.is_slow():
            rounds.count = 0
            return True
        if self.in_flight is not None:
            return False
        keys: Needs = {}
        self._begin_round(rounds)
        slices: list[tuple[bytes, int]] = []
        count = 0
        meter = self._machine.meter
        units_max = meter.units + READS_UNITS
        for count, request in enumerate(due, 1):  # noqa: B007
            progress = request.progress
            commands = request.commands if progress is None else request.commands[len(progress.replies) :]
            self._machine.cold.of_reads(commands, keys)
            self._ends.append(len(keys))
            if not request.transaction:
                slices += self._machine.cold.slices(commands)
            if len(keys) > self._options.prefetch_keys_max or slices or meter.units > units_max:
                break
        rounds.count += 1
        if keys and rounds.count < ROUNDS_MAX:
            count = 0
        else:
            rounds.count = 0
        self._reads = count
        self._for_reads = True
        return self._read(rounds, keys, tuple(slices[: self._options.prefetch_slices_max]))

    def _begin_round(self, rounds: _Rounds) -> None:
        self._ends = []
        if not rounds.count:
            rounds.size = rounds.seen_ms = 0

    def _read(
        self, rounds: _Rounds, keys: Needs, slices: tuple[tuple[bytes, int], ...], covers: Index = 0
    ) -> bool:
        if not keys and not slices:
            return True
        store = self._machine.store
        if len(keys) > self._options.prefetch_keys_max:
            keys = dict(list(keys.items())[: self._options.prefetch_keys_max])
        room = self._options.prefetch_bytes_max - rounds.size
        self.in_flight = self.wanted = Prefetch(keys, store.base, store.cache.evictions, room, None, slices)
        self.in_flight.covers = covers
        return False
