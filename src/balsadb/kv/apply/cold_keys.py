"""Finds the records that a command will read, so that they can be cached before it runs (rule R5).

The key arguments name the top-level records. The pages below a collection's root are found level by level,
because each page names its children. The most common commands declare how to find their pages
(`kv.commands.needs`). Any other command gets a dry run against the cache, whose writes are discarded. The
first uncached page that the dry run reaches is loaded, and the dry run is repeated, at most once for each
level of the tree.

Many commands need only a key's header, which is its record without the value (`kv.store.headers`).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Final

from balsadb.errors import LocalFault
from balsadb.kv.apply.background import EXPIRING, PRUNING, STEP
from balsadb.kv.apply.eviction import EVICT
from balsadb.kv.apply.pruning import names_ahead
from balsadb.kv.commands.keys.scans import place
from balsadb.kv.commands.needs import Need
from balsadb.kv.commands.spec import Command, Kind
from balsadb.kv.commands.table import COMMANDS, lookup
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC, decode_batch
from balsadb.kv.protocol.batch_types import Batch, SelectedBatch
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.steps import EXPIRY_WORK
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.expiry_index import split_expiry_entry
from balsadb.kv.store.overlay import OverlayStore
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.record_table import MISSING
from balsadb.kv.store.stubs import is_stub
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.kv.types.hashes import is_stub_with_deadlines
from balsadb.protocol.errors import CommandFailed
from balsadb.protocol.key_specs import key_places
from balsadb.protocol.limits import EXPIRED_PER_ENTRY_MAX
from balsadb.protocol.numbers import integer
from balsadb.protocol.wrappers import (
    HEADER_ARGUMENTS,
    RUN_AS,
    run_as_database,
    unwrap_once,
    unwrap_run_as,
    unwrap_transactions,
)

type Needs = dict[bytes, Need]
"""For each storage key to prefetch, whether its value or only its header is needed; in the order of use."""

EXAMINED_MAX: Final = 16_384
"""The most commands per batch, and keys per command, that are examined for prefetching, which can't be
suspended. Any further keys are read from disk when their command runs."""
DRY_RUN_UNITS: Final = 4_096
"""Work limit of a dry run, which can't be suspended. A longer command reads its remaining pages on demand."""
ENTRY_UNITS: Final = 8 * DRY_RUN_UNITS
"""Work limit for all commands of an entry. Those beyond it read from disk when they run, in time slices."""
_SETUP_UNITS: Final = 16
"""The work of the dry run of a write, besides that of its command."""
READ_DRY_RUN_UNITS: Final = 256
READ_KEYS_MAX: Final = 2_048
"""The lower limits for a read, which can load the rest on a read view without holding others up (rule R6)."""
_HEADER: Final = Need.HEADER
_SHALLOW: Final = Need.SHALLOW
_VALUE: Final = Need.VALUE


def _looks(command: Command) -> bool:
    return bool(command.specs) and command.kind in (Kind.READ, Kind.WRITE)


_LOOKING: Final = {
    name: command
    for command in COMMANDS.values()
    if _looks(command)
    for name in (command.name, command.name.lower())
}
_OVERWRITING: Final = {
    name: tuple(spec for spec in command.specs if b"OW" in spec.access)
    for name, command in _LOOKING.items()
    if any(b"OW" in spec.access for spec in command.specs)
}


def _keys(argv: list[bytes], blind: bool) -> Iterable[bytes]:
    """Return the keys that a command reads or writes. With `blind`, omit those that it only overwrites."""
    if not argv:
        return ()
    if argv[0] == EXEC:
        return argv[2::2]  # the WATCHed keys, which the logged EXEC lists with their versions
    if argv[0] == ONCE_EXEC:
        return argv[5::2]
    command = _LOOKING.get(argv[0])
    if command is None:
        found = lookup(argv[0])
        if found is not None and found.name == b"ONCE":
            inner = unwrap_once(argv)
            return () if inner is argv else _keys(inner, blind)
        if found is None or not _looks(found):
            return ()
        command = found
    if blind and command.prefetch.is_blind(argv):
        return ()
    if len(command.specs) > 1 or not command.first_key:
        return [argv[at] for at in key_places(command.specs, argv)]
    last = command.last_key if command.last_key >= 0 else len(argv) + command.last_key
    return argv[command.first_key : last + 1 : command.step]


def _overwritten(argv: list[bytes]) -> list[bytes]:
    """Return the destinations of a command such as RENAME or BITOP, which does not read their values."""
    specs = _OVERWRITING.get(argv[0])
    return [] if specs is None else [argv[at] for at in key_places(specs, argv)]


def _need(argv: list[bytes]) -> Need:
    """Return whether a command needs the values of its keys or only their headers."""
    command = _LOOKING.get(argv[0]) or lookup(unwrap_once(argv)[0])
    if argv[0] in (EXEC, ONCE_EXEC) or command is None:
        return _HEADER  # WATCH compares only a key's revision, so the value is not needed
    return command.prefetch.need(argv if argv[0] in _LOOKING else unwrap_once(argv))


