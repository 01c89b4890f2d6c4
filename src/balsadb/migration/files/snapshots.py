"""The data of a cluster at one moment, from the snapshots that its nodes give for a backup.

Each shard takes its snapshot at a time of its own. Together they show one moment if a second round of
snapshots finds that no shard has run a command of a client since the first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from itertools import count
from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.functions import library_records
from balsadb.kv.rdb.content import Content
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.store.databases import DATABASES
from balsadb.migration.files.stored_keys import stored_keys
from balsadb.migration.lapsing import left_at
from balsadb.storage.backup.file import State
from balsadb.storage.backup.merged import MergedState
from balsadb.storage.backup.parts import Part, is_part
from balsadb.storage.io.workspace import workspace
from balsadb.storage.state.rocksdb import StateStore

ROUNDS_MAX: Final = 3
"""How often the snapshots of several shards are taken, in search of two rounds without a write between."""

type Fetch = Callable[[str], AbstractContextManager[State]]
"""Receives the state of all shards into an empty directory."""


class Snapshot:
    """The keys and functions of one round of snapshots."""

    def __init__(self, state: State) -> None:
        if isinstance(state, MergedState):
            self._parts, self.missing = state.parts, sorted(one.name for one in state.missing)
        else:
            assert isinstance(state, StateStore)
            self._parts, self.missing = [Part(state)], []
        self.is_of_one_moment = len(self._parts) == 1

    @property
    def commands(self) -> object:
        """A value that changes with each command in a shard's log, but not when keys expire."""
        return [(part.shard.key, part.metadata.origins) for part in self._parts]

    def count_keys(self) -> int:
        """Return about how many keys there are."""
        return sum(part.databases.size(n, part.metadata.keys) for part in self._parts for n in _owned(part))

    def functions(self) -> bytes:
        """Return the RDB records of the function libraries, as the oldest shard has them."""
        return library_records(_open(self._parts[0]))

    def keys(self) -> Iterator[tuple[int, bytes, Content, int]]:
        """Yield the database, name, value and expiry time (0: none) of each key."""
        now_ms = max(part.metadata.log_time_ms - part.metadata.ahead_ms for part in self._parts)
        for part in self._parts:
            space = _open(part)
            for database in _owned(part):
                space.select(database)
                for key, content, date_ms in _keys_of(space):
                    if (left := left_at(now_ms, content, date_ms)) is not None:
                        yield database, key, left, date_ms


def _owned(part: Part) -> Sequence[int]:
    return part.owned if is_part(part.store) else range(DATABASES)


def _open(part: Part) -> Keyspace:
    return StateMachine((), part.store, part.metadata).open_view().space


def _keys_of(space: Keyspace) -> Iterator[tuple[bytes, Content, int]]:
    return stored_keys(space, lambda deadline: max(1, deadline - space.state.ahead_ms))


@contextmanager
def take_snapshot(fetch: Fetch, directory: str) -> Iterator[Snapshot]:
    """Yield a cluster's data, which is kept in a hidden folder of `directory` meanwhile."""
    commands = None
    for rounds in count(1):
        with workspace(directory, "export") as work, fetch(work) as state:
            snapshot = Snapshot(state)
            snapshot.is_of_one_moment |= snapshot.commands == commands
            if snapshot.is_of_one_moment or rounds == ROUNDS_MAX:
                yield snapshot
                return
            commands = snapshot.commands
