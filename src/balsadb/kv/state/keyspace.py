"""The keys as a command sees them: reads, and writes that check limits and stamp revisions.

A write either succeeds completely or returns the error reply for the command, so a command whose only write
comes last is atomic. A command that modifies a collection in several steps first reserves its share of the
write budget (`spend`, `check_room`), which raises CommandFailed if there is not enough. After that
nothing may fail.
"""

from __future__ import annotations

import dataclasses
import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

from balsadb.errors import InvariantError
from balsadb.kv.protocol.event_classes import FOLLOWED, GENERIC, KEYEVENT, KEYSPACE, NEW
from balsadb.kv.state import checksum
from balsadb.kv.state.expiry_entries import add_expiry_entry, drop_expiry_entry, end_ttl
from balsadb.kv.state.observations import Observations
from balsadb.kv.state.page_ownership import check_key, drop_pages
from balsadb.kv.state.removals import Removals
from balsadb.kv.state.rng import Rng
from balsadb.kv.state.shared import SharedState
from balsadb.kv.state.size_ledger import SizeLedger
from balsadb.kv.state.steps import EXPIRY_WORK, FIELD_WORK
from balsadb.kv.state.user import AccountView
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.database_view import CHECKSUM_ITEMS_MAX, RecordSpace
from balsadb.kv.store.databases import DATABASES, Databases
from balsadb.kv.store.edited_string import EditedString
from balsadb.kv.store.headers import header_of
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_encoding import needs_no_escape, quoted
from balsadb.kv.store.overlay import OverlayStore
from balsadb.kv.store.pages import STREAM, UNKNOWN, Collection, Leaf, Node, Page, Value, empty_leaf
from balsadb.kv.store.records import INDEX, POSITION, VALUE, Record, StringRecord, deadline_of
from balsadb.kv.store.shared_ids import may_share
from balsadb.kv.store.stubs import StringStub, stub_of
from balsadb.kv.types.hashes import Hash, has_deadlines
from balsadb.protocol.errors import (
    DISKS_FULL,
    KEY_TOO_LONG,
    OUT_OF_MEMORY,
    OVER_BUDGET,
    VALUE_TOO_LONG,
    WRONG_TYPE,
    CommandFailed,
)
from balsadb.protocol.limits import KEY_BYTES_MAX, LONG_ROOT_BYTES
from balsadb.protocol.reply import Blocked, ErrorReply, Publication, Reply
from balsadb.util import crc32c

if TYPE_CHECKING:
    from mypy_extensions import i64

_NOTED_BYTES_MAX: Final = 4_096
"""For a value longer than this, only its CRC is added to the running checksum (`kv.state.checksum`), which
saves copying the value."""


def noted(value: Value) -> object:
    """Return the form in which a value enters the running checksum (`kv.state.checksum`)."""
    if isinstance(value, bytes):
        return value if len(value) <= _NOTED_BYTES_MAX else crc32c.value(value)
    if isinstance(value, EditedString):
        # For a string that was edited in place, the length is enough here: `edit` adds the changed
        # bytes to the running checksum separately.
        return value.size
    assert isinstance(value, Collection)
    return value.kind, value.count


def _count_string(databases: Databases, database: int, store: CachedStore, name: bytes) -> bool:
    """Count a key that is about to be set to a string without a TTL.

    Return False, and count nothing, if the write changes more than the database's number of keys.
    """
    if databases.counts_bytes:
        return False
    cell = store.peek(name)
    if cell is None:
        databases.count_keys(database, 1)
        return True
    return cell.deadline_ms == 0 and not isinstance(cell.value, Collection)