class ColdKeys:
    """Tells what must be read from disk before entries and reads run."""

    def __init__(self, reader: Keyspace) -> None:
        self._space = reader

    def of_entry(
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
        space = self._space
        until = space.meter.units + ENTRY_UNITS
        if batch is not None:
            for asker in batch.askers if isinstance(batch, SelectedBatch) else ():
                found += cold_names(space, batch.commands[done : asker.start], until, 0, needs)
                done = asker.start + asker.count
                found += cold_names(space, batch.commands[asker.start : done], until, asker.database, needs)
            found += cold_names(space, batch.commands[done:], until, 0, needs)
        return found + self.of_reads([argv for _, argv in reads], needs)

    def of_reads(self, commands: Sequence[list[bytes]], needs: Needs | None = None) -> list[bytes]:
        """Return the storage keys to prefetch for read commands; also add them to `needs`."""
        until = self._space.meter.units + DRY_RUN_UNITS
        return cold_names(self._space, unwrap_transactions(commands), until, 0, needs, READ_KEYS_MAX)

    def deadlines(self, time_ms: int) -> bytes | None:
        """Return where to start prefetching the expiry index for a log entry with log time `time_ms`.

        None if the part of the index that the entry needs is already in memory (rule R5).
        """
        return self._space.store.deadlines.unknown(time_ms, EXPIRED_PER_ENTRY_MAX)

    def slices(self, commands: Sequence[list[bytes]]) -> list[tuple[bytes, int]]:
        """Return the (start, count) key ranges to prefetch for SCAN and KEYS; empty if all is cached."""
        if self._space.store.table.complete:
            return []
        return [found for argv in commands if (found := place(argv, self._space)) is not None]

    def due_keys(self, time_ms: int, entries: int) -> list[bytes]:
        """Return the uncached keys that expire by `time_ms`, for prefetching.

        Each log entry expires a limited number of keys, so the result covers only the next `entries` entries.
        """
        store = self._space.store
        next_ms = store.deadlines.next_ms
        if next_ms is None or next_ms > time_ms:
            return []
        most = EXPIRED_PER_ENTRY_MAX
        if self._space.features.work_steps:
            most = min(most, _keys_per_step(self._space))
        return _cold_due_names(self._space, time_ms, entries * most)


def _keys_per_step(space: Keyspace) -> int:
    return space.limits.step_work // EXPIRY_WORK + 1


def _cold_due_names(space: Keyspace, time_ms: int, count: int) -> list[bytes]:
    store = space.store
    due = store.deadlines.known_due(time_ms, count)
    return [name for entry in due for name in split_expiry_entry(entry)[1] if not store.has_header(name)]


def _cold_names_of_step(space: Keyspace, job: bytes, size: int) -> list[bytes]:
    steps = 2 * max(1, size)  # another step may run before this one
    if job == PRUNING.name:
        return [name for name in names_ahead(space, steps) if not space.store.has_header(name)]
    if job == EXPIRING.name:
        return _cold_due_names(space, space.log_time_ms, steps * _keys_per_step(space))
    return []


def cold_names(
    space: Keyspace,
    commands: Iterable[list[bytes]],
    units_max: int,
    database: int = 0,
    needs: Needs | None = None,
    most: int = EXAMINED_MAX,
) -> list[bytes]:
    """Return the storage keys of the uncached records that commands need, possibly with duplicates.

    Each is also added to `needs`, with how much of its record is needed. The work is added to the meter,
    and ends when that exceeds `units_max`.
    """
    found: list[bytes] = []
    if space.store.table.complete:
        return found
    for argv in islice(commands, most):
        if space.meter.units > units_max:
            break
        try:
            missing, need = _cold_names_of(space, argv, database, most)
        except LocalFault:
            raise
        except Exception:
            continue  # skip prefetching; a command that also raises when applied is handled then (rule S9)
        found += missing
        if needs is not None:
            for name in missing:
                if name not in needs or needs[name] < need:
                    needs[name] = need
    space.select(0)
    return found


def _cold_names_of(
    space: Keyspace, argv: list[bytes], database: int, keys_max: int
) -> tuple[list[bytes], Need]:
    store = space.store
    if argv and argv[0] == EVICT:
        return [name for name in argv[2:] if not store.has_header(name)], _HEADER
    chosen = database
    if argv and argv[0] == RUN_AS:
        chosen, argv = run_as_database(argv), unwrap_run_as(argv)
    if chosen != space.database:
        space.select(chosen)
    is_plain = space.databases.is_plain(chosen)
    if _is_simple_set(argv):  # the most common write, without the general case's lists
        if is_plain or store.has_header(name := space.name(argv[-2])):
            return [], _HEADER
        return [name], _HEADER
    if len(argv) == 3 and argv[0] == STEP:
        return _cold_names_of_step(space, argv[1], integer(argv[2]) or 0), _HEADER
    names = [space.name(key) for key in islice(_keys(argv, is_plain), keys_max)]
    space.meter.units += len(names)
    need = _need(argv) if names else _HEADER
    if need is _VALUE and (overwritten := _overwritten(unwrap_once(argv))):
        if missing := [name for name in names if store.cache.shallow(name) is MISSING]:
            return missing, _SHALLOW
        for key in overwritten:
            if (name := space.name(key)) in names:
                names.remove(name)  # only once, because it may be a source too
    return _missing(space, names, argv, need)


def _missing(space: Keyspace, names: list[bytes], argv: list[bytes], need: Need) -> tuple[list[bytes], Need]:
    """Return what to load next for a command: its keys' records, then large values, then pages."""
    store = space.store
    if need is _VALUE:
        missing = [name for name in names if not store.is_resident(name)]
    elif need is _SHALLOW:
        missing = [name for name in names if store.cache.shallow(name) is MISSING]
    else:
        missing = [name for name in names if not store.has_header(name)]
    if not missing and need is not _HEADER:
        if need is not _VALUE:
            missing = _missing_values(space, names, argv, need)
        return missing or _missing_pages(space, names, argv), _VALUE
    return missing, need


def _is_simple_set(argv: list[bytes]) -> bool:
    """Tell whether a command is a SET without options, in a session or not."""
    if len(argv) == HEADER_ARGUMENTS + 3:
        return argv[0] == b"ONCE" and argv[HEADER_ARGUMENTS] == b"SET"
    return len(argv) == 3 and argv[0] == b"SET"


def _missing_values(space: Keyspace, names: list[bytes], argv: list[bytes], need: Need) -> list[bytes]:
    """Return the keys whose stubs are not enough for a command, given that their headers are cached."""
    store = space.store
    stubs: list[bytes] = []
    for name in names:
        cell = None if store.is_resident(name) else store.cache.header(name)
        if cell is not None and (is_stub_with_deadlines if need is _SHALLOW else is_stub)(cell.value):
            stubs.append(name)
    if not stubs or need is _SHALLOW:
        return stubs
    first = _first_missing(space, unwrap_once(argv))
    if first is None:
        return []
    # A script that reads one large value probably reads those of its next keys too.
    return stubs[stubs.index(first) :] if first in stubs else [first]


def _missing_pages(space: Keyspace, names: list[bytes], argv: list[bytes]) -> list[bytes]:
    """Return the next uncached pages that a command needs, given that its keys' records are cached."""
    for name in names:
        value = space.store.known(name)
        if isinstance(value, Collection) and value.pages:
            command = list(unwrap_once(argv))
            found = _LOOKING.get(command[0]) if len(names) == 1 else None
            pages = None if found is None else found.prefetch.missing_pages(space, value, command)
            if pages is None:
                page = _first_missing(space, command)
                pages = [] if page is None else [page]
            return pages
    return []


class _Missing(Exception):
    """A dry run has reached a record that is not cached."""

    def __init__(self, name: bytes) -> None:
        super().__init__(name)
        self.name = name


class _TooLong(Exception):
    """Aborts a dry run, which finds the records to prefetch, after `DRY_RUN_UNITS` units of work."""


def _give_up() -> None:
    raise _TooLong


class _Resident(OverlayStore):
    """A throwaway overlay that raises `_Missing` instead of reading from disk."""

    def __init__(self, store: CachedStore) -> None:
        super().__init__(store)
        self._store = store

    def _behind(self, key: bytes) -> Cell | None:
        if not self._store.is_resident(key):
            raise _Missing(key)
        return super()._behind(key)

    def _shallow_behind(self, key: bytes) -> Cell | None:
        if self._store.cache.shallow(key) is MISSING:
            raise _Missing(key)
        return super()._shallow_behind(key)

    def _peek_behind(self, key: bytes) -> Cell | None:
        if not self._store.has_header(key):
            raise _Missing(key)
        return super()._peek_behind(key)


def _first_missing(space: Keyspace, argv: Sequence[bytes]) -> bytes | None:
    """Do a dry run of a command; return the name of the first uncached record that it reads, or None."""
    command = lookup(argv[0]) if argv else None
    if command is None or command.handler is None or not command.check_arity(len(argv)):
        return None
    if b"no_multi" in command.flags:
        # No dry run for commands such as ONCE, whose session changes can't be discarded (rule S4).
        return None
    inner = space.within(_Resident(space.store))
    inner.seeds = None  # with new random numbers, each repetition would find another page missing
    is_read = command.kind is Kind.READ
    inner.meter = WorkMeter(_give_up, READ_DRY_RUN_UNITS if is_read else DRY_RUN_UNITS)
    space.meter.units += 0 if is_read else _SETUP_UNITS
    if command.group == b"scripting":  # a dry run must not change the script cache (rule S4)
        inner.change_state(scripts=space.state.scripts.for_trial())
    try:
        command.handler(inner, list(argv))
    except CommandFailed, _TooLong:
        return None
    except _Missing as missing:
        return missing.name
    finally:
        space.meter.units += inner.meter.interval - (0 if inner.meter.units else inner.meter.left)
    return None
