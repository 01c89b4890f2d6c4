"""Removes expired keys and hash fields, driven by the expiry index (rules S5, S6)."""

from __future__ import annotations

import sys

from balsadb.kv.protocol.event_classes import EXPIRED, GENERIC, HASH
from balsadb.kv.search.indexes.upkeep import update_indexes
from balsadb.kv.state.expiry_entries import add_expiry_entry
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.own_keys import reclaim, sweep_key
from balsadb.kv.state.steps import EXPIRY_WORK, FIELD_WORK, Step
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.expiry_index import split_expiry_entry
from balsadb.kv.store.key_encoding import generation_of
from balsadb.kv.store.pages import Collection
from balsadb.kv.store.records import VALUE, Record, deadline_of
from balsadb.kv.types.hashes import Hash, has_deadlines, is_stub_with_deadlines
from balsadb.protocol.limits import FIELDS_EXPIRED_MAX


def expire_backlog(space: Keyspace, step: Step) -> None:
    """Remove expired keys and fields that earlier entries have left."""
    if not space.state.shards.holds_others:
        selected = space.database
        ExpiringKeys(space.store, space).advance(step, space.log_time_ms, sys.maxsize)
        space.select(selected)
        space.check_memory()


class ExpiringKeys:
    """Implements `active_expiry.Expiring` for keys and hash fields."""

    def __init__(self, store: CachedStore, space: Keyspace) -> None:
        self._store = store
        self._space = space

    def next_deadline_ms(self) -> int | None:
        """Return a lower bound of the earliest expiry time; None if no key expires."""
        return self._store.deadlines.next_ms

    def expire(self, index: int, now_ms: int, limit: int) -> int:
        """Process up to `limit` expiry index entries whose time has passed, and return how many.

        The limit counts index entries and not removed keys, because an index entry costs a lookup even if its
        key turns out not to have expired.

        From feature level 6 on this is one step. What it leaves is a backlog, which the leader works off at
        its own pace (`expire_backlog`), so that the clients' entries don't each wait for a step.
        """
        store = self._store
        next_ms = store.deadlines.next_ms
        if next_ms is None or next_ms > now_ms or self._space.state.shards.holds_others:
            return 0
        step = Step(self._space.features)
        if self._space.features.work_steps:
            has_backlog = store.deadlines.due(self._space.log_time_ms, 1)  # the time of the previous entry
            return 0 if has_backlog else self.advance(step, now_ms, limit)
        due = store.deadlines.due(now_ms, limit)
        for entry in due:
            self._process(entry, now_ms, step)
        update_indexes(self._space)
        return len(due)

    def advance(self, step: Step, now_ms: int, limit: int) -> int:
        """Process up to `limit` due entries of the expiry index within a step, and return how many."""
        count = 0
        while count < limit and not step.is_over and (due := self._store.deadlines.due(now_ms, 1)):
            self._process(due[0], now_ms, step)
            if self._space.databases.stale is not None:
                step.work += update_indexes(self._space)
            count += 1
        return count

    def _process(self, entry: bytes, now_ms: int, step: Step) -> None:
        self._store.set_expiry_entry(entry, False)  # first, since a hash may need the same entry again
        self._space.databases.count_expiry_entry(entry, -1)
        self._space.meter.add(1)
        step.work += EXPIRY_WORK
        deadline, names = split_expiry_entry(entry)
        for name in names:
            self._look(name, deadline, now_ms, step)

    def _look(self, name: bytes, deadline_ms: int, now_ms: int, step: Step) -> None:
        """Expire the key or hash fields that a due expiry index entry names, in any database."""
        space, cell = self._space, self._store.peek(name)
        database = None if cell is None else space.databases.find(generation_of(name))
        if cell is not None and database is not None:
            space.select(database)
            header, databases = cell.stored(), space.databases
            entries, extended = databases.expiry_entries, databases.extended_ttls
            # Sweeping a key as soon as its entry is due is part of the replicated effect.
            is_gone = sweep_key(space, name) is not None or self._expire_key(
                name, header, deadline_ms, now_ms
            )
            if is_gone:  # removing the key has counted the deletion of this entry a second time
                databases.expiry_entries, databases.extended_ttls = entries, extended
            elif isinstance(header[VALUE], Collection):
                self._look_at_fields(name, now_ms, step)
            space.select(0)

    def _expire_key(self, name: bytes, record: Record, deadline_ms: int, now_ms: int) -> bool:
        """Remove a key and return True if it has expired. If its TTL was extended, index the new time."""
        space, own_ms = self._space, deadline_of(record)
        is_later = own_ms > deadline_ms and space.features.lazy_expiry_index
        if own_ms == deadline_ms or (is_later and own_ms <= now_ms):
            reclaim(space, name, record, EXPIRED, b"expired")
            space.observed.expired += 1
            return True
        if is_later:
            add_expiry_entry(space, name, own_ms)
        return False

    def _look_at_fields(self, name: bytes, now_ms: int, step: Step) -> None:
        cell = self._store.shallow(name)
        assert cell is not None
        value = self._store.value(name) if is_stub_with_deadlines(cell.value) else cell.value
        if isinstance(value, Collection) and has_deadlines(value):
            next_ms = Hash(self._space, value).next_deadline
            if next_ms > now_ms:
                add_expiry_entry(self._space, name, next_ms)
            elif next_ms:
                self._expire_fields(name, now_ms, step)

    def _expire_fields(self, name: bytes, now_ms: int, step: Step) -> None:
        space = self._space
        collection = space.own_stored(name)
        fields = collection.count
        then = Hash(space, collection).take_due(now_ms, FIELDS_EXPIRED_MAX)
        step.work += FIELD_WORK * (fields - collection.count)
        if collection.count < fields:
            space.notify(HASH, b"hexpired", space.key(name))
        record = self._store.get(name)
        if record is not None and not collection.count:
            reclaim(space, name, record, GENERIC, b"del")
        elif then:
            next_ms = then if space.features.work_steps else max(then, now_ms + 1)
            add_expiry_entry(space, name, next_ms)
