"""The keys as a command sees them: reads, and writes that check limits and stamp revisions.

A write either succeeds completely or returns the error reply for the command, so a command whose only write
comes last is atomic. A command that modifies a collection in several steps first reserves its share of the
write budget (`spend`, `check_room`), which raises CommandFailed if there is not enough. After that
nothing may fail.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

import google_crc32c

from balsadb.kv.protocol.errors import (
    DISKS_FULL,
    KEY_TOO_LONG,
    OUT_OF_MEMORY,
    OVER_BUDGET,
    VALUE_TOO_LONG,
    WRONG_TYPE,
    CommandFailed,
)
from balsadb.kv.protocol.event_classes import FOLLOWED, GENERIC, KEYEVENT, KEYSPACE, NEW
from balsadb.kv.protocol.limits import KEY_BYTES_MAX, LONG_ROOT_BYTES
from balsadb.kv.protocol.reply import Blocked, ErrorReply, Publication, Reply
from balsadb.kv.state import checksum
from balsadb.kv.state.change_feed import ChangeFeed
from balsadb.kv.state.cluster_settings import DEFAULT_SETTINGS
from balsadb.kv.state.digests import Digests
from balsadb.kv.state.libraries import Libraries
from balsadb.kv.state.parts import Parts
from balsadb.kv.state.rng import Rng
from balsadb.kv.state.scan_cursors import Cursors
from balsadb.kv.state.scripts import Scripts
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.state.side_effects import GONE, SideEffects
from balsadb.kv.state.user import AccountView, UsersView
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.database_view import EFFECTS_MAX, RecordSpace
from balsadb.kv.store.databases import DATABASES
from balsadb.kv.store.edited_string import EditedString, String
from balsadb.kv.store.expiry_index import make_expiry_entry
from balsadb.kv.store.headers import StringLength, header_of
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_encoding import NAMED, end_of, generation_of, needs_no_escape, pages_of
from balsadb.kv.store.overlay import OverlayStore
from balsadb.kv.store.pages import STREAM, UNKNOWN, Collection, Leaf, Node, Page, Value, empty_leaf
from balsadb.kv.store.records import INDEX, POSITION, VALUE, Record, StringRecord, deadline_of
from balsadb.kv.store.usage import key_bytes
from balsadb.kv.types.hashes import Hash, has_deadlines

if TYPE_CHECKING:
    from mypy_extensions import i64

_NOTED_BYTES_MAX: Final = 4_096
"""For a value longer than this, only its CRC is added to the running checksum (`kv.state.checksum`), which
saves copying the value."""
_REWRITTEN_SHARE: Final = 256
"""When a log entry rewrites a string that it has already written, this many bytes count as one byte of the
write budget. The charge bounds the time spent copying."""
_COPIED_BYTES: Final = 4_096
"""Rewriting this many bytes of a string counts as one item read towards a script's step limit."""
_EDITED_STRINGS: Final = 4
"""Editing a long string charges its whole length to the write budget. Outside transactions, that charge is
capped at `Limits.entry_bytes` divided by this number. Otherwise one SETBIT on a huge string would exceed
`entry_bytes`, and the log entry's remaining commands would have to be proposed again."""


def _noted(value: Value) -> object:
    """Return the form in which a value enters the running checksum (`kv.state.checksum`)."""
    if isinstance(value, bytes):
        return value if len(value) <= _NOTED_BYTES_MAX else google_crc32c.value(value)
    if isinstance(value, EditedString):
        # For a string that was edited in place, the length is enough here: `Keyspace.edit` adds the changed
        # bytes to the running checksum separately.
        return value.size
    assert isinstance(value, Collection)
    return value.kind, value.count


def _is_counted(cell: Cell | None) -> bool:
    """Tell whether overwriting a record with a string changes a count of its database."""
    return cell is not None and (cell.deadline_ms != 0 or isinstance(cell.value, Collection))


