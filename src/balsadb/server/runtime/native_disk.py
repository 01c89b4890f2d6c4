"""Making writes of the log durable without the GIL, in the compiled package on Linux.

A thread that runs Python takes the lock three times for each write, from an event loop that wants it, too.
Here the same thread waits in C (`sync_loop.c`), and returns to Python only for a new segment or a large
write.
"""

from __future__ import annotations

import asyncio
import importlib
import os
import struct
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, TypeAlias

from balsadb.server.runtime.disk import Log, LogDisk
from balsadb.storage.wal.log import WalWrite

COPIED_BYTES_MAX: Final = 256 * 1024
"""The loop copies no more than this for the thread, which takes it some ten microseconds."""
NICE: Final = -15
"""The thread's priority, where the system allows it. It wakes three times for each write, and hardly works;
on a busy machine it would wait for a CPU each time."""
_REQUEST: Final = struct.Struct("qqq")
"""Descriptor, offset and length, as `struct request` has them."""
_REQUEST_BYTES: Final = _REQUEST.size
_WRITE: Final = 1
_RETURN: Final = 2

Serve: TypeAlias = Callable[[int, int, memoryview], int]
"""Waits on an eventfd. For `_WRITE` it does the request in the buffer, and adds 1 to a second eventfd. After
`_RETURN` it returns how many of those have come. Raises OSError when a write or a sync has failed."""


class NativeLogDisk(LogDisk):
    """A `LogDisk` whose thread does small writes in C."""

    def __init__(
        self, serve: Serve, wal: Log, loop: asyncio.AbstractEventLoop, done: Callable[[WalWrite], None]
    ) -> None:
        super().__init__(wal, loop, done)
        self._serve = serve
        self._buffer = memoryview(bytearray(_REQUEST_BYTES + COPIED_BYTES_MAX))
        self._asked = os.eventfd(0)
        self._told = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._copied: WalWrite | None = None
        """The write in the buffer, until the loop has heard of its end."""
        self._announced = 0
        """How many items the thread may take from the queue before it waits in C again."""

    def start(self) -> None:
        """Begin to take writes."""
        self._loop.add_reader(self._told, self._hear)
        super().start()
        assert self._worker.native_id is not None
        with suppress(OSError):
            nice = min(os.getpriority(os.PRIO_PROCESS, 0), NICE)
            os.setpriority(os.PRIO_PROCESS, self._worker.native_id, nice)

    def submit(self, write: WalWrite) -> None:
        """Have a write done, at once or later. Call only when none is under way."""
        descriptor = self._wal.descriptor(write) if write.length <= COPIED_BYTES_MAX else None
        if descriptor is None:
            super().submit(write)
            return
        request = _REQUEST.pack(descriptor, write.offset, write.length)
        self._buffer[: _REQUEST_BYTES + write.length] = b"".join([request, *write.buffers])
        self._copied = write
        os.eventfd_write(self._asked, _WRITE)

    async def stop(self) -> None:
        """Finish what is under way, and end."""
        await super().stop()
        self._loop.remove_reader(self._told)
        self._hear()
        if not self._worker.is_alive():  # else the disk hangs, and the process ends without it
            os.close(self._asked)
            os.close(self._told)

    def _hear(self) -> None:
        try:
            os.eventfd_read(self._told)
        except BlockingIOError:
            return
        write, self._copied = self._copied, None
        assert write is not None
        self._done(write)

    def _put(self, write: WalWrite | None) -> None:
        super()._put(write)
        os.eventfd_write(self._asked, _RETURN)

    def _take(self) -> WalWrite | None:
        if not self._announced:
            try:
                self._announced = self._serve(self._asked, self._told, self._buffer)
            except OSError as error:
                raise self._wal.failed(error) from error
        self._announced -= 1
        return super()._take()


def fastest_disk() -> Callable[[Log, asyncio.AbstractEventLoop, Callable[[WalWrite], None]], LogDisk]:
    """Return what makes the best disk that this package has."""
    try:
        sync_loop = importlib.import_module("balsadb.server.runtime.sync_loop")
    except ModuleNotFoundError:
        return LogDisk
    return partial(NativeLogDisk, sync_loop.serve)
