"""Completes one shard's state with those of the others, until each slot has exactly one owner (rule D7).

Only a state's own map says what it contributes (`Part`). Every state includes all that its shard had
acknowledged when the backup began, so a split beside the backup does no harm: a parent's state either still
owns the database, or names the child.
"""

from __future__ import annotations

import shutil
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import reduce
from typing import Final, TypeAlias

from balsadb.errors import BalsaError
from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.kv.store.databases import DATABASES
from balsadb.storage.backup.fetching import NoState
from balsadb.storage.backup.merged import MergedState
from balsadb.storage.backup.parts import Part
from balsadb.storage.state.rocksdb import StateStore

PATIENCE_SECONDS: Final = 5.0
"""How long a shard is asked again. A new one needs about a second to start and to elect a leader."""
PAUSE_SECONDS: Final = 0.25
_BLOCK_CACHE_BYTES: Final = 4 * 1024 * 1024

Fetch: TypeAlias = Callable[[Shard, str], str]
"""Receives a shard's state into an empty directory, and returns the state's path. Raises NoState."""


class Incomplete(BalsaError):
    """A shard gave no usable state, so there is no backup."""


@contextmanager
def gather(
    first: StateStore, fetch: Fetch, work: str, patience_seconds: float = PATIENCE_SECONDS
) -> Iterator[MergedState]:
    """Yield the state of all shards. The others' are stored in `work`. Raises Incomplete."""
    gathering = _Gathering(Part(first), fetch, work)
    try:
        yield gathering.complete(patience_seconds)
    finally:
        gathering.close()


class _Gathering:
    def __init__(self, first: Part, fetch: Fetch, work: str) -> None:
        self._fetch, self._work = fetch, work
        self._family = first.map.family
        self._parts = {first.shard.key: first}
        self._directories: dict[str, str] = {}
        """Where the fetched parts are, by their shard's key."""

    def complete(self, patience_seconds: float) -> MergedState:
        failures: dict[str, str] = {}
        deadlines: dict[str, float] = {}
        while (lack := self._find_lack()) is not None:
            shard, problem = lack
            if shard.key in failures:
                if time.monotonic() >= deadlines.setdefault(shard.key, time.monotonic() + patience_seconds):
                    raise Incomplete(failures[shard.key] or problem)
                time.sleep(PAUSE_SECONDS)
            try:
                self._take(shard)
                failures[shard.key] = ""
            except NoState as error:
                failures[shard.key] = f"the shard {shard.name} gave no backup ({error})"
        return MergedState(self._parts.values())

    def _find_lack(self) -> tuple[Shard, str] | None:
        """Return the next shard to fetch, and why; None once each slot has one owner."""
        parts = sorted(self._parts.values(), key=lambda part: part.shard.born)
        known = reduce(ShardMap.merged, [part.map for part in parts])
        for number in range(DATABASES):
            for slots, _ in known.ranges(number):
                owners = [part.shard for part in parts if slots.start in part.slots(number)]
                if lack := _judge(known, number, slots.start, owners):
                    return lack
        return None

    def _take(self, shard: Shard) -> None:
        self._drop(shard.key)
        directory = self._directories[shard.key] = tempfile.mkdtemp(dir=self._work)
        path = self._fetch(shard, directory)
        store = StateStore(path, read_only=True, block_cache_bytes=_BLOCK_CACHE_BYTES)
        try:
            part = Part(store)
            if (part.map.family, part.map.own) != (self._family, shard.key):
                raise NoState("another cluster answers at its address", answered=True)
        except BaseException:
            store.close()
            raise
        self._parts[shard.key] = part

    def _drop(self, key: str) -> None:
        part, directory = self._parts.pop(key, None), self._directories.pop(key, None)
        if directory is not None:
            if part is not None:
                part.store.close()
            shutil.rmtree(directory, ignore_errors=True)

    def close(self) -> None:
        for key in list(self._directories):
            self._drop(key)


def _judge(known: ShardMap, number: int, slot: int, owners: list[Shard]) -> tuple[Shard, str] | None:
    what = f"slot {slot} of " * known.is_spread(number) + f"database {number}"
    if len(owners) > 1:
        # `balsadb recover` has lost a split, of which the parent soon learns again.
        both = f"the shards {owners[0].name} and {owners[1].name}"
        return known.find(owners[0].key) or owners[0], f"{both} both have {what}"
    if not owners:
        return known.owner(number, slot) or known.itself, f"no shard has {what}"
    return None