class Keyspace(RecordSpace):
    """The keys as commands see them, both while a log entry is applied and for reads between entries."""

    __slots__ = (
        "_inner",
        "ahead_ms",
        "caller",
        "classes",
        "cursors",
        "digests",
        "entry_sizes",
        "events",
        "full",
        "halted",
        "history",
        "inside",
        "libraries",
        "observed",
        "origin",
        "parts",
        "random_reads",
        "read_bytes",
        "read_seed",
        "resized",
        "scripting",
        "scripts",
        "sessions",
        "settings",
        "skips",
        "spent",
        "spent_max",
        "steps",
        "stop",
        "users",
        "work_max",
    )

    history: ChangeFeed
    """The change feed. Set by the state machine; a transaction's keyspace has none."""
    parts: Parts
    """The parts of large requests. Set by the state machine; a transaction's keyspace has none."""
    users: UsersView
    """Users and their permissions. Set by the state machine."""
    inside: Callable[[Keyspace, list[bytes], ErrorReply], Reply]
    """Runs a command inside a transaction, script or ONCE, or returns the given error if it is not allowed
    there. The state machine sets this, because this module can't import the command table."""

    def __init__(
        self, records: Records, digests: Digests, sessions: Sessions, cursors: Cursors | None = None
    ) -> None:
        super().__init__(records)
        self._inner: Keyspace | None = None
        """The nested keyspace that buffers a transaction's writes. It is reused for each transaction."""
        self.observed = SideEffects()
        self.scripts = Scripts()
        self.libraries = Libraries()
        self.settings = DEFAULT_SETTINGS
        self.scripting = 0
        """0 outside scripts, 1 while a read-only script runs, and 2 while any other script runs."""
        self.ahead_ms = 0
        """How far log time is ahead of wall-clock time. Timestamps from and to clients are in wall-clock
        time, and are converted with this (rule S6)."""
        self.cursors = cursors or Cursors()
        """The SCAN cursors that this node has issued."""
        self.digests = digests
        self.sessions = sessions
        self.classes = 0
        """Enabled classes of keyspace notifications (`kv.protocol.event_classes`)."""
        self.events = 0
        """The classes of notifications to publish: `classes`, or 0 if neither `K` nor `E` is enabled."""
        self.caller: AccountView | None = None
        """The ACL user of the running command; None for `default`, which has all permissions (rule S7)."""
        self.random_reads = 0
        """Number of reads outside the log that have used randomness."""
        self.read_seed = 0
        """Extra random seed, so that successive reads outside the log differ. 0 for commands in the log."""
        self.skips: tuple[int, ...] = ()
        """Positions of the commands in the current entry that a verdict says to skip (rule S9)."""
        self.spent = 0
        """Bytes of writes and replies that the current entry has charged to its write budget (rule S5)."""
        self.spent_max = self.limits.change_bytes
        """The value of `spent` at which the running command has used up its write budget."""
        self.origin = 0
        """The node that proposed the current entry."""
        self.stop: i64 = 0
        """Batch position at which the current entry stops running: after its last command, or earlier if the
        entry has used up its budget (rule S5)."""
        self.halted = False
        """True if the current entry ends with a command that was refused for lack of room in its session."""
        self.work_max = 0
        """Limit on the items, such as collection elements, that the current log entry's commands read. Once
        it is exceeded, no further command of the entry runs. 0 (no limit) below feature level 4."""
        self.read_bytes = 0
        """Total size of the replies to the current entry's local slots (reads that are pipelined between its
        writes). Not replicated."""
        self.steps: i64 = 0
        """Lua steps used by all scripts of the current transaction."""
        self.resized: dict[bytes, int] = {}
        """The storage keys that have changed since `settle_usage`, each with its size before. Collections are
        modified in place, so their new size is known only after the command. Strings are counted at once."""
        self.entry_sizes = self.databases.sizes.copy()
        """The databases' sizes before the commands of the current entry."""
        self.full = 0
        """A bit for each database that refuses commands which add data. It changes only between the commands
        of a log entry, so never within a transaction or script."""

    def __len__(self) -> int:
        """Return the number of keys in the selected database."""
        return self.databases.size(self.database, len(self.records))

    def begin(self) -> Keyspace:
        """Begin a transaction, and return the keyspace that buffers its writes until `end`."""
        if len(self.resized) > 0:
            self.settle_usage()
        inner = self._inner
        if inner is None:
            inner = self._inner = self.within(OverlayStore(self.records))
        else:  # reuse the nested keyspace, since creating one takes longer than running a short script
            inner._follow(self)
        return inner

    def within(self, changes: OverlayStore) -> Keyspace:
        """Return a copy of this keyspace whose writes are buffered in `changes`."""
        inner = Keyspace(changes, self.digests, self.sessions, self.cursors)
        inner.inside, inner.users, inner.meter = self.inside, self.users, self.meter
        inner.databases.is_shared = True
        inner._follow(self)
        return inner

    def _follow(self, outer: Keyspace) -> None:
        self.sessions, self.scripts, self.libraries = outer.sessions, outer.scripts, outer.libraries
        self.settings, self.full = outer.settings, outer.full
        self.databases.take(outer.databases)
        self.observed.follow(outer.observed)
        self.select(outer.database)
        self.index, self.position, self.caller = outer.index, outer.position, outer.caller
        self.features, self.ahead_ms, self.events = outer.features, outer.ahead_ms, outer.events
        self.spent_max = outer.limits.change_bytes
        self.scripting = self.looked = self.tree_looked = self.legacy_looked = self.spent = 0
        self.steps = 0
        self.pass_time(outer.log_time_ms, outer._overdue)
        self.now_ms, self.read_seed = outer.now_ms, outer.read_seed  # for a script that runs as a read

    def commit(self) -> None:
        """Apply the writes of the current transaction."""
        inner = self._inner
        assert inner is not None
        assert isinstance(inner.records, OverlayStore)
        if len(inner.resized) > 0:
            inner.settle_usage()
        inner.records.merge(self.meter)
        self.effects += inner.effects
        if len(self.effects) >= EFFECTS_MAX:
            self.fold_effects()
        self.databases.take(inner.databases)
        self.observed.take(inner.observed)
        self.libraries = inner.libraries
        self.select(self.database)

    def end(self) -> None:
        """End the current transaction, discarding its writes unless it was committed."""
        inner = self._inner
        assert inner is not None
        assert isinstance(inner.records, OverlayStore)
        self.tree_looked += inner.tree_looked + inner.looked
        inner.records.discard()
        inner.observed.discard()
        inner.effects.clear()
        inner.resized.clear()

    def fold_effects(self) -> None:
        """Replace the log entry's list of changes so far (`effects`) by its checksum, to bound its memory."""
        self.effects[:] = checksum.fold(self.effects) if self.features.checksums else []

    def recover(self) -> None:
        """Reset the per-command state after a command has raised an exception."""
        self._inner = self.caller = None
        self.sessions.caller = b""
        self.scripting = self.read_seed = 0
        self.resized.clear()
        self.select(0)

    @property
    def inner_position(self) -> int:
        """The position in its log entry of the last command that ran inside a transaction."""
        return 0 if self._inner is None else self._inner.position

    @property
    def date_ms(self) -> int:
        """The current log time converted to wall-clock time, for commands that report the time."""
        return max(0, self.log_time_ms - self.ahead_ms)

    def get(self, key: bytes, is_use: bool = True) -> Record | None:
        """Return the record of a key of any type; None if the key does not exist.

        Without `is_use`, the lookup does not protect the key from eviction.
        """
        self.meter.add(1)
        name = self.name(key)
        record = self.records.get(name)
        if self._overdue and record is not None and self.is_due(deadline_of(record)):
            record = None
        self.observed.count(record is not None)
        if is_use and record is not None:
            self.observed.used(name)
        return record

    def header(self, key: bytes) -> Record | None:
        """Like `get`, but return a header (`kv.store.headers`), even if the value is cached."""
        self.meter.add(1)
        cell = self.records.peek(self.name(key))
        if self._overdue and cell is not None and self.is_due(cell.deadline_ms):
            cell = None
        self.observed.count(cell is not None)
        return None if cell is None else header_of(cell.stored())

    def stored(self, key: bytes) -> Record | None:
        """Like `get`, but a long string may be an `EditedString`, which saves joining its pieces."""
        self.meter.add(1)
        name = self.name(key)
        cell = self.records.cell(name)
        if self._overdue and cell is not None and self.is_due(cell.deadline_ms):
            cell = None
        self.observed.found(name, cell is not None)
        return None if cell is None else cell.stored()

    def string(self, key: bytes) -> StringRecord | None:
        """Return the record of a string, or None. Raises CommandFailed when the key holds something else."""
        record = self.get(key)
        if record is not None and type(record[VALUE]) is not bytes:
            raise CommandFailed(WRONG_TYPE)
        return record  # type: ignore[return-value]  # mypy does not narrow a tuple by its item

    def value(self, key: bytes) -> bytes | None:
        """Return the value of a string, or None. Raises CommandFailed when the key holds something else."""
        if not self._overdue and not self._prefix and needs_no_escape(key):
            value = self.records.value(key)
            self.observed.found(key, value is not None)
        else:
            record = self.get(key)
            value = None if record is None else record[VALUE]
        if value is None or isinstance(value, bytes):
            return value
        raise CommandFailed(WRONG_TYPE)

    def version(self, key: bytes) -> bytes:
        """Return the revision of a key's last change, which WATCH compares; `0` if the key does not exist."""
        record = self.header(key)
        return b"0" if record is None else b"%d:%d" % (record[INDEX], record[POSITION])

    def write(self, key: bytes, value: bytes) -> ErrorReply | None:
        """Set a key to a string without a TTL; return the error reply if that fails."""
        if len(key) > KEY_BYTES_MAX:
            return KEY_TOO_LONG
        if len(value) > self.limits.value_bytes:
            return VALUE_TOO_LONG
        spent = self.spent + len(key) + len(value)
        if spent > self.spent_max:
            return OVER_BUDGET
        self.spent = spent
        direct = self._direct
        if (
            direct is not None
            and needs_no_escape(key)
            # Of the database's counts, the fast path updates only that of the keys with a TTL.
            and (
                self._plain
                or not (self._prefix or self.databases.counts_bytes or _is_counted(direct.peek(key)))
            )
        ):
            observed = self.observed
            if observed.every or observed.awaited:
                observed.note(key, self.position)
            if self._plain and self._has_ttls and direct.ends_ttl(key):
                self.count_volatile(key, -1)
            direct.write(key, value, self.index, self.position, 0)
            self.effects.append(
                (self.database, key, value if len(value) <= _NOTED_BYTES_MAX else _noted(value), 0)
            )
        else:
            self._set(self.name(key), value, 0)
        return None

    def write_all(self, values: Mapping[bytes, bytes]) -> ErrorReply | None:
        """Set several keys atomically; return the error reply if that fails."""
        spent = self.spent
        for key, value in values.items():
            if len(key) > KEY_BYTES_MAX:
                return KEY_TOO_LONG
            if len(value) > self.limits.value_bytes:
                return VALUE_TOO_LONG
            spent += len(key) + len(value)
        if spent > self.spent_max:
            return OVER_BUDGET
        self.spent = spent
        for key, value in values.items():
            self._set(self.name(key), value, 0)
        return None

    def _set(self, name: bytes, value: Value, deadline_ms: int) -> None:
        """Set a key's record, update the database's key and type counts, and free the old value's pages."""
        self.meter.add(1)
        was_volatile = False
        if self._plain:
            was_volatile = self._has_ttls and self.store.ends_ttl(name)
        elif self._has_ttls or not self.databases.is_plain(self.database):
            cell = self.records.peek(name)
            if self.databases.counts_bytes:
                self._resize(name, None if cell is None else cell.value, value, deadline_ms)
            if cell is None:
                self.databases.count_keys(self.database, 1)
            else:
                former, was_volatile = cell.value, cell.deadline_ms != 0
                self._release(former, value)
                if isinstance(former, Collection):
                    self.count_kind(former.kind, -1)
        if isinstance(value, Collection):
            self.count_kind(value.kind, 1)
        if was_volatile != (deadline_ms != 0):
            self.count_volatile(name, -1 if was_volatile else 1)
        self.observed.note(name, self.position)
        self.records.write(name, value, self.index, self.position, deadline_ms)
        self.effects.append((self.database, self.key(name), _noted(value), deadline_ms))
        if len(self.effects) >= EFFECTS_MAX:
            self.fold_effects()

    def _release(self, value: Value, successor: Value | None = None) -> None:
        """Delete the pages of a removed collection, in constant time.

        The pages are kept if `successor` is the same collection with a new expiry time.
        """
        if isinstance(value, Collection) and value.pages:
            if isinstance(successor, Collection) and successor.collection_id == value.collection_id:
                return
            self.records.drop([pages_of(self.generation, value.collection_id)], value.pages)
            self.count_pages(-value.pages)

    def replace(self, key: bytes, value: Value, deadline_ms: int, former: Record | None) -> ErrorReply | None:
        """Set a key's value and expiry time (0 for no expiry); return the error reply if that fails.

        `former` is the key's current record, from `get` or `header`. An expiry time in the past deletes the
        key.
        """
        if self.is_due(deadline_ms):
            return None if former is None else self.remove_all({key: former})
        former_ms = 0 if former is None else deadline_of(former)
        if len(key) > KEY_BYTES_MAX:
            return KEY_TOO_LONG
        size = 0
        if isinstance(value, bytes):
            size = len(value)
            if size > self.limits.value_bytes:
                return VALUE_TOO_LONG
        elif former is None or value is not former[VALUE] or former[INDEX] != self.index:
            size = self.rewritten_bytes(value)
        spent = self.spent + (2 if deadline_ms else 1) * len(key) + size
        if spent > self.spent_max:
            return OVER_BUDGET
        self.spent = spent
        name = self.name(key)
        if isinstance(value, Page):
            if former is not None and value is former[VALUE]:
                value = self.records.own(name, self.index, self.position)
            else:
                # Copy the collection: for RENAME and COPY it is still the source key's value.
                value = value.copy()
        self._set(name, value, deadline_ms)
        self._move_expiry_entry(name, former_ms, deadline_ms)
        if isinstance(value, Collection) and has_deadlines(value):
            self.schedule_field_expiry(key, Hash(self, value).next_deadline)
        return None

    def schedule_field_expiry(self, key: bytes, deadline_ms: int) -> None:
        """Add a hash to the expiry index, so that its fields are checked for expiry at `deadline_ms`."""
        if deadline_ms:
            self.records.set_expiry_entry(make_expiry_entry(deadline_ms, self.name(key)), True)

    def _move_expiry_entry(self, name: bytes, former_ms: int, deadline_ms: int) -> None:
        if 0 < former_ms < deadline_ms and self.features.lazy_expiry_index:
            # Extending a TTL is common, so save a write: the old expiry index entry stays, and is moved to
            # the new expiry time when it comes due.
            return
        if former_ms != deadline_ms:
            if former_ms:
                self.records.set_expiry_entry(make_expiry_entry(former_ms, name), False)
            if deadline_ms:
                self.records.set_expiry_entry(make_expiry_entry(deadline_ms, name), True)

    def update(self, key: bytes, value: bytes, former: Record | None) -> ErrorReply | None:
        """Set a key to a string and keep its TTL; return the error reply if that fails."""
        deadline_ms = 0 if former is None else deadline_of(former)
        reused = 0
        if former is not None and self.features.exact_charges:
            self.look_in_tree(len(value) // _COPIED_BYTES)
            if former[INDEX] == self.index and isinstance(former[VALUE], (bytes, StringLength)):
                # This log entry has already charged the old value to the write budget. The new value replaces
                # it in memory, so most of that charge is refunded (rule S5).
                reused = min(len(value), len(former[VALUE]))
                reused -= reused // _REWRITTEN_SHARE
        self.spent -= reused
        refusal = self.replace(key, value, deadline_ms, former) if deadline_ms else self.write(key, value)
        if refusal is not None:
            self.spent += reused
        return refusal

    def edit(
        self, key: bytes, value: String, former: Record | None, changes: list[tuple[int, bytes]]
    ) -> ErrorReply | None:
        """Like `update`, for a string that differs from `former` only by `changes`, as (offset, data).

        The checksum covers only the changes, so that nothing reads the whole string.
        """
        if isinstance(value, bytes):
            return self.update(key, value, former)
        if not self.features.string_edits:
            return self.update(key, value.joined(), former)
        if len(key) > KEY_BYTES_MAX:
            return KEY_TOO_LONG
        if value.size > self.limits.value_bytes:
            return VALUE_TOO_LONG
        # Count the work of joining the `EditedString` into `bytes` now, because a later command that joins it
        # does not count that work.
        if self.scripting:
            self.look_in_tree(value.size // _COPIED_BYTES)
        else:
            self.meter.add(min(value.size // _COPIED_BYTES, self.meter.interval))
        # The whole string stays in memory until a checkpoint, so its length is charged to the write budget,
        # once per log entry (rule S5).
        held = value.size - (len(former[VALUE]) if former is not None and former[INDEX] == self.index else 0)
        if not self.in_transaction:
            held = min(held, self.limits.entry_bytes // _EDITED_STRINGS)
        spent = self.spent + len(key) + max(held, sum([len(data) for _, data in changes]))
        if spent > self.spent_max:
            return OVER_BUDGET
        self.spent = spent
        self._set(self.name(key), value, 0 if former is None else deadline_of(former))
        self.effects.append([(offset, _noted(data)) for offset, data in changes])
        return None

    def remove_all(self, former: dict[bytes, Record]) -> ErrorReply | None:
        """Delete keys atomically, given their records or headers; return the error reply if that fails."""
        spent = self.spent + sum(len(key) for key in former)
        if spent > self.spent_max:
            return OVER_BUDGET
        self.spent = spent
        for key, record in former.items():
            self.remove(self.name(key), record)
        return None

    def rename(self, key: bytes, to: bytes, record: Record) -> ErrorReply | None:
        """Rename a key, keeping its TTL and overwriting the target; return the error reply if that fails."""
        size = self.rewritten_bytes(record[VALUE])
        if self.spent + len(key) + len(to) * 2 + size > self.spent_max:
            return OVER_BUDGET  # the write budget is checked up front, because two writes follow
        refusal = self.replace(to, record[VALUE], deadline_of(record), self.header(to))
        if refusal is None:
            self.remove(self.name(key), record, moved=True)
        return refusal

    def remove(self, name: bytes, record: Record, moved: bool = False) -> None:
        """Delete a record by its storage key. With `moved`, a collection's pages are kept for its new key."""
        self.meter.add(1)
        if self.databases.counts_bytes:
            self._resize(name, record[VALUE], None, GONE)
        self.records.remove(name)
        self.effects.append((self.database, self.key(name), None))
        if len(self.effects) >= EFFECTS_MAX:
            self.fold_effects()
        self.observed.note(name, self.position)
        value = record[VALUE]
        if isinstance(value, Collection):
            self.count_kind(value.kind, -1)
            if not moved:
                self._release(value)
        self.databases.count_keys(self.database, -1)
        if deadline_ms := deadline_of(record):
            self.count_volatile(name, -1)
            self.records.set_expiry_entry(make_expiry_entry(deadline_ms, name), False)

    # -------------------------------------------------------------- collections

    def spend(self, size: int) -> None:
        """Charge `size` bytes to the write budget, or raise CommandFailed if they don't fit (rule S5)."""
        if self.spent + size > self.spent_max:
            raise CommandFailed(OVER_BUDGET)
        self.spent += size

    def rewritten_bytes(self, value: Value) -> int:
        """Return the bytes to charge to the write budget for rewriting a value, as in RENAME (rule S5)."""
        size = len(value)
        return (
            size
            if isinstance(value, bytes) or (size > LONG_ROOT_BYTES and self.features.exact_charges)
            else 0
        )

    def check_removal(self, count: int, command: bytes, instead: bytes) -> None:
        """Below feature level 4, raise CommandFailed if removing `count` items exceeds `limits.items`."""
        if not self.features.large_limits:
            self.check_items(count, command, instead)

    def check_room(self, key: bytes, size: int) -> None:
        """Raise CommandFailed if `key` is too long or `size` bytes exceed the remaining write budget.

        A command that writes two keys calls this first, so that it can't fail between the writes.
        """
        if len(key) > KEY_BYTES_MAX:
            raise CommandFailed(KEY_TOO_LONG)
        if self.spent + size > self.spent_max:
            raise CommandFailed(OVER_BUDGET)

    def collection(self, key: bytes, kind: int) -> Collection | None:
        """Return a key's collection for reading, or None. Raises CommandFailed if the key has another
        type."""
        if not self._overdue:
            name = self.name(key)
            value = self.records.value(name)
            self.observed.found(name, value is not None)
        else:
            record = self.get(key)
            value = None if record is None else record[VALUE]
        if value is None or (isinstance(value, Collection) and value.kind == kind):
            return value
        raise CommandFailed(WRONG_TYPE)

    def own(self, key: bytes, kind: int, trees: int = 1) -> Collection:
        """Return a key's collection for writing, creating it if necessary.

        Raises CommandFailed if the key has another type or is too long. After this call the command must not
        fail, and must call `settle`.
        """
        name = self.name(key)
        found = self.collection(key, kind)
        if found is None:
            if len(key) > KEY_BYTES_MAX:
                raise CommandFailed(KEY_TOO_LONG)
            roots: list[Node] = [empty_leaf() for _ in range(trees)]
            self._set(name, Collection(kind, roots), 0)
        elif found.size > LONG_ROOT_BYTES:
            cell = self.records.cell(name)
            if cell is not None and cell.index != self.index:
                # The next checkpoint rewrites this large root record, so the first command of an entry that
                # changes it is charged its whole size. The charge is not checked: `own` must not fail here.
                self.spent += self.rewritten_bytes(found)
        self.observed.note(name, self.position)
        page = self.own_page(name)
        assert isinstance(page, Collection)
        self._note_owned(key, page)
        return page

    def own_unseen(self, key: bytes) -> Collection:
        """Return an existing collection for a change that must not trigger WATCH or wake blocked clients."""
        record = self.get(key)
        assert record is not None
        page = self.records.own(self.name(key), record[INDEX], record[POSITION])
        assert isinstance(page, Collection)
        self._note_owned(key, page)
        return page

    def _note_owned(self, key: bytes, collection: Collection) -> None:
        """Add a collection's key to the running checksum's input, ahead of the changes to its items."""
        if self.databases.counts_bytes:
            self.resizing(self.name(key), collection)
        if len(self.effects) >= EFFECTS_MAX:
            # Hash `effects` before the collection is appended, not after: a newly created stream has no
            # metadata yet, so it can't be encoded.
            self.fold_effects()
        self.effects.append(
            (self.database, key, collection if collection.kind == STREAM else collection.kind)
        )

    def settle(self, key: bytes, collection: Collection) -> None:
        """Finish modifying a collection: if it is now empty, delete its key and publish the event `del`."""
        root = collection.roots[0]
        if isinstance(root, Leaf) and not root.count:
            record = self.records.get(self.name(key))
            assert record is not None
            self.remove(self.name(key), record)
            self.notify(GENERIC, b"del", key)

    def drop(self, key: bytes) -> bool:
        """Delete a key; tell whether it existed."""
        record = self.header(key)
        if record is not None:
            self.remove(self.name(key), record)
        return record is not None

    def renew(self, key: bytes, kind: int, trees: int = 1) -> Collection:
        """Empty a key's collection in constant time, and return it for writing."""
        collection = self.own(key, kind, trees)
        if collection.pages:
            self.records.drop([pages_of(self.generation, collection.collection_id)], collection.pages)
            self.count_pages(-collection.pages)
        collection.collection_id, collection.pages, collection.item_bytes = 0, 0, UNKNOWN
        self.effects.append("renew")
        collection.roots[:] = [empty_leaf() for _ in range(trees)]
        collection.measure()
        return collection

    def block(
        self, timeout_ms: int, otherwise: Reply, argv: list[bytes] | None = None, retry_ms: int = 0
    ) -> Blocked:
        """Return the `Blocked` result of a blocking command that found no data."""
        return Blocked(timeout_ms, otherwise, (self.index, self.position), argv, retry_ms)

    def rng(self) -> Rng:
        """Return a random generator for the running command; a logged one gets the same on all replicas."""
        return Rng(self.index, self.position, self.read_seed)

    # ---------------------------------------------------------------- databases

    def clear(self) -> None:
        """Delete all keys of all databases."""
        self.records.clear()
        self.effects.append("clear")
        self.databases.clear()
        self.resized.clear()
        self.observed.database_replaced = True
        self.select(self.database)

    def clear_database(self) -> None:
        """Delete all keys of the selected database, in constant time."""
        self.effects.append(("clear", self.database))
        if self.databases.is_alone(self.database):
            self.clear()
            return
        ranges, count = self.databases.drop(self.database, len(self.records))
        self.records.drop(ranges, count)
        self.observed.database_replaced = True
        self.select(self.database)

    # ------------------------------------------------------------ memory limits

    def resizing(self, name: bytes, value: Value | None) -> None:
        """Remember a key's size before it changes; `value` is its current value, or None."""
        if self.databases.counts_bytes and name not in self.resized:
            self.resized[name] = 0 if value is None else key_bytes(name, value)

    def _resize(self, name: bytes, former: Value | None, value: Value | None, deadline_ms: int) -> None:
        """Update the database's size and record the write, for a key that is set or (with None) deleted."""
        is_pending = len(self.resized) > 0 and name in self.resized
        if is_pending or (value is not None and not isinstance(value, bytes)):
            self.resizing(name, former)
            return
        if self.databases.is_measured(name):
            size = 0 if value is None else key_bytes(name, value)
            self.databases.count_bytes(
                self.database, size - (0 if former is None else key_bytes(name, former))
            )
        self.observed.wrote(name, deadline_ms)

    def settle_usage(self) -> None:
        """Update the databases' sizes after keys have changed."""
        databases = self.databases
        for name, before in self.resized.items():
            self.meter.add(1)
            number = databases.find(generation_of(name))
            if number is not None:
                cell = self.records.peek(name)
                if databases.is_measured(name):
                    databases.count_bytes(
                        number, (0 if cell is None else key_bytes(name, cell.value)) - before
                    )
                self.observed.wrote(name, GONE if cell is None else cell.deadline_ms)
        self.resized.clear()

    def check_memory(self) -> None:
        """Update the databases' sizes, and decide which databases are full."""
        if len(self.resized) > 0:
            self.settle_usage()
        settings = self.settings
        self.full = (1 << DATABASES) - 1 if settings.disks_full else settings.memory.full(self.databases)

    def no_room(self) -> ErrorReply | None:
        """Return the error reply for a command that adds data to the selected database, if that is full."""
        if not self.full >> self.database & 1:
            return None
        return DISKS_FULL if self.settings.disks_full else OUT_OF_MEMORY

    # ------------------------------------------------------------------- events

    def choose_events(self, classes: int) -> None:
        """Set the enabled classes of keyspace notifications, from the current entry on."""
        self.classes = classes
        self.events = classes if classes & (KEYSPACE | KEYEVENT) else 0
        observed, following = self.observed, bool(classes & FOLLOWED)
        if following and not observed.following:
            self.history.begin(self.index)
        observed.want(observed.tracking, following)

    def is_new(self, key: bytes) -> bool:
        """Tell whether writing a key must publish the event `new`: it is enabled and the key is missing."""
        return self.events != 0 and self.events & NEW != 0 and self.header(key) is None

    def notify(self, kind: int, event: bytes, key: bytes, new: bool = False, database: int = -1) -> None:
        """Publish a keyspace notification if its class is enabled.

        With `new`, the command has created the key, so the event `new` is published first. `database`
        defaults to the selected one.
        """
        if new:
            self.notify(NEW, b"new", key, False, database)
        if self.events & kind:
            number = self.database if database < 0 else database
            messages = self.observed.messages
            if self.events & KEYSPACE:
                messages.append(Publication(b"__keyspace@%d__:%b" % (number, key), event, False))
            if self.events & KEYEVENT:
                messages.append(Publication(b"__keyevent@%d__:%b" % (number, event), key, False))

    # -------------------------------------------------------------------- scans

    def slice(self, start: bytes, count: int, prefix: bytes = b"") -> tuple[list[bytes], bytes | None, int]:
        """Scan up to `count` records from `start` on for keys with a prefix.

        Return the unexpired keys, the key to resume at (None at the end), and the number of keys found
        including expired ones. The key at which one call stops may differ between replicas. The total over a
        whole scan does not, so it may be charged to a script's step limit.
        """
        found, then = self.records.slice(self.name(start), count)
        self.meter.add(len(found))
        end = end_of(self.name(prefix)) if prefix else self._end
        found = [one for one in found if one[0] < end]
        keys = [self.key(name) for name, deadline in found if not self.is_due(deadline)]
        return keys, self.key(then) if then is not None and then < end else None, len(found)

    def last_key(self) -> bytes | None:
        """Return the greatest key, which may be a recently deleted one; None if the database is empty.

        The result differs between replicas, so only reads outside the log may use it.
        """
        last = self.store.last_key(self._end)
        return None if last is None or last < self._prefix else self.key(last)

    @property
    def _end(self) -> bytes:
        """The storage key at which the selected database's keys end (exclusive)."""
        return end_of(self._prefix) if self._prefix else NAMED
