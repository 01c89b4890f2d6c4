"""The records of the selected database as of one log position, with log time and access to B+-tree pages.

This is all that a collection's B+-trees need. Commands use the subclass in `kv.state.keyspace`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from balsadb.errors import InvariantError
from balsadb.kv.protocol.features import Features
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.databases import Databases
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_encoding import key_prefix, quoted, unquoted
from balsadb.kv.store.pages import Collection, Page, Value
from balsadb.kv.store.shared_ids import EXCLUSIVE
from balsadb.kv.store.stubs import CollectionStub
from balsadb.kv.store.usage import key_bytes
from balsadb.kv.store.work_meter import WorkMeter
from balsadb.protocol.errors import CommandFailed, reply_too_long, too_many_items
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import ErrorReply

if TYPE_CHECKING:
    from mypy_extensions import i64

CHECKSUM_ITEMS_MAX: Final = 1_024
"""When a log entry's `RecordSpace.checksum_input` has this many items, they are replaced by their
checksum. The running checksum depends on this number, so all replicas must use the same."""


_NO_WRITES: Final = Records()
"""Raises an exception for whatever is asked of it."""


class RecordSpace:
    """The records of the selected database."""

    __slots__ = (
        "_direct",
        "_has_ttls",
        "_overdue",
        "_plain",
        "_prefix",
        "_store",
        "checksum_input",
        "database",
        "databases",
        "elements",
        "features",
        "generation",
        "index",
        "is_reader",
        "log_time_ms",
        "looked",
        "meter",
        "now_ms",
        "position",
        "records",
        "streamed_bytes",
        "writable",
    )

    def __init__(self, records: Records, is_reader: bool = False) -> None:
        self.records = records
        """The underlying store, for reading."""
        self.is_reader = is_reader
        """True for the keyspace of the reads that only this node runs."""
        self.writable = _NO_WRITES if is_reader else records
        """The underlying store, for writing. Each change begins here, so a reader's fails without a trace."""
        self._store = records if isinstance(records, CachedStore) else None
        """The node's `CachedStore`; None inside a transaction, whose writes are buffered."""
        self._direct = None if is_reader else self._store
        """The same, for blind writes."""
        self.checksum_input: list[object] = []
        """Changes made by the entry being applied, for its checksum (`kv.state.checksum`)."""
        self.databases = Databases()
        self.select(0)
        self._overdue = False
        self.log_time_ms = 0
        """Log time. A key that has expired by this time is treated as absent, even if it is not deleted yet
        (rule S6)."""
        self.now_ms = 0
        """The time from which a remaining TTL, an idle time and a script's TIME are computed: log time, or
        for a read the leader's clock if that is later (rule S6)."""
        self.index: i64 = 0
        """Log index of the entry being applied."""
        self.position: i64 = 0
        """Position of the running command in its log entry. During a read, it is at least the position of
        every change that the entry has made so far."""
        self.features = Features() if self._store is None else self._store.buffer.features
        self.streamed_bytes = 0
        """Not 0 on a read view, for a command that may produce its reply in chunks (`Streamed`): the memory
        above which a range should be."""
        self.looked = 0
        """Items read, which count towards a script's step limit and an entry's work limit. Unlike `meter`,
        this is equal on all replicas."""
        self.elements: i64 = 0
        """Elements and messages that were written so far, which count towards a script's memory."""
        self.meter = WorkMeter() if self._store is None else self._store.meter

    @property
    def limits(self) -> Limits:
        """The limits on commands at the cluster's feature level."""
        return self.features.limits

    def check_items(self, count: int, command: bytes, instead: bytes) -> None:
        """Raise CommandFailed if a command would process too many items. The error suggests `instead`."""
        if count > self.limits.items:
            raise CommandFailed(too_many_items(command, self.limits.items, instead))

    def check_removal(self, count: int, command: bytes, instead: bytes) -> None:
        """Below feature level 4, raise CommandFailed if removing `count` items exceeds `limits.items`."""
        if not self.features.large_limits:
            self.check_items(count, command, instead)

    def check_lookups(self, count: int, command: bytes) -> None:
        """Raise CommandFailed if a multi-key command needs too many element lookups."""
        if count > self.limits.lookups:
            text = b"ERR %b would have to look up more than %d elements; use fewer keys"
            raise CommandFailed(ErrorReply(text % (command, self.limits.lookups)))

    def check_reply(self, size: int) -> None:
        """Raise CommandFailed if a reply of `size` bytes is too long."""
        if size > self.limits.reply_bytes:
            raise CommandFailed(reply_too_long(self.limits.reply_bytes))

    def add_effect(self, effect: object) -> None:
        """Add a change to `checksum_input`, and fold that if it is full."""
        self.checksum_input.append(effect)
        if len(self.checksum_input) >= CHECKSUM_ITEMS_MAX:
            self.fold_checksum_input()

    def fold_checksum_input(self) -> None:
        """Shrink `checksum_input`, the list of the current log entry's changes, to bound its memory.

        All replicas must call this at the same points, because the running checksum depends on it.
        """
        self.checksum_input.clear()

    def look(self, items: int) -> None:
        """Charge the items that a command reads to the work meter and to a script's step limit."""
        self.looked += items
        self.meter.add(items)

    def look_in_tree(self, items: int) -> None:
        """Charge B+-tree item reads to the work meter and, from feature level 4 on, to the step limit."""
        self.count_items(items)
        self.meter.add(items)

    def count_items(self, items: int, legacy_items: int = 0) -> None:
        """Charge the step limit alone. Below level 4 `legacy_items` counts, which may depend on the pages."""
        self.looked += items if self.features.logical_steps else legacy_items

    def select(self, database: int) -> None:
        """Select the database that commands work on."""
        self.database = database
        """Number of the selected database."""
        self.generation = self.databases.generations[database]
        """The selected database's generation, which prefixes its storage keys (`kv.store.key_encoding`)."""
        self._prefix = key_prefix(self.generation) if self.generation else b""
        self._see_counts()

    def _see_counts(self) -> None:
        # SET needs the old record only if it may replace a collection, or must update a database's size or
        # own key count. The total number of keys and that of keys with a TTL are corrected at a checkpoint.
        self._plain = self._direct is not None and self.databases.is_plain(self.database)
        self._has_ttls = self.databases.volatile[self.database] != 0

    def name(self, key: bytes) -> bytes:
        """Return the storage key of a user key."""
        return self._prefix + key if self.generation else quoted(key)

    def key(self, name: bytes) -> bytes:
        """Return the user key of a storage key."""
        return name[len(self._prefix) :] if self._prefix else unquoted(name)

    def pass_time(self, log_time_ms: int, overdue: bool) -> None:
        """Set log time. `overdue` says that there may be expired keys that are not deleted yet.

        Only in that case must every lookup check the key's expiry time. That case is rare, because an entry
        almost always deletes all expired keys.
        """
        self.log_time_ms = self.now_ms = log_time_ms
        self._overdue = overdue

    @property
    def has_overdue(self) -> bool:
        """Tell whether there may be expired keys that are not deleted yet."""
        return self._overdue

    def is_due(self, deadline_ms: int) -> bool:
        """Tell whether an expiry time has passed by log time; 0 means no expiry."""
        return 0 < deadline_ms <= self.log_time_ms

    @property
    def store(self) -> CachedStore:
        """The node's `CachedStore`, for node-local work such as prefetching. Raises in a transaction."""
        if self._store is None:
            raise InvariantError("a transaction must not look at what its node alone knows (rule S4)")
        return self._store

    @property
    def in_transaction(self) -> bool:
        """Tell whether writes are buffered for a transaction or script."""
        return self._store is None

    # -------------------------------------------------------------------- pages

    def page(self, name: bytes) -> Value | None:
        """Return a B+-tree page for reading, or None."""
        return self.records.value(name)

    def own_page(self, name: bytes) -> Page:
        """Return a B+-tree page that may be modified in place."""
        return self.writable.own(name, self.index, self.position)

    def write_page(self, name: bytes, page: Page) -> None:
        """Store a B+-tree page."""
        # Write the page in full, since it may be a copy of one stored under another key.
        page.patchable = False
        self.writable.write(name, page, self.index, self.position, 0)

    def remove_page(self, name: bytes) -> None:
        """Delete a B+-tree page."""
        self.writable.remove(name)
        self.count_pages(-1)

    def count_whole(self, page: Page) -> None:
        """Add a page's size to the delta's changed bytes, because it will be written in full, not patched."""
        if self._direct is not None:
            self._direct.buffer.changed_bytes += page.size

    def allocate_id(self) -> int:
        """Allocate an id for a collection that is getting its first page."""
        return self.databases.allocate_id() + (EXCLUSIVE if self.features.own_pages else 0)

    @property
    def checks_pages(self) -> bool:
        """Tell whether damaged keys are refused. Below feature level 7, logged commands must use them."""
        return self.features.own_pages or self.is_reader

    def count_pages(self, count: int) -> None:
        """Add `count`, which may be negative, to the database's page count."""
        self.databases.count_pages(self.database, count)
        self._see_counts()

    def count_volatile(self, name: bytes, count: int) -> None:
        """Count a key that has gained a TTL (1), or has lost it (-1)."""
        if self.databases.is_measured(name):
            self.databases.count_volatile(self.database, count)
            self._see_counts()

    def settle_ttls(self) -> None:
        """Subtract the TTLs that blind writes were found to have ended. No transaction may be running."""
        key_count, number = self.store.key_count, self.databases.find(0)
        if number is not None:
            self.databases.count_volatile(number, -key_count.ended_ttls)
        key_count.ended_ttls = 0
        self._see_counts()

    def bytes_of(self, name: bytes) -> int:
        """Return what a storage key counts towards a memory limit; 0 if it does not exist."""
        cell = self.records.peek(name)
        return 0 if cell is None else key_bytes(name, cell.value)

    def count_collections(self, name: bytes, old: Value | None, new: Value | None) -> None:
        """Count a key whose old or new value is a collection, and tell the search indexes."""
        if not isinstance(new, CollectionStub):  # else only its expiry time changes, which no index stores
            self.databases.note_stale(self.database, name)
        if old is not new:
            if isinstance(old, Collection):
                self.count_kind(old.kind, -1)
            if isinstance(new, Collection):
                self.count_kind(new.kind, 1)

    def count_kind(self, kind: int, count: int) -> None:
        """Add `count`, which may be negative, to the database's count of collections of one type."""
        self.databases.count_kind(self.database, kind, count)
        self._see_counts()
