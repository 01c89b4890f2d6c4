"""A simulated disk that implements `Files` and guarantees only what has been synced.

Every file has two versions: the page cache that a running process sees, and what a power loss would leave. A
write changes the first and marks its sectors dirty, and `sync` copies those to the second. On a power loss,
each dirty sector may or may not have reached the disk. Likewise, creating, renaming or removing a file is not
durable until its directory is synced, but these changes persist in order, as with a journal.

Faults: the process can die at any operation, and any operation can fail or find the disk full. Bits can flip
at any time. A failed sync behaves like the real one: the kernel marks the sectors clean, so a later sync
succeeds without writing them.
"""

from __future__ import annotations

import os.path
import random
from collections.abc import Callable, Sequence

from balsadb.errors import StorageError
from balsadb.storage.io.files import InUseError

SECTOR_BYTES = 512
"""The unit that a disk writes atomically."""


class Interrupted(BaseException):
    """The process was killed during a file operation. A `BaseException`, so that no handler catches it."""

    def __init__(self, share: float | None = None) -> None:
        """`share` is the fraction of the interrupted write that was completed; None picks it at random."""
        super().__init__(share)
        self.share = share


class _Inode:
    """One file's contents."""

    __slots__ = ("data", "dirty", "durable")

    def __init__(self) -> None:
        self.data = bytearray()
        """The contents as a running process sees them (the page cache)."""
        self.durable = bytearray()
        """The contents that survive a power loss."""
        self.dirty: set[int] = set()
        """The sectors in which `data` and `durable` may differ."""

    def write(self, data: bytes, offset: int) -> None:
        end = offset + len(data)
        if end > len(self.data):
            self.data.extend(bytes(end - len(self.data)))
        self.data[offset:end] = data
        self.dirty.update(range(offset // SECTOR_BYTES, -(-end // SECTOR_BYTES)))

    def flush(self, sectors: Sequence[int]) -> None:
        """Make these sectors durable."""
        for sector in sectors:
            start, end = sector * SECTOR_BYTES, min((sector + 1) * SECTOR_BYTES, len(self.data))
            if end > len(self.durable):
                self.durable.extend(bytes(end - len(self.durable)))
            self.durable[start:end] = self.data[start:end]


type _Change = list[tuple[str, _Inode | None]]
"""An atomic directory change: paths with their new inodes, or None for a removed path."""


class Disk:
    """A machine's file system; implements `storage.io.files.Files`."""

    def __init__(self, rng: random.Random) -> None:
        self.full = False
        """True while the disk is full."""
        self.failing = 0.0
        """Probability that a write or sync fails."""
        self.operations = 0
        """The number of modifying operations and syncs so far. The process can be killed at each of them."""
        self.note: Callable[[str], None] | None = None
        """Called with a description of every operation, for the trace."""
        self.before: Callable[[str, str], None] | None = None
        """Called before each operation with its name (such as "sync") and path. May raise `Interrupted`."""
        self._rng = rng
        self._names: dict[str, _Inode] = {}
        self._durable_names: dict[str, _Inode] = {}
        self._journal: list[_Change] = []
        """Directory changes that are not synced yet, oldest first. A rename is one change of two paths."""
        self._directories: set[str] = set()
        self._locked: set[str] = set()
        self._operations_left: int | None = None
        self._open: list[DiskFile] = []
        """The open files, indexed by descriptor."""

    # -------------------------------------------------------------------- faults

    def interrupt_after(self, operations: int | None) -> None:
        """Kill the process after `operations` more modifying operations or syncs. None cancels the kill."""
        self._operations_left = operations

    def process_ended(self) -> None:
        """Release the ended process's locks and descriptors. Its unsynced writes stay in the page cache."""
        self._locked.clear()
        self._open.clear()
        self._operations_left = None

    def power_loss(self) -> None:
        """Simulate a power loss: discard a random part of the unsynced writes and directory changes."""
        rng = self._rng
        for change in self._journal[: rng.randint(0, len(self._journal))]:
            self._settle(change)
        self._journal.clear()
        inodes = {id(inode): inode for inode in [*self._names.values(), *self._durable_names.values()]}
        self._names = dict(self._durable_names)
        share = rng.choice((0.0, 0.5, 0.5, 0.9, 1.0))
        for inode in inodes.values():
            inode.flush([sector for sector in sorted(inode.dirty) if rng.random() < share])
            inode.dirty.clear()
            inode.data = bytearray(inode.durable)

    def flip_bit(self) -> str | None:
        """Flip one bit in a random file. Return its location, or None if there is no file."""
        files = [(path, inode) for path, inode in sorted(self._names.items()) if inode.data]
        if not files:
            return None
        path, inode = self._rng.choice(files)
        # Usually flip a bit before the file's trailing zeros: most of a log segment is preallocated zeros.
        written = len(inode.data.rstrip(b"\0")) or 1
        place = self._rng.randrange(written if self._rng.random() < 0.9 else len(inode.data))
        for content in (inode.data, inode.durable):
            if place < len(content):
                content[place] ^= 1 << self._rng.randrange(8)
        return f"{path} at offset {place}"

    # ----------------------------------------------------------------- `Files`

    def open(self, path: str, *, create: bool = False) -> DiskFile:
        """Open a file; see `Files`."""
        if create:
            self.step("create", path, grows=True)
            self._change([(path, _Inode())])
        elif path not in self._names:
            raise StorageError(f"{path}: could not open: No such file or directory")
        return DiskFile(self, path, self._names[path])

    def exists(self, path: str) -> bool:
        """Tell whether there is a file or directory; see `Files`."""
        return path in self._names or path in self._directories

    def list(self, directory: str) -> list[str]:
        """Return the names in a directory; see `Files`."""
        paths = [*self._names, *self._directories]
        return sorted(os.path.basename(path) for path in paths if os.path.dirname(path) == directory)

    def make_directories(self, path: str) -> None:
        """Make a directory and its parents; see `Files`."""
        while path and path not in self._directories and path != os.path.dirname(path):
            self._directories.add(path)
            path = os.path.dirname(path)

    def rename(self, old: str, new: str) -> None:
        """Rename a file; see `Files`."""
        self.step("rename", new)
        if old not in self._names:
            raise StorageError(f"{old}: could not rename: No such file or directory")
        self._change([(old, None), (new, self._names[old])])

    def remove(self, path: str) -> None:
        """Remove a file; see `Files`."""
        self.step("remove", path)
        if path not in self._names:
            raise StorageError(f"{path}: could not remove: No such file or directory")
        self._change([(path, None)])

    def sync_directory(self, path: str) -> None:
        """Make a directory's changes durable, and all older directory changes too, as a journal does."""
        self.step("sync", path)
        last = max(
            (
                i
                for i, change in enumerate(self._journal)
                if any(os.path.dirname(p) == path for p, _ in change)
            ),
            default=-1,
        )
        for change in self._journal[: last + 1]:
            self._settle(change)
        del self._journal[: last + 1]

    def sync(self, descriptor: int) -> None:
        """Sync the open file that has this descriptor."""
        self._open[descriptor].sync()

    def lock(self, path: str) -> DiskLock:
        """Lock a path; see `Files`."""
        if path in self._locked:
            raise InUseError(f"another process uses {os.path.dirname(path)}")
        self._locked.add(path)
        return DiskLock(self._locked, path)

    # ---------------------------------------------------------------- internals

    def step(self, what: str, path: str, *, grows: bool = False) -> None:
        """Count an operation, and inject any fault that is due at it."""
        self.operations += 1
        if self.note is not None:
            self.note(f"{what} {path}")
        if self.before is not None:
            self.before(what, path)
        if self._operations_left is not None:
            if self._operations_left == 0:
                raise Interrupted
            self._operations_left -= 1
        if grows and self.full:
            raise StorageError(f"{path}: could not {what}: No space left on device")
        if self.failing and self._rng.random() < self.failing:
            raise StorageError(f"{path}: could not {what}: Input/output error")

    def _change(self, change: _Change) -> None:
        for path, inode in change:
            if inode is None:
                self._names.pop(path, None)
            else:
                self._names[path] = inode
        self._journal.append(change)

    def _settle(self, change: _Change) -> None:
        for path, inode in change:
            if inode is None:
                self._durable_names.pop(path, None)
            else:
                self._durable_names[path] = inode


class DiskFile:
    """An open file of a simulated disk."""

    def __init__(self, disk: Disk, path: str, inode: _Inode) -> None:
        self._disk = disk
        self._path = path
        self._inode = inode
        self._number: int | None = None

    def write(self, buffers: Sequence[bytes], offset: int) -> None:
        """Write; see `File`. A write that fails may have written its first sectors."""
        data = b"".join(buffers)
        try:
            self._disk.step("write", self._path, grows=offset + len(data) > len(self._inode.data))
        except (StorageError, Interrupted) as error:
            if not self._disk.full:
                share = error.share if isinstance(error, Interrupted) else None
                drawn = self._disk._rng.randint(0, len(data))
                end = offset + (drawn if share is None else int(share * len(data)))
                self._inode.write(data[: max(0, end // SECTOR_BYTES * SECTOR_BYTES - offset)], offset)
            raise
        self._inode.write(data, offset)

    def reserve(self, length: int) -> bool:
        """Preallocate space; see `File`."""
        missing = length - len(self._inode.data)
        self._disk.step("reserve", self._path, grows=missing > 0)
        self._inode.write(bytes(max(0, missing)), len(self._inode.data))
        return True

    def read(self, length: int, offset: int) -> bytes:
        """Read; see `File`."""
        return bytes(self._inode.data[offset : offset + length])

    def sync(self) -> None:
        """Make the file's writes durable; see `File`."""
        inode = self._inode
        try:
            self._disk.step("sync", self._path)
        except StorageError:
            # As in Linux, a failed sync marks the sectors clean, although only some of them reached the disk.
            inode.flush([sector for sector in sorted(inode.dirty) if self._disk._rng.random() < 0.5])
            inode.dirty.clear()
            raise
        inode.flush(sorted(inode.dirty))
        inode.dirty.clear()

    @property
    def size(self) -> int:
        """Length in bytes."""
        return len(self._inode.data)

    @property
    def descriptor(self) -> int | None:
        """The file descriptor to pass to `Disk.sync`."""
        if self._number is None:
            self._number = len(self._disk._open)
            self._disk._open.append(self)
        return self._number

    def close(self) -> None:
        """Close the file."""


class DiskLock:
    """A lock on a path of a simulated disk."""

    def __init__(self, locked: set[str], path: str) -> None:
        self._locked = locked
        self._path = path

    def close(self) -> None:
        """Release the lock."""
        self._locked.discard(self._path)
