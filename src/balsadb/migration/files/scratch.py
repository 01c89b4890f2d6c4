"""A keyspace in a temporary directory, in which nothing expires.

Redis expires nothing while it loads an AOF, because a later command may extend a TTL that has long passed. To
do the same, log time is fixed at 1 ms here, and `AHEAD_MS` is added to absolute expiry times. A stored expiry
time far below `AHEAD_MS` therefore came from a relative TTL, which counts from the time of the import.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from balsadb.errors import LocalFault, StorageError
from balsadb.kv.apply.acl import Users
from balsadb.kv.apply.runners import run_inside
from balsadb.kv.commands.keys.dump import store
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.rdb.content import Content
from balsadb.kv.state.keyspace import Keyspace
from balsadb.kv.state.shared import SharedState
from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.metadata import STATE_VERSION, StateMetadata
from balsadb.migration.files.stored_keys import stored_keys
from balsadb.protocol.errors import NOT_IN_TRANSACTION, CommandFailed
from balsadb.protocol.numbers import INTEGER_MAX
from balsadb.protocol.reply import ErrorReply
from balsadb.storage.state.rocksdb import StateStore

AHEAD_MS: Final = 2**45
"""Added to absolute expiry times during the replay of an AOF, to tell them apart from relative TTLs.

It is about 1,100 years, half of the largest expiry time that a hash field can have.
"""
CHECKPOINT_KEYS: Final = 8_192
CHECKPOINT_BYTES: Final = 4 * 1024 * 1024
CACHE_BYTES: Final = 4 * 1024 * 1024
"""The size of the record cache, and also of RocksDB's block cache."""
_PREFIX: Final = "balsadb-import-"
_NO_BUDGET: Final = -(2**60)
"""A start value for the counter `Keyspace.spent`, so low that no command can exceed the write budget."""


@contextmanager
def open_scratch(now_ms: int) -> Iterator[Scratch]:
    """Yield a temporary keyspace, and delete it on exit. Also delete any that killed imports left behind."""
    _remove_abandoned()
    with tempfile.TemporaryDirectory(prefix=_PREFIX) as directory, _locked(Path(directory)):
        with _storage_errors(directory):
            state = StateStore(f"{directory}/state", block_cache_bytes=CACHE_BYTES)
        try:
            yield Scratch(state, now_ms)
        finally:
            with suppress(Exception):  # `close` may raise an earlier RocksDB error again
                state.close()


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield
    finally:
        os.close(descriptor)


def _remove_abandoned() -> None:
    # An import locks its temporary directory before it creates the subdirectory `state`. So if `state` exists
    # and the directory is unlocked, the import has died.
    for state in Path(tempfile.gettempdir()).glob(f"{_PREFIX}*/state"):
        with suppress(OSError), _locked(state.parent):
            if state.parent.stat().st_uid == os.geteuid():
                shutil.rmtree(state.parent)


@contextmanager
def _storage_errors(directory: str) -> Iterator[None]:
    try:
        yield
    except LocalFault as error:
        cause = " ".join(str(error.__cause__ or error).split())
        raise StorageError(
            f"the append-only file can't be replayed in {directory}: {cause}. "
            "Set TMPDIR to a directory that has room for the data"
        ) from None


class Scratch:
    """A temporary keyspace for replaying an AOF. Its methods work on the database selected in `space`."""

    def __init__(self, state: StateStore, now_ms: int) -> None:
        self._state = state
        self._now_ms = now_ms
        self._store = CachedStore(state, 0, CACHE_BYTES)
        self.space = Keyspace(self._store, SharedState(Users(), ahead_ms=AHEAD_MS), run_inside)
        self.space.features.set_level(NEWEST)
        self.step()

    def step(self) -> None:
        """Finish a command, and write a checkpoint if enough changes have accumulated."""
        space, records = self.space, self._store
        space.index += 1
        space.spent = _NO_BUDGET
        space.checksum_input.clear()
        space.pass_time(1, False)
        if len(records.buffer.changes) >= CHECKPOINT_KEYS or records.buffer.changed_bytes >= CHECKPOINT_BYTES:
            self._write_checkpoint()
        while records.cache.trim():
            pass

    def use_real_time(self) -> None:
        """Set log time to the time of the import until the next `step`: stream commands store timestamps."""
        self.space.pass_time(self._now_ms + AHEAD_MS, False)

    def _write_checkpoint(self) -> None:
        records, index = self._store, self.space.index
        checkpoint = records.freeze(StateMetadata(STATE_VERSION, index, 0, 0, (), b"", (), ()))
        with _storage_errors(self._state.path):
            while records.key_count.count(checkpoint):
                pass
            batch = self._state.batch()
            for _ in checkpoint.build(batch):
                pass
            self._state.write(batch)
        records.written(checkpoint)

    def run(self, argv: list[bytes]) -> Any:
        """Run a command and return its reply. Raises CommandFailed."""
        reply = run_inside(self.space, argv, NOT_IN_TRANSACTION)
        if isinstance(reply, ErrorReply):
            raise CommandFailed(reply)
        return reply

    def put(self, key: bytes, content: Content, date_ms: int) -> None:
        """Set a key, with the expiry time `date_ms` in Unix ms (0: no expiry). Raises CommandFailed."""
        store(self.space, key, content, min(date_ms + AHEAD_MS, INTEGER_MAX) if date_ms else 0)

    def items(self) -> Iterator[tuple[bytes, Content, int]]:
        """Yield each key with its value and absolute expiry time."""
        for item in stored_keys(self.space, self._unix_expiry):
            yield item
            self.step()

    def _unix_expiry(self, deadline: int) -> int:
        return max(1, deadline - AHEAD_MS) if deadline > AHEAD_MS * 0.99 else self._now_ms + deadline
