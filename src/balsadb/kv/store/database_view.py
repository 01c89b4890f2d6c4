"""The records of one database at one place in the log: their names, what is due, and pages.

That is all that the trees of a collection need. Commands get more: `kv.state.keyspace`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from balsadb.errors import InvariantError
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.databases import Databases
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_encoding import key_prefix, quoted, unquoted
from balsadb.kv.store.pages import Page, Value

if TYPE_CHECKING:
    from mypy_extensions import i64


class RecordSpace:
    """The records of the database that is selected."""

    __slots__ = (
        "_direct",
        "_overdue",
        "_plain",
        "_prefix",
        "database",
        "databases",
        "effects",
        "generation",
        "index",
        "legacy_looked",
        "level",
        "log_time_ms",
        "looked",
        "now_ms",
        "position",
        "records",
        "tree_looked",
    )

    def __init__(self, records: Records) -> None:
        self.records = records
        """Where the keys are; commands go through the methods here."""
        self._direct = records if isinstance(records, CachedStore) else None
        """The same where no transaction is between."""
        self.effects: list[object] = []
        """The changes of the entry under way, for its checksum (`kv.state.checksum`)."""
        self.databases = Databases()
        self.select(0)
        self._overdue = False
        self.log_time_ms = 0
        """Log time: what is due by it is absent, removed or not (rule S6)."""
        self.now_ms = 0
        """What TTL subtracts: log time, as a read has brought it if that is later (rule S6)."""
        self.index: i64 = 0
        """Log index of the entry under way."""
        self.position: i64 = 0
        """Position of the running command in its batch. For a read: no record has a later one."""
        self.level = 0
        """What all members know, as far as they have agreed on it (`kv.protocol.features`)."""
        self.looked = 0
        """Items that commands have looked at, and that count towards a script's limits at every level."""
        self.tree_looked = 0
        """Those that count from `features.ROBUST` on, mostly in trees, however they lie in pages."""
        self.legacy_looked = 0
        """Those that count before that level, and pages."""

    def select(self, database: int) -> None:
        """Let commands work on a database from now on."""
        self.database = database
        """Its number."""
        self.generation = self.databases.generations[database]
        """What the names of its records begin with (`kv.store.key_encoding`)."""
        self._prefix = key_prefix(self.generation) if self.generation else b""
        self._see_counts()

    def _see_counts(self) -> None:
        # Whether a key may be set without a look at what it is: nothing but the number of all records
        # knows of it.
        self._plain = self._direct is not None and self.databases.is_plain(self.database)

    @property
    def is_plain(self) -> bool:
        """Tell whether a key of the database may be set without a look at what it is."""
        return self._plain

    def name(self, key: bytes) -> bytes:
        """Return under which name the record of a key stands."""
        return self._prefix + key if self.generation else quoted(key)

    def key(self, name: bytes) -> bytes:
        """Return the key whose record has a name."""
        return name[len(self._prefix) :] if self._prefix else unquoted(name)

    def pass_time(self, log_time_ms: int, overdue: bool) -> None:
        """Let log time be what it is now. `overdue`: there may be keys that are due and not removed yet.

        Only then every look at a key has to check its deadline. Nearly always an entry removes all keys that
        are due.
        """
        self.log_time_ms = self.now_ms = log_time_ms
        self._overdue = overdue

    def is_due(self, deadline_ms: int) -> bool:
        """Tell whether a deadline has passed by log time; 0 stands for none."""
        return 0 < deadline_ms <= self.log_time_ms

    @property
    def store(self) -> CachedStore:
        """The store behind it, for what does not go into the log."""
        if self._direct is None:
            raise InvariantError("a transaction must not look at what its node alone knows (rule S4)")
        return self._direct

    @property
    def in_transaction(self) -> bool:
        """Tell whether its changes are those of a transaction."""
        return self._direct is None

    # -------------------------------------------------------------------- pages

    def page(self, name: bytes) -> Value | None:
        """Return a page of a collection's tree to be read, or None."""
        return self.records.value(name)

    def own_page(self, name: bytes) -> Page:
        """Return a page of a collection's tree to be changed."""
        return self.records.own(name, self.index, self.position)

    def write_page(self, name: bytes, page: Page) -> None:
        """Set a page of a collection's tree."""
        page.patchable = False  # it may be the copy of one with another name
        self.records.write(name, page, self.index, self.position, 0)

    def count_whole(self, page: Page) -> None:
        """Note that the next checkpoint has to write all of a page, and not a patch."""
        if self._direct is not None:
            self._direct.changed_bytes += page.size

    def bear(self) -> int:
        """Return a number for a collection that gets its first page."""
        return self.databases.bear()

    def count_pages(self, count: int) -> None:
        """Note that the database has more pages than before, or fewer."""
        self.databases.count_pages(self.database, count)
        self._see_counts()

    def count_kind(self, kind: int, count: int) -> None:
        """Note that the database has more collections of a kind than before, or fewer."""
        self.databases.count_kind(self.database, kind, count)
        self._see_counts()
