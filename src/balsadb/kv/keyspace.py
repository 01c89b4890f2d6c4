"""The keys as a command sees them: reads, and writes that check limits and stamp revisions.

A write either happens as a whole or returns the refusal that the command answers, so a command that makes
its one write last has all its effects or none. A command that changes a collection step by step first asks
for room (`spend`), which raises the refusal; behind that nothing refuses any more.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from balsadb.errors import InvariantError
from balsadb.kv.account import AccountView, UsersView
from balsadb.kv.chance import Chance
from balsadb.kv.cursors import Cursors
from balsadb.kv.databases import Databases
from balsadb.kv.deadlines import make_hint
from balsadb.kv.delta import DeltaStore
from balsadb.kv.digests import Digests
from balsadb.kv.event_classes import EXPIRED, FOLLOWED, GENERIC, HASH, KEYEVENT, KEYSPACE
from balsadb.kv.features import TYPES
from balsadb.kv.hashes import Hash, has_deadlines
from balsadb.kv.history import History
from balsadb.kv.libraries import Libraries
from balsadb.kv.limits import CHANGE_BYTES_MAX, FIELDS_EXPIRED_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX
from balsadb.kv.names import FIRST_OTHER, NAMED, end_of, generation_of, key_prefix, pages_of, quoted, unquoted
from balsadb.kv.observed import UNOWNED, Observed, Publication
from balsadb.kv.pages import Collection, Leaf, Node, Page, Value, make_leaf
from balsadb.kv.refusals import KEY_TOO_LONG, OVER_BUDGET, VALUE_TOO_LONG, WRONG_TYPE, Refused
from balsadb.kv.reply import Blocked, Refusal, Reply
from balsadb.kv.scripts import Scripts
from balsadb.kv.sessions import Sessions
from balsadb.kv.store import OverlayStore, Record, Records, StringRecord, deadline_of

if TYPE_CHECKING:
    from mypy_extensions import i64

_TYPES: Final = TYPES  # an imported name is looked up each time, compiled or not


class Keyspace:
    """The keys while an entry is applied, or between entries for reads."""

    __slots__ = (
        "_direct",
        "_overdue",
        "_plain",
        "_prefix",
        "ahead_ms",
        "asker",
        "classes",
        "cursors",
        "database",
        "databases",
        "digests",
        "draws",
        "events",
        "generation",
        "history",
        "index",
        "inside",
        "level",
        "libraries",
        "log_time_ms",
        "looked",
        "luck",
        "now_ms",
        "observed",
        "position",
        "records",
        "scripting",
        "scripts",
        "sessions",
        "spent",
        "steps",
        "users",
    )

    history: History
    """What the newest entries have done. Given from outside; a transaction has none."""
    users: UsersView
    """The rights of users. Given from outside, as `inside` is."""
    inside: Callable[[Keyspace, list[bytes], Refusal], Reply]
    """Runs a command within another one, or answers the refusal when it must not stand there. Given from
    outside, because only the module that runs commands knows the table of all of them."""

    def __init__(
        self,
        records: Records,
        digests: Digests,
        sessions: Sessions,
        cursors: Cursors | None = None,
        databases: Databases | None = None,
        scripts: Scripts | None = None,
        libraries: Libraries | None = None,
        observed: Observed | None = None,
    ) -> None:
        self.records = records
        """Where the keys are; commands go through the methods here."""
        self._direct = records if isinstance(records, DeltaStore) else None
        """The same where no transaction is between."""
        self.observed = observed or Observed()
        self.scripts = Scripts() if scripts is None else scripts
        self.libraries = Libraries() if libraries is None else libraries
        self.scripting = 0
        """Not 0 while a script runs: 1 for one that may only read, 2 for any other."""
        self.databases = databases or Databases()
        self.select(0)
        self.level = 0
        """What all members know, as far as they have agreed on it (`kv.features`)."""
        self._overdue = False
        self.log_time_ms = 0
        """Log time: what is due by it is absent, removed or not (rule S6)."""
        self.now_ms = 0
        """What TTL subtracts: log time, as a read has brought it if that is later (rule S6)."""
        self.ahead_ms = 0
        """How far log time is ahead of the true time, in which clients give and hear dates (rule S6)."""
        self.cursors = cursors or Cursors()
        """Where the scans that this node answers have got to."""
        self.digests = digests
        self.sessions = sessions
        self.classes = 0
        """What clients want to hear of (`kv.event_classes`)."""
        self.events = 0
        """The same, or 0 when there is no channel on which it would be told."""
        self.asker: AccountView | None = None
        """The user of the command under way; None for one that may do everything (rule S7)."""
        self.draws = 0
        """How often reads between entries have drawn something."""
        self.luck = 0
        """What makes a read between entries draw otherwise than the one before; 0 for all that is in the
        log."""
        self.index: i64 = 0
        """Log index of the entry under way."""
        self.position: i64 = 0
        """Position of the command under way in its batch."""
        self.looked = 0
        """Items that commands have looked at, so that a script can pay for them."""
        self.spent = 0
        """Bytes written by the entry under way (rule S5)."""
        self.steps: i64 = 0
        """What the scripts of a transaction have taken together."""

    def __len__(self) -> int:
        """Return the number of keys of the database."""
        return self.databases.size(self.database, len(self.records))

    def select(self, database: int) -> None:
        """Let commands work on a database from now on."""
        self.database = database
        """Its number."""
        self.generation = self.databases.generations[database]
        """What the names of its records begin with (`kv.names`)."""
        self._prefix = key_prefix(self.generation) if self.generation else b""
        self._see_pages()

    def _see_pages(self) -> None:
        # Whether a key may be set without a look at what it is: nothing but the number of all records
        # knows of it.
        self._plain = (
            self._direct is not None and not self._prefix and not self.databases.pages[self.database]
        )

    def within(self, records: Records) -> Keyspace:
        """Return a keyspace like this one for the changes of a transaction."""
        inner = Keyspace(
            records,
            self.digests,
            self.sessions,
            self.cursors,
            Databases(self.databases),
            self.scripts,
            self.libraries,
            self.observed.within(),
        )
        inner.inside, inner.users = self.inside, self.users
        if self.database:
            inner.select(self.database)
        inner.index, inner.asker, inner.level = self.index, self.asker, self.level
        inner.ahead_ms, inner.events = self.ahead_ms, self.events
        inner.pass_time(self.log_time_ms, self._overdue)
        return inner

    def commit(self, inner: Keyspace, changes: OverlayStore) -> None:
        """Make the changes of a transaction that ran `within` this keyspace."""
        changes.merge()
        self.databases.take(inner.databases)
        self.observed.take(inner.observed)
        self.libraries = inner.libraries
        self.select(self.database)

    def pass_time(self, log_time_ms: int, overdue: bool) -> None:
        """Let log time be what it is now. `overdue`: there may be keys that are due and not removed yet.

        Only then every look at a key has to check its deadline. Nearly always an entry removes all keys that
        are due.
        """
        self.log_time_ms = self.now_ms = log_time_ms
        self._overdue = overdue

    @property
    def date_ms(self) -> int:
        """The true time at the newest entry, for commands that tell clients the time."""
        return max(0, self.log_time_ms - self.ahead_ms)

    def is_due(self, deadline_ms: int) -> bool:
        """Tell whether a deadline has passed by log time; 0 stands for none."""
        return 0 < deadline_ms <= self.log_time_ms

    def name(self, key: bytes) -> bytes:
        """Return under which name the record of a key stands."""
        return self._prefix + key if self._prefix else quoted(key)

    def get(self, key: bytes) -> Record | None:
        """Return the record of a key, whatever it holds, or None."""
        name = key if not self._prefix and key < FIRST_OTHER else self.name(key)
        record = self.records.get(name)
        if self._overdue and record is not None and self.is_due(deadline_of(record)):
            record = None
        self.observed.count(record is not None)
        return record

    def string(self, key: bytes) -> StringRecord | None:
        """Return the record of a string, or None. Raises Refused when the key holds something else."""
        record = self.get(key)
        if record is not None and type(record[0]) is not bytes:
            raise Refused(WRONG_TYPE)
        return record  # type: ignore[return-value]  # mypy does not narrow a tuple by its item

    def value(self, key: bytes) -> bytes | None:
        """Return the value of a string, or None. Raises Refused when the key holds something else."""
        if not self._overdue and not self._prefix and key < FIRST_OTHER:
            value = self.records.value(key)
            self.observed.count(value is not None)
        else:
            record = self.get(key)
            value = None if record is None else record[0]
        if value is None or isinstance(value, bytes):
            return value
        raise Refused(WRONG_TYPE)

    def version(self, key: bytes) -> bytes:
        """Return what WATCH compares: the revision of a key's last change, or 0 when there is no key."""
        record = self.get(key)
        return b"0" if record is None else b"%d:%d" % (record[1], record[2])

    def write(self, key: bytes, value: bytes) -> Refusal | None:
        """Set a key to a string that does not expire, or return why not."""
        if len(key) > KEY_BYTES_MAX:
            return KEY_TOO_LONG
        if len(value) > VALUE_BYTES_MAX:
            return VALUE_TOO_LONG
        spent = self.spent + len(key) + len(value)
        if spent > CHANGE_BYTES_MAX:
            return OVER_BUDGET
        self.spent = spent
        direct = self._direct
        if (
            direct is not None
            and key < FIRST_OTHER
            # Only a collection leaves pages behind that are to be dropped.
            and (self._plain or (not self._prefix and not isinstance(direct.value(key), Collection)))
        ):
            observed = self.observed
            if observed.every or observed.awaited:
                observed.note(key, self.position)
            direct.write(key, value, self.index, self.position, 0)
        else:
            self._set(self.name(key), (value, self.index, self.position))
        return None

    def write_all(self, values: Mapping[bytes, bytes]) -> Refusal | None:
        """Set several keys, or none of them and return why."""
        spent = self.spent
        for key, value in values.items():
            if len(key) > KEY_BYTES_MAX:
                return KEY_TOO_LONG
            if len(value) > VALUE_BYTES_MAX:
                return VALUE_TOO_LONG
            spent += len(key) + len(value)
        if spent > CHANGE_BYTES_MAX:
            return OVER_BUDGET
        self.spent = spent
        for key, value in values.items():
            self._set(self.name(key), (value, self.index, self.position))
        return None

    def _set(self, name: bytes, record: Record) -> None:
        """Set the record of a key, and give back what its former value takes besides."""
        if not self._plain and (self._prefix or self.databases.pages[self.database]):
            former = self.records.get(name)
            if former is None:
                self.databases.count_keys(self.database, 1)
            else:
                self._release(former, record[0])
        self.observed.note(name, self.position)
        self.records.put(name, record)

    def _release(self, record: Record, successor: Value | None = None) -> None:
        """Drop the pages of a collection that is not there any more, in constant time.

        The `successor` in its place may be the same collection with another deadline.
        """
        value = record[0]
        if isinstance(value, Collection) and value.pages:
            if isinstance(successor, Collection) and successor.birth == value.birth:
                return
            self.records.drop([pages_of(self.generation, value.birth)], value.pages)
            self.count_pages(-value.pages)

    def replace(self, key: bytes, value: Value, deadline_ms: int, former: Record | None) -> Refusal | None:
        """Set a key that expires at a deadline, or never with 0; or return why not.

        `former` is the record that `get` has found. With a deadline that has passed the key is gone at once.
        """
        if self.is_due(deadline_ms):
            return None if former is None else self.remove_all({key: former})
        former_ms = 0 if former is None else deadline_of(former)
        if len(key) > KEY_BYTES_MAX:
            return KEY_TOO_LONG
        size = 0
        if isinstance(value, bytes):
            size = len(value)
            if size > VALUE_BYTES_MAX:
                return VALUE_TOO_LONG
        spent = self.spent + (2 if deadline_ms else 1) * len(key) + size
        if spent > CHANGE_BYTES_MAX:
            return OVER_BUDGET
        self.spent = spent
        name = self.name(key)
        if isinstance(value, Page):
            if former is not None and value is former[0]:
                value = self.records.own(name, self.index, self.position)
            else:
                value = value.copy()  # another key may hold it
        if deadline_ms:
            self._set(name, (value, self.index, self.position, deadline_ms))
        else:
            self._set(name, (value, self.index, self.position))
        self._move_hint(name, former_ms, deadline_ms)
        if isinstance(value, Collection) and has_deadlines(value):
            self.hint(key, Hash(self, value).next_deadline)
        return None

    def hint(self, key: bytes, deadline_ms: int) -> None:
        """Have a look at a key when fields of it expire."""
        if deadline_ms:
            self.records.hint(make_hint(deadline_ms, self.name(key)), True)

    def _move_hint(self, name: bytes, former_ms: int, deadline_ms: int) -> None:
        if 0 < former_ms < deadline_ms and self.level >= _TYPES:
            return  # sessions and rate limits do this all the time; `expire` moves the hint when it is due
        if former_ms != deadline_ms:
            if former_ms:
                self.records.hint(make_hint(former_ms, name), False)
            if deadline_ms:
                self.records.hint(make_hint(deadline_ms, name), True)

    def update(self, key: bytes, value: bytes, former: Record | None) -> Refusal | None:
        """Set a key whose deadline, if it has one, stays; or return why not."""
        if former is None or len(former) == 3:
            return self.write(key, value)
        return self.replace(key, value, former[3], former)

    def remove_all(self, former: dict[bytes, Record]) -> Refusal | None:
        """Remove keys with the records that `get` has found, or none of them and return why."""
        spent = self.spent + sum(len(key) for key in former)
        if spent > CHANGE_BYTES_MAX:
            return OVER_BUDGET
        self.spent = spent
        for key, record in former.items():
            self._remove(self.name(key), record)
        return None

    def rename(self, key: bytes, to: bytes, record: Record) -> Refusal | None:
        """Let a key have another name, with its deadline; or return why not. What had that name is gone."""
        size = len(record[0]) if isinstance(record[0], bytes) else 0
        if self.spent + len(key) + len(to) * 2 + size > CHANGE_BYTES_MAX:
            return OVER_BUDGET  # before the first of two changes
        refusal = self.replace(to, record[0], deadline_of(record), self.get(to))
        if refusal is None:
            self._remove(self.name(key), record, moved=True)
        return refusal

    def _remove(self, name: bytes, record: Record, moved: bool = False) -> None:
        self.records.remove(name)
        self.observed.note(name, self.position)
        if not moved:
            self._release(record)
        self.databases.count_keys(self.database, -1)
        if len(record) == 4:
            self.records.hint(make_hint(record[3], name), False)

    # -------------------------------------------------------------- collections

    def spend(self, size: int) -> None:
        """Take room in the entry for a change of `size` bytes; raises Refused when there is none (rule
        S5)."""
        if self.spent + size > CHANGE_BYTES_MAX:
            raise Refused(OVER_BUDGET)
        self.spent += size

    def collection(self, key: bytes, kind: int) -> Collection | None:
        """Return the collection of a key to be read, or None. Raises Refused when the key holds something
        else."""
        if not self._overdue:
            value = self.records.value(self.name(key))
            self.observed.count(value is not None)
        else:
            record = self.get(key)
            value = None if record is None else record[0]
        if value is None or (isinstance(value, Collection) and value.kind == kind):
            return value
        raise Refused(WRONG_TYPE)

    def own(self, key: bytes, kind: int, trees: int = 1) -> Collection:
        """Return the collection of a key to be changed, or a new one.

        Nothing may refuse the command any more; `settle` must follow. Raises Refused for a wrong key.
        """
        name = self.name(key)
        if self.collection(key, kind) is None:
            if len(key) > KEY_BYTES_MAX:
                raise Refused(KEY_TOO_LONG)
            roots: list[Node] = [make_leaf([], []) for _ in range(trees)]
            self._set(name, (Collection(kind, roots), self.index, self.position))
        self.observed.note(name, self.position)
        page = self.own_page(name)
        assert isinstance(page, Collection)
        return page

    def own_unseen(self, key: bytes) -> Collection:
        """Return a collection that is there, to change what neither WATCH nor waiting commands are about."""
        record = self.get(key)
        assert record is not None
        page = self.records.own(self.name(key), record[1], record[2])
        assert isinstance(page, Collection)
        return page

    def settle(self, key: bytes, collection: Collection) -> None:
        """End the change of a collection: an empty one goes, and its key with it."""
        root = collection.roots[0]
        if isinstance(root, Leaf) and not root.count:
            record = self.records.get(self.name(key))
            assert record is not None
            self._remove(self.name(key), record)

    def drop(self, key: bytes) -> bool:
        """Take a key away if it is there; tell whether it was."""
        record = self.get(key)
        if record is not None:
            self._remove(self.name(key), record)
        return record is not None

    def renew(self, key: bytes, kind: int, trees: int = 1) -> Collection:
        """Return a collection to be changed of which all items are gone, in constant time."""
        collection = self.own(key, kind, trees)
        if collection.pages:
            self.records.drop([pages_of(self.generation, collection.birth)], collection.pages)
            self.count_pages(-collection.pages)
        collection.birth = collection.pages = 0
        collection.roots[:] = [make_leaf([], []) for _ in range(trees)]
        collection.measure()
        return collection

    def block(self, timeout_ms: int, otherwise: Reply, argv: list[bytes] | None = None) -> Blocked:
        """Return the reply of a command that has found nothing and may wait."""
        return Blocked(timeout_ms, otherwise, (self.index, self.position), argv)

    def page(self, name: bytes) -> Value | None:
        """Return a page of a collection's tree to be read, or None."""
        return self.records.value(name)

    def own_page(self, name: bytes) -> Page:
        """Return a page of a collection's tree to be changed."""
        return self.records.own(name, self.index, self.position)

    def write_page(self, name: bytes, page: Page) -> None:
        """Set a page of a collection's tree."""
        page.patchable = False  # it may be the copy of one with another name
        self.records.put(name, (page, self.index, self.position))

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
        self._see_pages()

    def chance(self) -> Chance:
        """Return a generator for the command under way: the same on all replicas, if it is in the log."""
        return Chance(self.index, self.position, self.luck)

    # ---------------------------------------------------------------- databases

    def clear(self) -> None:
        """Take all keys of all databases away."""
        self.records.clear()
        self.databases.clear()
        self.observed.uprooted = True
        self.select(self.database)

    def clear_database(self) -> None:
        """Take all keys of the database away, in constant time."""
        if self.databases.is_alone(self.database):
            self.clear()
            return
        ranges, count = self.databases.drop(self.database, len(self.records))
        self.records.drop(ranges, count)
        self.observed.uprooted = True
        self.select(self.database)

    def expire(self, name: bytes, deadline_ms: int, now_ms: int) -> None:
        """Look at a record whose hint is due, in whatever database it is: remove it, or fields of it.

        `now_ms` is log time as the entry under way has just set it.
        """
        record = self.records.get(name)
        database = self.databases.find(generation_of(name))
        if record is None or database is None:
            return
        self.select(database)
        own_ms = deadline_of(record)
        is_later = own_ms > deadline_ms and self.level >= _TYPES
        if own_ms == deadline_ms or (is_later and own_ms <= now_ms):
            self._remove(name, record)
            self.observed.expired += 1
            self.notify(EXPIRED, b"expired", self._key(name))
        else:
            if is_later:
                self.records.hint(make_hint(own_ms, name), True)
            value = record[0]
            if isinstance(value, Collection) and has_deadlines(value):
                next_ms = Hash(self, value).next_deadline
                if next_ms > now_ms:
                    self.records.hint(make_hint(next_ms, name), True)
                elif next_ms:
                    self._expire_fields(name, now_ms)
        self.select(0)

    def _expire_fields(self, name: bytes, now_ms: int) -> None:
        collection = self.own_page(name)
        assert isinstance(collection, Collection)
        self.observed.note(name, UNOWNED)
        fields = collection.count
        then = Hash(self, collection).take_due(now_ms, FIELDS_EXPIRED_MAX)
        if collection.count < fields:
            self.notify(HASH, b"hexpired", self._key(name))
        record = self.records.get(name)
        if record is not None and not collection.count:
            self._remove(name, record)
            self.notify(GENERIC, b"del", self._key(name))
        elif then:
            self.records.hint(make_hint(max(then, now_ms + 1), name), True)

    # ------------------------------------------------------------------- events

    def choose_events(self, classes: int) -> None:
        """Let clients hear of some classes of events from the newest entry on, and of no others."""
        self.classes = classes
        self.events = classes if classes & (KEYSPACE | KEYEVENT) else 0
        observed, following = self.observed, bool(classes & FOLLOWED)
        if following and not observed.following:
            self.history.begin(self.index)
        observed.want(observed.tracking, following)

    def notify(self, kind: int, event: bytes, key: bytes, database: int = -1) -> None:
        """Publish an event of a key of the database, or of another one, if clients want to hear of it."""
        if self.events & kind:
            number = self.database if database < 0 else database
            messages = self.observed.messages
            if self.events & KEYSPACE:
                messages.append(Publication(b"__keyspace@%d__:%b" % (number, key), event, False))
            if self.events & KEYEVENT:
                messages.append(Publication(b"__keyevent@%d__:%b" % (number, event), key, False))

    # -------------------------------------------------------------------- scans

    def slice(self, start: bytes, count: int) -> tuple[list[bytes], bytes | None, int]:
        """Return keys from `start` on, out of the next `count`, where to go on, and how many were looked at.

        For reads alone.
        """
        found, then = self.records.slice(self.name(start), count)
        end = self._end
        keys = [self._key(name) for name, deadline in found if name < end and not self.is_due(deadline)]
        return keys, self._key(then) if then is not None and then < end else None, len(found)

    def last_key(self) -> bytes | None:
        """Return the greatest key, or None; a removed one may stand in. For reads alone."""
        last = self.store.last_key(self._end)
        return None if last is None or last < self._prefix else self._key(last)

    @property
    def _end(self) -> bytes:
        """Where the names of the database's keys end."""
        return end_of(self._prefix) if self._prefix else NAMED

    def _key(self, name: bytes) -> bytes:
        return name[len(self._prefix) :] if self._prefix else unquoted(name)

    @property
    def store(self) -> DeltaStore:
        """The store behind it, for what does not go into the log."""
        if self._direct is None:
            raise InvariantError("a transaction must not look at what its node alone knows (rule S4)")
        return self._direct

    @property
    def in_transaction(self) -> bool:
        """Tell whether its changes are those of a transaction."""
        return self._direct is None

    @property
    def is_plain(self) -> bool:
        """Tell whether a key of the database may be set without a look at what it is."""
        return self._plain
