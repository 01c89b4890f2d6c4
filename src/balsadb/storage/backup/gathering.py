"""Completes one shard's state with those of the others, until each slot has exactly one owner (rule D7).

Only a state's own map says what it contributes (`Part`). Every state includes all that its shard had
acknowledged when the backup began, so a split beside the backup does no harm: a parent's state either still
owns the database, or names the child.
"""

from __future__ import annotations

import shutil
import tempfile
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from typing import Final

from balsadb.errors import BalsaError
from balsadb.kv.protocol.shard_map import HOME, Shard
from balsadb.storage.backup.coverage import Coverage, check_names
from balsadb.storage.backup.fetching import NoState
from balsadb.storage.backup.merged import MergedState
from balsadb.storage.backup.parts import Part
from balsadb.storage.state.rocksdb import StateStore

PATIENCE_SECONDS: Final = 5.0
"""How long a shard is asked again. A new one needs about a second to start and to elect a leader."""
PAUSE_SECONDS: Final = 0.25
_BLOCK_CACHE_BYTES: Final = 4 * 1024 * 1024

type Fetch = Callable[[Shard, str], str]
"""Receives a shard's state into an empty directory, and returns the state's path. Raises NoState."""


class Incomplete(BalsaError):
    """A shard gave no usable state, so there is no backup."""


def ways_out(name: str) -> str:
    """Return the advice for a shard that gives no state."""
    advice = f"balsadb backup FILE --without {name} saves the other shards"
    if name == HOME:
        return advice
    return f"{advice}, and if its data is lost forever, balsadb shard abandon {name} starts it anew"


@contextmanager
def gather(
    first: StateStore,
    fetch: Fetch,
    work: str,
    patience_seconds: float = PATIENCE_SECONDS,
    without: Collection[str] = (),
    may_be_partial: bool = False,
) -> Iterator[MergedState]:
    """Yield the state of all shards but those named in `without`. The others' are stored in `work`.

    A shard that gives no usable state raises Incomplete, or with `may_be_partial` is left out too.
    """
    gathering = _Gathering(Part(first), fetch, work)
    try:
        yield gathering.complete(patience_seconds, dict.fromkeys(without, ""), may_be_partial)
    finally:
        gathering.close()


class _Gathering:
    def __init__(self, first: Part, fetch: Fetch, work: str) -> None:
        self._fetch, self._work = fetch, work
        self._family = first.map.family
        self._parts = {first.shard.key: first}
        self._directories: dict[str, str] = {}
        """Where the fetched parts are, by their shard's key."""

    def complete(self, patience_seconds: float, without: dict[str, str], may_be_partial: bool) -> MergedState:
        failures: dict[str, str] = {}
        deadlines: dict[str, float] = {}
        while lack := (coverage := Coverage(self._parts.values(), without)).find_lack():
            shard, problem = lack
            if shard.key in failures:
                if time.monotonic() >= deadlines.setdefault(shard.key, time.monotonic() + patience_seconds):
                    check_names(without, coverage.known)
                    reason = failures[shard.key] or problem
                    if not may_be_partial or shard.name == HOME:
                        raise Incomplete(f"{reason}; {ways_out(shard.name)}")
                    without[shard.name] = reason
                    continue
                time.sleep(PAUSE_SECONDS)
            try:
                self._take(shard)
                failures[shard.key] = ""
            except NoState as error:
                failures[shard.key] = f"the shard {shard.name} gave no backup ({error})"
        return coverage.merge()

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
