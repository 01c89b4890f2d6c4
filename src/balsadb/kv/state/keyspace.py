"""The keys as a command sees them: reads, and writes that check limits and stamp revisions.

A write either happens as a whole or returns the refusal that the command answers, so a command that makes
its one write last has all its effects or none. A command that changes a collection step by step first asks
for room (`spend`, `check_room`), which raises the refusal; behind that nothing refuses any more.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

import google_crc32c

from balsadb.kv.protocol.errors import KEY_TOO_LONG, OVER_BUDGET, VALUE_TOO_LONG, WRONG_TYPE, CommandFailed
from balsadb.kv.protocol.event_classes import FOLLOWED, KEYEVENT, KEYSPACE
from balsadb.kv.protocol.features import ROBUST, TYPES
from balsadb.kv.protocol.limits import CHANGE_BYTES_MAX, KEY_BYTES_MAX, LONG_ROOT_BYTES, VALUE_BYTES_MAX
from balsadb.kv.protocol.reply import Blocked, ErrorReply, Publication, Reply
from balsadb.kv.state.change_feed import ChangeFeed
from balsadb.kv.state.digests import Digests
from balsadb.kv.state.libraries import Libraries
from balsadb.kv.state.rng import Rng
from balsadb.kv.state.scan_cursors import Cursors
from balsadb.kv.state.scripts import Scripts
from balsadb.kv.state.sessions import Sessions
from balsadb.kv.state.side_effects import SideEffects
from balsadb.kv.state.user import AccountView, UsersView
from balsadb.kv.store.cell import Cell
from balsadb.kv.store.database_view import RecordSpace
from balsadb.kv.store.expiry_index import make_hint
from balsadb.kv.store.headers import header_of
from balsadb.kv.store.interface import Records
from balsadb.kv.store.key_encoding import FIRST_OTHER, NAMED, end_of, pages_of
from balsadb.kv.store.overlay import OverlayStore
from balsadb.kv.store.pages import STREAM, UNKNOWN, Collection, Leaf, Node, Page, Value, empty_leaf
from balsadb.kv.store.records import Record, StringRecord, deadline_of
from balsadb.kv.types.hashes import Hash, has_deadlines

if TYPE_CHECKING:
    from mypy_extensions import i64

_TYPES: Final = TYPES  # an imported name is looked up each time, compiled or not
_NOTED_BYTES_MAX: Final = 4_096
"""Of a longer value the effects hold the checksum, so that it is not copied."""


def _noted(value: Value) -> object:
    """Return what stands for a value among the effects."""
    if isinstance(value, bytes):
        return value if len(value) <= _NOTED_BYTES_MAX else google_crc32c.value(value)
    assert isinstance(value, Collection)
    return value.kind, value.count


def _is_collection(cell: Cell | None) -> bool:
    return cell is not None and isinstance(cell.value, Collection)


class Keyspace(RecordSpace):
    """The keys while an entry is applied, or between entries for reads."""

    __slots__ = (
        "_inner",
        "ahead_ms",
        "asker",
        "classes",
        "cursors",
        "digests",
        "draws",
        "events",
        "history",
        "inside",
        "libraries",
        "luck",
        "observed",
        "read_bytes",
        "scripting",
        "scripts",
        "sessions",
        "skips",
        "spent",
        "steps",
        "users",
    )

    history: ChangeFeed
    """What the newest entries have done. Given from outside; a transaction has none."""
    users: UsersView
    """The rights of users. Given from outside, as `inside` is."""
    inside: Callable[[Keyspace, list[bytes], ErrorReply], Reply]
    """Runs a command within another one, or answers the refusal when it must not stand there. Given from
    outside, because only the module that runs commands knows the table of all of them."""

    def __init__(
        self, records: Records, digests: Digests, sessions: Sessions, cursors: Cursors | None = None
    ) -> None:
        super().__init__(records)
        self._inner: Keyspace | None = None
        """In which its transactions run, one after the other."""
        self.observed = SideEffects()
        self.scripts = Scripts()
        self.libraries = Libraries()
        self.scripting = 0
        """Not 0 while a script runs: 1 for one that may only read, 2 for any other."""
        self.ahead_ms = 0
        """How far log time is ahead of the true time, in which clients give and hear dates (rule S6)."""
        self.cursors = cursors or Cursors()
        """Where the scans that this node answers have got to."""
        self.digests = digests
        self.sessions = sessions
        self.classes = 0
        """What clients want to hear of (`kv.protocol.event_classes`)."""
        self.events = 0
        """The same, or 0 when there is no channel on which it would be told."""
        self.asker: AccountView | None = None
        """The user of the command under way; None for one that may do everything (rule S7)."""
        self.draws = 0
        """How often reads between entries have drawn something."""
        self.luck = 0
        """What makes a read between entries draw otherwise than the one before; 0 for all that is in the
        log."""
        self.skips: tuple[int, ...] = ()
        """Positions in the entry under way that verdicts have said to skip (rule S9)."""
        self.spent = 0
        """Bytes written by the entry under way (rule S5)."""
        self.read_bytes = 0
        """Bytes of the replies to the reads that ride along with it. No part of the state."""
        self.steps: i64 = 0
        """What the scripts of a transaction have taken together."""

    def __len__(self) -> int:
        """Return the number of keys of the database."""
        return self.databases.size(self.database, len(self.records))

    def begin(self) -> Keyspace:
        """Return a keyspace like this one for the changes of a transaction, until `end`."""
        inner = self._inner
        if inner is None:
            inner = self._inner = self.within(OverlayStore(self.records))
        else:  # to make another one takes longer than a short script
            inner._follow(self)
        return inner

    def within(self, changes: OverlayStore) -> Keyspace:
        """Return a keyspace like this one whose changes go to an overlay."""
        inner = Keyspace(changes, self.digests, self.sessions, self.cursors)
        inner.inside, inner.users = self.inside, self.users
        inner._follow(self)
        return inner

    def _follow(self, outer: Keyspace) -> None:
        self.sessions, self.scripts, self.libraries = outer.sessions, outer.scripts, outer.libraries
        self.databases.take(outer.databases)
        self.observed.follow(outer.observed)
        self.select(outer.database)
        self.index, self.position, self.asker = outer.index, outer.position, outer.asker
        self.level, self.ahead_ms, self.events = outer.level, outer.ahead_ms, outer.events
        self.scripting = self.looked = self.tree_looked = self.legacy_looked = self.spent = 0
        self.steps = 0
        self.pass_time(outer.log_time_ms, outer._overdue)

    def commit(self) -> None:
        """Make the changes of the transaction that has begun."""
        inner = self._inner
        assert inner is not None
        assert isinstance(inner.records, OverlayStore)
        inner.records.merge()
        self.effects += inner.effects
        self.databases.take(inner.databases)
        self.observed.take(inner.observed)
        self.libraries = inner.libraries
        self.select(self.database)

    def end(self) -> None:
        """Forget the transaction that has begun, committed or not."""
        inner = self._inner
        assert inner is not None
        assert isinstance(inner.records, OverlayStore)
        inner.records.discard()
        inner.observed.discard()
        inner.effects.clear()

    def recover(self) -> None:
        """Be as between two commands, after one has raised."""
        self._inner = self.asker = None
        self.sessions.asker = b""
        self.scripting = self.luck = 0
        self.select(0)

    @property
    def inner_position(self) -> int:
        """Position of the command that ran last in a transaction."""
        return 0 if self._inner is None else self._inner.position

    @property
    def date_ms(self) -> int:
        """The true time at the newest entry, for commands that tell clients the time."""
        return max(0, self.log_time_ms - self.ahead_ms)

    def get(self, key: bytes) -> Record | None:
        """Return the record of a key, whatever it holds, or None."""
        record = self.records.get(self.name(key))
        if self._overdue and record is not None and self.is_due(deadline_of(record)):
            record = None
        self.observed.count(record is not None)
        return record

    def header(self, key: bytes) -> Record | None:
        """Like `get`, but without a long value, whether that is in memory or not (`kv.store.headers`)."""
        cell = self.records.peek(self.name(key))
        if self._overdue and cell is not None and self.is_due(cell.deadline_ms):
            cell = None
        self.observed.count(cell is not None)
        return None if cell is None else header_of(cell.record())

    def string(self, key: bytes) -> StringRecord | None:
        """Return the record of a string, or None. Raises CommandFailed when the key holds something else."""
        record = self.get(key)
        if record is not None and type(record[0]) is not bytes:
            raise CommandFailed(WRONG_TYPE)
        return record  # type: ignore[return-value]  # mypy does not narrow a tuple by its item

    def value(self, key: bytes) -> bytes | None:
        """Return the value of a string, or None. Raises CommandFailed when the key holds something else."""
        if not self._overdue and not self._prefix and key < FIRST_OTHER:
            value = self.records.value(key)
            self.observed.count(value is not None)
        else:
            record = self.get(key)
            value = None if record is None else record[0]
        if value is None or isinstance(value, bytes):
            return value
        raise CommandFailed(WRONG_TYPE)

    def version(self, key: bytes) -> bytes:
        """Return what WATCH compares: the revision of a key's last change, or 0 when there is no key."""
        record = self.header(key)
        return b"0" if record is None else b"%d:%d" % (record[1], record[2])

    def write(self, key: bytes, value: bytes) -> ErrorReply | None:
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
            # Only a collection that is overwritten has to be counted off, with its pages.
            and (self._plain or (not self._prefix and not _is_collection(direct.peek(key))))
        ):
            observed = self.observed
            if observed.every or observed.awaited:
                observed.note(key, self.position)
            direct.write(key, value, self.index, self.position, 0)
            self.effects.append(
                (self.database, key, value if len(value) <= _NOTED_BYTES_MAX else _noted(value), 0)
            )
        else:
            self._set(self.name(key), value, 0)
        return None

    def write_all(self, values: Mapping[bytes, bytes]) -> ErrorReply | None:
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
            self._set(self.name(key), value, 0)
        return None

    def _set(self, name: bytes, value: Value, deadline_ms: int) -> None:
        """Set the record of a key, and give back what its former value takes besides."""
        if not self._plain and not self.databases.is_plain(self.database):
            cell = self.records.peek(name)
            if cell is None:
                self.databases.count_keys(self.database, 1)
            else:
                former = cell.value
                self._release(former, value)
                if isinstance(former, Collection):
                    self.count_kind(former.kind, -1)
        if isinstance(value, Collection):
            self.count_kind(value.kind, 1)
        self.observed.note(name, self.position)
        self.records.write(name, value, self.index, self.position, deadline_ms)
        self.effects.append((self.database, self.key(name), _noted(value), deadline_ms))

    def _release(self, value: Value, successor: Value | None = None) -> None:
        """Drop the pages of a collection that is not there any more, in constant time.

        The `successor` in its place may be the same collection with another deadline.
        """
        if isinstance(value, Collection) and value.pages:
            if isinstance(successor, Collection) and successor.birth == value.birth:
                return
            self.records.drop([pages_of(self.generation, value.birth)], value.pages)
            self.count_pages(-value.pages)

    def replace(self, key: bytes, value: Value, deadline_ms: int, former: Record | None) -> ErrorReply | None:
        """Set a key that expires at a deadline, or never with 0; or return why not.

        `former` is what `get` or `header` has found. With a deadline that has passed the key is gone at once.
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
        elif former is None or value is not former[0] or former[1] != self.index:
            size = self.rewritten_bytes(value)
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
        self._set(name, value, deadline_ms)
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
            return  # sessions and rate limits do this all the time; the hint moves when it is due
        if former_ms != deadline_ms:
            if former_ms:
                self.records.hint(make_hint(former_ms, name), False)
            if deadline_ms:
                self.records.hint(make_hint(deadline_ms, name), True)

    def update(self, key: bytes, value: bytes, former: Record | None) -> ErrorReply | None:
        """Set a key whose deadline, if it has one, stays; or return why not."""
        if former is None or len(former) == 3:
            return self.write(key, value)
        return self.replace(key, value, former[3], former)

    def remove_all(self, former: dict[bytes, Record]) -> ErrorReply | None:
        """Remove keys with what `get` or `header` has found, or none of them and return why."""
        spent = self.spent + sum(len(key) for key in former)
        if spent > CHANGE_BYTES_MAX:
            return OVER_BUDGET
        self.spent = spent
        for key, record in former.items():
            self.remove(self.name(key), record)
        return None

    def rename(self, key: bytes, to: bytes, record: Record) -> ErrorReply | None:
        """Let a key have another name, with its deadline; or return why not. What had that name is gone."""
        size = self.rewritten_bytes(record[0])
        if self.spent + len(key) + len(to) * 2 + size > CHANGE_BYTES_MAX:
            return OVER_BUDGET  # before the first of two changes
        refusal = self.replace(to, record[0], deadline_of(record), self.header(to))
        if refusal is None:
            self.remove(self.name(key), record, moved=True)
        return refusal

    def remove(self, name: bytes, record: Record, moved: bool = False) -> None:
        """Take a key away by its name. The pages of a collection that has `moved` to another key stay."""
        self.records.remove(name)
        self.effects.append((self.database, self.key(name), None))
        self.observed.note(name, self.position)
        value = record[0]
        if isinstance(value, Collection):
            self.count_kind(value.kind, -1)
            if not moved:
                self._release(value)
        self.databases.count_keys(self.database, -1)
        if len(record) == 4:
            self.records.hint(make_hint(record[3], name), False)

    # -------------------------------------------------------------- collections

    def spend(self, size: int) -> None:
        """Take room in the entry for a change of `size` bytes; raises CommandFailed when there is none (rule
        S5)."""
        if self.spent + size > CHANGE_BYTES_MAX:
            raise CommandFailed(OVER_BUDGET)
        self.spent += size

    def rewritten_bytes(self, value: Value) -> int:
        """Return what a value counts for in the entry when its record changes and it stays (rule S5)."""
        size = len(value)
        return size if isinstance(value, bytes) or (size > LONG_ROOT_BYTES and self.level >= ROBUST) else 0

    def check_room(self, key: bytes, size: int) -> None:
        """Raise Refused unless a key and `size` bytes can be written. For commands that change two keys."""
        if len(key) > KEY_BYTES_MAX:
            raise CommandFailed(KEY_TOO_LONG)
        if self.spent + size > CHANGE_BYTES_MAX:
            raise CommandFailed(OVER_BUDGET)

    def collection(self, key: bytes, kind: int) -> Collection | None:
        """Return the collection of a key to be read, or None. Raises CommandFailed when the key holds
        something
        else."""
        if not self._overdue:
            value = self.records.value(self.name(key))
            self.observed.count(value is not None)
        else:
            record = self.get(key)
            value = None if record is None else record[0]
        if value is None or (isinstance(value, Collection) and value.kind == kind):
            return value
        raise CommandFailed(WRONG_TYPE)

    def own(self, key: bytes, kind: int, trees: int = 1) -> Collection:
        """Return the collection of a key to be changed, or a new one.

        Nothing may refuse the command any more; `settle` must follow. Raises CommandFailed for a wrong key.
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
            if cell is not None and cell.index != self.index:  # once in an entry
                self.spent += self.rewritten_bytes(found)  # what has no room any more is the next command
        self.observed.note(name, self.position)
        page = self.own_page(name)
        assert isinstance(page, Collection)
        self._note_owned(key, page)
        return page

    def own_unseen(self, key: bytes) -> Collection:
        """Return a collection that is there, to change what neither WATCH nor waiting commands are about."""
        record = self.get(key)
        assert record is not None
        page = self.records.own(self.name(key), record[1], record[2])
        assert isinstance(page, Collection)
        self._note_owned(key, page)
        return page

    def _note_owned(self, key: bytes, collection: Collection) -> None:
        """Note whose items the effects that follow are."""
        self.effects.append(
            (self.database, key, collection if collection.kind == STREAM else collection.kind)
        )

    def settle(self, key: bytes, collection: Collection) -> None:
        """End the change of a collection: an empty one goes, and its key with it."""
        root = collection.roots[0]
        if isinstance(root, Leaf) and not root.count:
            record = self.records.get(self.name(key))
            assert record is not None
            self.remove(self.name(key), record)

    def drop(self, key: bytes) -> bool:
        """Take a key away if it is there; tell whether it was."""
        record = self.header(key)
        if record is not None:
            self.remove(self.name(key), record)
        return record is not None

    def renew(self, key: bytes, kind: int, trees: int = 1) -> Collection:
        """Return a collection to be changed of which all items are gone, in constant time."""
        collection = self.own(key, kind, trees)
        if collection.pages:
            self.records.drop([pages_of(self.generation, collection.birth)], collection.pages)
            self.count_pages(-collection.pages)
        collection.birth, collection.pages, collection.item_bytes = 0, 0, UNKNOWN
        self.effects.append("renew")
        collection.roots[:] = [empty_leaf() for _ in range(trees)]
        collection.measure()
        return collection

    def block(self, timeout_ms: int, otherwise: Reply, argv: list[bytes] | None = None) -> Blocked:
        """Return the reply of a command that has found nothing and may wait."""
        return Blocked(timeout_ms, otherwise, (self.index, self.position), argv)

    def chance(self) -> Rng:
        """Return a generator for the command under way: the same on all replicas, if it is in the log."""
        return Rng(self.index, self.position, self.luck)

    # ---------------------------------------------------------------- databases

    def clear(self) -> None:
        """Take all keys of all databases away."""
        self.records.clear()
        self.effects.append("clear")
        self.databases.clear()
        self.observed.database_replaced = True
        self.select(self.database)

    def clear_database(self) -> None:
        """Take all keys of the database away, in constant time."""
        self.effects.append(("clear", self.database))
        if self.databases.is_alone(self.database):
            self.clear()
            return
        ranges, count = self.databases.drop(self.database, len(self.records))
        self.records.drop(ranges, count)
        self.observed.database_replaced = True
        self.select(self.database)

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

    def slice(self, start: bytes, count: int, prefix: bytes = b"") -> tuple[list[bytes], bytes | None, int]:
        """Return keys with a prefix from `start` on, out of the next `count`, and where to go on.

        Also how many they are with those that are due. Where a slice ends differs between replicas, and so
        does what stands behind the keys; the sum of these numbers does not.
        """
        found, then = self.records.slice(self.name(start), count)
        end = end_of(self.name(prefix)) if prefix else self._end
        found = [one for one in found if one[0] < end]
        keys = [self.key(name) for name, deadline in found if not self.is_due(deadline)]
        return keys, self.key(then) if then is not None and then < end else None, len(found)

    def last_key(self) -> bytes | None:
        """Return the greatest key, or None; a removed one may stand in. For reads alone."""
        last = self.store.last_key(self._end)
        return None if last is None or last < self._prefix else self.key(last)

    @property
    def _end(self) -> bytes:
        """Where the names of the database's keys end."""
        return end_of(self._prefix) if self._prefix else NAMED
