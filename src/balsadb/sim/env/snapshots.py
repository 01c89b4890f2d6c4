"""Snapshot transfer on simulated machines: the sender's copy and the receiver's partial files.

Only the file system is left out. As in production, a snapshot has several files, some of them empty, and is
sent in chunks. A power loss corrupts the files that were not synced.
"""

from __future__ import annotations

import random
from itertools import pairwise

import msgspec

from balsadb.errors import DataError, StorageError
from balsadb.kv.store.memory_backend import MemoryBackend
from balsadb.sim.env.state import SimulatedState, SimulatedStore
from balsadb.storage.state.transfer import Incoming, Outgoing
from balsadb.util import crc32c
from balsadb.wire.transfer import CHUNK_BYTES_MAX, Chunk, Offer, StateFile

PIECES = (1, 2, 5)
"""Choices for the minimum number of chunks in which a snapshot is sent."""


class SimulatedOutgoing(Outgoing):
    """A snapshot that is offered to followers."""

    def __init__(self, store: SimulatedStore, rng: random.Random) -> None:
        """Take a snapshot of the latest checkpoint. Raises StorageError."""
        metadata = store.metadata
        if metadata is None:
            raise StorageError("there is no state to be sent yet")
        data = _encode(store.base)
        cuts = [0, *sorted(rng.randint(0, len(data)) for _ in range(rng.choice((0, 1, 2)))), len(data)]
        self._files = [data[first:end] for first, end in pairwise(cuts)]
        self._piece = min(len(data) // rng.choice(PIECES) + 1, CHUNK_BYTES_MAX)
        files = tuple(_describe(str(number), file) for number, file in enumerate(self._files))
        super().__init__("outgoing", Offer(metadata.index, metadata.term, files))

    def chunk(self, file: int, offset: int) -> Chunk:
        """Read the chunk of a file that begins at `offset`."""
        assert self._files, "a copy was removed while a follower is being sent it"
        return Chunk(file, offset, self._files[file][offset : offset + self._piece])

    def remove(self) -> None:
        """Delete the snapshot."""
        self._files.clear()


class Received:
    """The files of a partly received snapshot, which survive a restart of the process."""

    def __init__(self) -> None:
        self.offer: Offer | None = None
        self.files: dict[str, bytearray] = {}
        self.unsynced: set[str] = set()

    def power_loss(self, rng: random.Random) -> None:
        """Truncate, or zero the tail of, each file that was not synced."""
        for name in sorted(self.unsynced):
            file = self.files[name]
            kept = rng.randint(0, len(file))
            file[kept:] = b"" if rng.random() < 0.5 else bytes(len(file) - kept)


class SimulatedIncoming(Incoming):
    """A snapshot that is being received. Everything except the file access is production code."""

    def __init__(self, state: SimulatedState, received: Received, offer: Offer) -> None:
        self._state = state
        self._received = received
        super().__init__(state.disk, "", offer)

    def _goes_on(self) -> bool:
        return self._received.offer == self.offer

    def _begin(self) -> None:
        self.drop()
        self._state.disk.step("create", "incoming", grows=True)
        self._received.offer = self.offer

    def _length(self, name: str) -> int:
        return len(self._received.files.get(name, b"")) if name in self._received.files else -1

    def _write(self, name: str, chunk: Chunk) -> None:
        self._state.disk.step("write", "incoming", grows=True)
        file = self._received.files.setdefault(name, bytearray())
        file[chunk.offset if chunk.offset else 0 :] = chunk.data
        self._received.unsynced.add(name)

    def _sync(self, name: str) -> StateFile:
        self._state.disk.step("sync", "incoming")
        self._received.unsynced.discard(name)
        if name not in self._received.files:
            raise FileNotFoundError(name)  # a newer transfer has discarded this transfer's files
        return _describe(name, bytes(self._received.files[name]))

    def _move(self, path: str) -> None:
        self._state.disk.step("rename", "incoming")
        data = b"".join(self._received.files[file.name] for file in self.offer.files)
        name = path.rpartition("/")[2]
        if self._received.unsynced:
            self._state.unsynced.add(name)
        try:
            self._state.states[name] = _decode(data)
        except msgspec.MsgspecError as error:
            raise DataError(path, None, str(error), "It should have been checked") from error
        self.drop()

    def drop(self) -> None:
        """Discard everything received so far."""
        self._received.offer = None
        self._received.files.clear()
        self._received.unsynced.clear()


def _describe(name: str, data: bytes) -> StateFile:
    return StateFile(name, len(data), crc32c.value(data))


def _encode(base: MemoryBackend) -> bytes:
    tables = base.records, sorted(base.expiry_index), base.stored_sessions, base.stored_parts
    return msgspec.msgpack.encode((*tables, base.values, base.data))


def _decode(data: bytes) -> MemoryBackend:
    base = MemoryBackend()
    content = msgspec.msgpack.decode(data, type=_Content)
    records, expiry_entries, base.stored_sessions, base.stored_parts, base.values, base.data = content
    base.records, base.expiry_index = records, set(expiry_entries)
    return base


_Table = dict[bytes, bytes]
_Content = tuple[_Table, list[bytes], _Table, _Table, _Table, bytes]