class Keyspace(RecordSpace):
    """The keys as commands see them.

    A state machine has one for logged commands, and a reader for the commands that only this node runs.
    """

    __slots__ = (
        "_inner",
        "caller",
        "full",
        "inside",
        "observed",
        "origin",
        "removals",
        "scripting",
        "seeds",
        "sizes",
        "spent",
        "spent_max",
        "state",
        "steps",
    )

    def __init__(
        self,
        records: Records,
        state: SharedState,
        inside: Callable[[Keyspace, list[bytes], ErrorReply], Reply],
        is_reader: bool = False,
        seeds: Iterator[int] | None = None,
    ) -> None:
        super().__init__(records, is_reader)
        self.state = state
        self.inside = inside
        """Runs a command inside a transaction, script or ONCE, or returns the given error if it is not
        allowed there. This module can't import the command table."""
        self._inner: Keyspace | None = None
        """The nested keyspace that buffers a transaction's writes. It is reused for each transaction."""
        self.observed = Observations()
        self.sizes = SizeLedger(records, self.databases, self.observed)
        self.removals = Removals()
        self.scripting = 0
        """0 outside scripts, 1 while a read-only script runs, and 2 while any other script runs."""
        self.caller: AccountView | None = None
        """The ACL user of the running command; None for `default`, which has all permissions (rule S7)."""
        self.seeds = seeds
        """Tells apart the random draws at one position of the log: those of a node's reader and views, which
        share it, or those of one logged script. None for other logged commands."""
        self.spent = 0
        """Bytes of writes and replies that the current entry has charged to its write budget (rule S5)."""
        self.spent_max = self.limits.change_bytes
        """The value of `spent` at which the running command has used up its write budget."""
        self.origin = 0
        """The node that proposed the current entry."""
        self.steps: i64 = 0
        """Lua steps used by all scripts of the current transaction."""
        self.full = 0
        """A bit for each database that refuses commands which add data. It changes only between the commands
        of a log entry, so never within a transaction or script."""

    def __len__(self) -> int:
        """Return the number of keys in the selected database."""
        return self.databases.size(self.database, len(self.records))

    def change_state(self, **fields: Any) -> None:
        """Set fields of `state`."""
        self.state = dataclasses.replace(self.state, **fields)

    def make_reader(self, seed: int) -> Keyspace:
        """Return a keyspace on the same data that can't change it, nor this one's checksum or budgets."""
        reader = Keyspace(self.records, self.state, self.inside, True, itertools.count(seed))
        reader.features = self.features
        reader.databases = self.databases
        reader.removals = self.removals
        reader.meter = self.meter
        reader.observed = self.observed
        return reader

    def catch_up(self, writer: Keyspace) -> None:
        """Move a reader to the point of the log that `writer` has reached."""
        self.state = writer.state
        self.index = writer.index
        self.position = writer.position
        self.pass_time(writer.log_time_ms, writer._overdue)
        self.select(0)

    # ------------------------------------------------------------- transactions

    def begin(self) -> Keyspace:
        """Begin a transaction, and return the keyspace that buffers its writes until `end`."""
        if len(self.sizes.pending) > 0:
            self.sizes.settle(self.meter)
        inner = self._inner
        if inner is None:
            inner = self._inner = self.within(OverlayStore(self.records, self.features))
        else:  # reuse the nested keyspace, since creating one takes longer than running a short script
            inner._follow(self)
        return inner

    def within(self, changes: OverlayStore) -> Keyspace:
        """Return a copy of this keyspace whose writes are buffered in `changes`."""
        inner = Keyspace(changes, self.state, self.inside)
        inner.features = self.features
        inner.meter = self.meter
        inner.databases.is_shared = True
        inner.removals = Removals(is_buffer=True)
        inner._follow(self)
        return inner

    def _follow(self, outer: Keyspace) -> None:
        self.state = outer.state
        self.full = outer.full
        self.databases.take(outer.databases)
        self.observed.follow(outer.observed)
        self.select(outer.database)
        self.index, self.position, self.caller = outer.index, outer.position, outer.caller
        self.spent_max = self.features.limits.change_bytes
        self.scripting = self.looked = self.spent = 0
        self.steps = 0
        self.pass_time(outer.log_time_ms, outer._overdue)
        self.now_ms, self.seeds = outer.now_ms, outer.seeds  # for a script that runs as a read

    def commit(self) -> None:
        """Apply the writes of the current transaction. A reader keeps only which keys were read."""
        inner = self._inner
        assert inner is not None
        assert isinstance(inner.records, OverlayStore)
        if self.is_reader:
            self.observed.reads += inner.observed.reads
            return
        if len(inner.sizes.pending) > 0:
            inner.sizes.settle(self.meter)
        inner.records.merge(self.meter)
        self.checksum_input += inner.checksum_input
        if len(self.checksum_input) >= CHECKSUM_ITEMS_MAX:
            self.fold_checksum_input()
        self.databases.take(inner.databases)
        self.removals.take(inner.removals)
        self.observed.take(inner.observed)
        self.state = inner.state
        self.select(self.database)

    def end(self) -> None:
        """End the current transaction, discarding its writes unless it was committed."""
        inner = self._inner
        assert inner is not None
        assert isinstance(inner.records, OverlayStore)
        self.looked += inner.looked
        inner.records.discard()
        inner.removals.discard()
        inner.observed.discard()
        inner.checksum_input.clear()
        inner.sizes.pending.clear()

    def fold_checksum_input(self) -> None:
        """Replace the log entry's list of changes so far by its checksum, to bound its memory."""
        self.checksum_input[:] = checksum.fold(self.checksum_input) if self.features.checksums else []

    def recover(self) -> None:
        """Reset the per-command state after a command has raised an exception."""
        self._inner = self.caller = None
        self.scripting = 0
        self.sizes.pending.clear()
        self.select(0)

    @property
    def inner_position(self) -> int:
        """The position in its log entry of the last command that ran inside a transaction."""
        return 0 if self._inner is None else self._inner.position

    @property
    def date_ms(self) -> int:
        """The current log time converted to wall-clock time, for commands that report the time."""
        return max(0, self.log_time_ms - self.state.ahead_ms)

    def get(self, key: bytes) -> Record | None:
        """Return the record of a key of any type; None if the key does not exist."""
        self.meter.add(1)
        name = self.name(key)
        record = self.records.get(name)
        if self._overdue and record is not None and self.is_due(deadline_of(record)):
            record = None
        self.observed.found(name, record is not None)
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
        """Return what WATCH keeps of a key, and EXEC compares (`kv.state.removals`)."""
        exists = self.header(key) is not None
        cell = self.records.peek(self.name(key)) if exists or self.features.traced_removals else None
        return self.removals.version(self.database, key, cell, not exists)

    def write(self, key: bytes, value: bytes) -> ErrorReply | None:
        """Set a key to a string without a TTL; return the error reply if that fails."""
        if (key_size := len(key)) > KEY_BYTES_MAX:
            return KEY_TOO_LONG
        if (size := len(value)) > self.features.limits.value_bytes:
            return VALUE_TOO_LONG
        spent = self.spent + key_size + size
        if spent > self.spent_max:
            return OVER_BUDGET
        self.spent = spent
        direct = self._direct
        # `name`, inlined
        name = self._prefix + key if self.generation else key if key_size and key[0] != 0xFF else quoted(key)
        if direct is None or not (self._plain or _count_string(self.databases, self.database, direct, name)):
            if former_ms := self.put(name, value, 0):
                end_ttl(self, name, former_ms)
            return None
        if self.observed.every or self.observed.awaited:
            self.observed.note(name, self.position)
        if self._has_ttls and self._plain and direct.ends_ttl(name):
            self.count_volatile(name, -1)
        direct.write(name, value, self.index, self.position, 0)
        self.checksum_input.append(
            (self.database, key, value if size <= _NOTED_BYTES_MAX else noted(value), 0)
        )
        # The running checksum depends on where its input is folded: here, only for a key with a prefix.
        if name is not key and len(self.checksum_input) >= CHECKSUM_ITEMS_MAX:
            self.fold_checksum_input()
        return None

    def put(self, name: bytes, value: Value, deadline_ms: int) -> int:
        """Set the record of a storage key without any check, and free the old value's pages.

        Return the old expiry time; 0 if there was none, or if the old record was not read.
        """
        self.meter.add(1)
        old: Value | None = b""  # where no count depends on the old record, it is not read
        had_ttl = False
        former_ms = 0
        if self._plain:
            had_ttl = self._has_ttls and self.store.ends_ttl(name)
        elif self._has_ttls or not self.databases.is_plain(self.database):
            cell = self.records.peek(name)
            old, former_ms = (None, 0) if cell is None else (cell.value, cell.deadline_ms)
            had_ttl = former_ms != 0
        # The pages stay if the new value is the same collection with another expiry time.
        if isinstance(old, Collection) and old is not value:
            has_its_id = isinstance(value, Collection) and value.collection_id == old.collection_id
            if self.features.own_pages or not has_its_id:
                drop_pages(self, name, old)
        self.writable.write(name, value, self.index, self.position, deadline_ms)
        self._changed(name, old, had_ttl, value, deadline_ms)
        self.add_effect((self.database, self.key(name), noted(value), deadline_ms))
        return former_ms

    def _changed(
        self,
        name: bytes,
        old: Value | None,
        had_ttl: bool,
        new: Value | None,
        deadline_ms: int,
        is_seen: bool = True,
    ) -> None:
        """Update all that depends on a key: counts, sizes, indexes, blocked clients, tracking, change feed.

        None stands for a key that does not exist. If `old` is `new`, the command is about to change that
        collection in place. Only `write` bypasses this, where nothing needs the old value.
        """
        databases = self.databases
        if databases.counts_bytes:
            self.sizes.change(self.database, name, old, new, deadline_ms)
        if (old is None) != (new is None):
            databases.count_keys(self.database, -1 if new is None else 1)
        if isinstance(old, Collection) or isinstance(new, Collection):
            self.count_collections(name, old, new)
        if had_ttl != (deadline_ms != 0):
            self.count_volatile(name, -1 if had_ttl else 1)
        if is_seen:
            self.observed.note(name, self.position)

    def replace(
        self, key: bytes, value: Value, deadline_ms: int, former: Record | None, keeps_value: bool = False
    ) -> ErrorReply | None:
        """Set a key's value and expiry time (0 for no expiry); return the error reply if that fails.

        `former` is the key's current record, from `get` or `header`. An expiry time in the past deletes the
        key. With `keeps_value`, `value` is that of `former`, and may be a stub.
        """
        if self.is_due(deadline_ms):
            return None if former is None else self.remove_all({key: former})
        former_ms = 0 if former is None else deadline_of(former)
        if len(key) > KEY_BYTES_MAX:
            return KEY_TOO_LONG
        size = 0
        if isinstance(value, (bytes, StringStub)):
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
        if keeps_value and len(value) > self.features.inline_bytes:
            stub = stub_of(value)  # so that nothing depends on whether the value is cached
            self.writable.set_deadline(name, self.index, self.position, deadline_ms)
            self._changed(name, stub, former_ms != 0, stub, deadline_ms)
            self.add_effect((self.database, key, len(value), deadline_ms))
        else:
            if isinstance(value, Page):
                # For RENAME and COPY the collection is still the source key's value, so it is copied.
                value = self.own_page(name) if former is not None and value is former[VALUE] else value.copy()
            self.put(name, value, deadline_ms)
        self._move_expiry_entry(name, former_ms, deadline_ms)
        if isinstance(value, Collection) and has_deadlines(value):
            self.schedule_field_expiry(key, Hash(self, value).next_deadline)
        return None

    def schedule_field_expiry(self, key: bytes, deadline_ms: int, fields: int = 1) -> None:
        """Add a hash to the expiry index, so that up to `fields` more fields expire from `deadline_ms` on."""
        if deadline_ms:
            self.state.step_costs.written += EXPIRY_WORK + FIELD_WORK * fields
            add_expiry_entry(self, self.name(key), deadline_ms)

    def _move_expiry_entry(self, name: bytes, former_ms: int, deadline_ms: int) -> None:
        if deadline_ms and deadline_ms != former_ms:
            self.state.step_costs.written += EXPIRY_WORK
        if 0 < former_ms < deadline_ms and self.features.lazy_expiry_index:
            # Extending a TTL is common, so save a write: the old expiry index entry stays, and is moved to
            # the new expiry time when it comes due.
            self.databases.extended_ttls += 1
            return
        if former_ms != deadline_ms:
            if former_ms:
                drop_expiry_entry(self, name, former_ms)
            if deadline_ms:
                add_expiry_entry(self, name, deadline_ms)

    def remove_all(self, former: dict[bytes, Record]) -> ErrorReply | None:
        """Delete keys atomically, given their records or headers; return the error reply if that fails."""
        spent = self.spent + sum(len(key) for key in former)
        if spent > self.spent_max:
            return OVER_BUDGET
        self.spent = spent
        for key, record in former.items():
            self.remove(self.name(key), record)
        return None

    def remove(self, name: bytes, record: Record, moved: bool = False) -> None:
        """Delete a record by its storage key. With `moved`, a collection's pages are kept for its new key."""
        self.meter.add(1)
        value = record[VALUE]
        deadline_ms = deadline_of(record)
        if isinstance(value, Collection) and not moved:
            drop_pages(self, name, value)
        self.writable.remove(name)
        self._changed(name, value, deadline_ms != 0, None, 0)
        if deadline_ms:
            drop_expiry_entry(self, name, deadline_ms)
        key = self.key(name)
        if self.features.traced_removals:
            self.removals.note_key(self.database, key)
        self.add_effect((self.database, key, None))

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
        type, or is damaged."""
        if not self._overdue:
            name = self.name(key)
            value = self.records.value(name)
            self.observed.found(name, value is not None)
        else:
            record = self.get(key)
            value = None if record is None else record[VALUE]
        if value is None:
            return None
        if not isinstance(value, Collection) or value.kind != kind:
            raise CommandFailed(WRONG_TYPE)
        if value.pages and may_share(value):
            check_key(self, key, value)
        return value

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
            self.put(name, Collection(kind, roots), 0)
        elif found.size > LONG_ROOT_BYTES:
            cell = self.records.cell(name)
            if cell is not None and cell.index != self.index:
                # The next checkpoint rewrites this large root record, so the first command of an entry that
                # changes it is charged its whole size. The charge is not checked: `own` must not fail here.
                self.spent += self.rewritten_bytes(found)
        return self.own_stored(name)

    def own_stored(self, name: bytes) -> Collection:
        """Return the collection under a storage key for writing."""
        return self._owned(name, self.own_page(name), True)

    def own_unseen(self, key: bytes) -> Collection:
        """Return an existing collection for a change that must not trigger WATCH or wake blocked clients."""
        record = self.get(key)
        name = self.name(key)
        assert record is not None
        return self._owned(name, self.writable.own(name, record[INDEX], record[POSITION]), False)

    def _owned(self, name: bytes, collection: Page, is_seen: bool) -> Collection:
        """Note that a collection will change. Its key enters the checksum ahead of its items' changes."""
        assert isinstance(collection, Collection)
        self._changed(name, collection, False, collection, 0, is_seen)
        if len(self.checksum_input) >= CHECKSUM_ITEMS_MAX:
            # Fold the list before the collection is appended, not after: a newly created stream has no
            # metadata yet, so it can't be encoded.
            self.fold_checksum_input()
        item = collection if collection.kind == STREAM else collection.kind
        self.checksum_input.append((self.database, self.key(name), item))
        return collection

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
        drop_pages(self, self.name(key), collection)
        collection.collection_id, collection.pages, collection.item_bytes = 0, 0, UNKNOWN
        self.checksum_input.append("renew")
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
        return Rng(self.index, self.position, 0 if self.seeds is None else next(self.seeds))

    # ---------------------------------------------------------------- databases

    def clear(self, used: Iterable[int] = range(DATABASES)) -> None:
        """Delete all keys of all databases, of which only the `used` ones may have any."""
        self.writable.clear()
        self.databases.clear()
        self.sizes.pending.clear()
        self._replaced("clear", used)

    def clear_database(self) -> None:
        """Delete all keys of the selected database, in constant time."""
        _check_writable(self)
        self._replaced(("clear", self.database), [self.database])
        if self.databases.is_alone(self.database):
            self.clear([])
            return
        ranges, count = self.databases.drop(self.database, len(self.records))
        self.writable.drop(ranges, count)
        self.select(self.database)

    def swap_databases(self, one: int, other: int) -> None:
        """Exchange two databases."""
        _check_writable(self)
        self.databases.swap(one, other)
        self._replaced(("swap", one, other), [] if one == other else [one, other])

    def _replaced(self, effect: object, databases: Iterable[int]) -> None:
        if self.features.traced_removals:
            for database in databases:
                self.removals.note_database(database)
        self.checksum_input.append(effect)
        self.observed.database_replaced = True
        self.select(self.database)

    # ------------------------------------------------------------ memory limits

    def check_memory(self) -> None:
        """Update the databases' sizes, and decide which databases are full."""
        if len(self.sizes.pending) > 0:
            self.sizes.settle(self.meter)
        settings = self.state.settings
        self.full = (1 << DATABASES) - 1 if settings.disks_full else settings.memory.full(self.databases)

    def no_room(self) -> ErrorReply | None:
        """Return the error reply for a command that adds data to the selected database, if that is full."""
        if not self.full >> self.database & 1:
            return None
        return DISKS_FULL if self.state.settings.disks_full else OUT_OF_MEMORY

    # ------------------------------------------------------------------- events

    def choose_events(self, classes: int) -> None:
        """Set the enabled classes of keyspace notifications, from the current entry on."""
        self.change_state(classes=classes, events=classes if classes & (KEYSPACE | KEYEVENT) else 0)
        observed, following = self.observed, bool(classes & FOLLOWED)
        if following and not observed.following:
            self.state.history.begin(self.index)
        observed.want(observed.tracking, following)

    def is_new(self, key: bytes) -> bool:
        """Tell whether writing a key must publish the event `new`: it is enabled and the key is missing."""
        return self.state.events != 0 and self.state.events & NEW != 0 and self.header(key) is None

    def notify(self, kind: int, event: bytes, key: bytes, new: bool = False, database: int = -1) -> None:
        """Publish a keyspace notification if its class is enabled.

        With `new`, the command has created the key, so the event `new` is published first. `database`
        defaults to the selected one.
        """
        if new:
            self.notify(NEW, b"new", key, False, database)
        if self.state.events & kind:
            number = self.database if database < 0 else database
            messages = self.observed.messages
            self.elements += 4 + len(key) // 64
            if self.state.events & KEYSPACE:
                messages.append(Publication(b"__keyspace@%d__:%b" % (number, key), event, False, number))
            if self.state.events & KEYEVENT:
                messages.append(Publication(b"__keyevent@%d__:%b" % (number, event), key, False, number))


def _check_writable(space: Keyspace) -> None:
    if space.is_reader:
        raise InvariantError("a read has tried to change a database")
