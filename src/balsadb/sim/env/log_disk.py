"""The log writer of a simulated process, which syncs on a worker thread as `server.runtime.disk` does."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from balsadb.server.runtime.disk import Log
from balsadb.server.runtime.failure import stop_process
from balsadb.sim.env.loop import ProcessLoop
from balsadb.storage.wal.log import WalWrite


class SimulatedLogDisk:
    """A simulated WAL writer with one write in flight at a time; see `server.runtime.log_io.Disk`."""

    def __init__(
        self,
        wal: Log,
        loop: ProcessLoop,
        sync_us: Callable[[WalWrite], int],
        done: Callable[[WalWrite], None],
    ) -> None:
        self._sync_us = sync_us
        self._wal = wal
        self._loop = loop
        self._done = done
        self.in_flight: WalWrite | None = None
        """The write in flight, if any."""

    def start(self) -> None:
        """Do nothing: there is no thread to start."""

    def submit(self, write: WalWrite) -> None:
        """Start a write on a simulated thread."""
        assert self.in_flight is None, "a write is under way"
        self.in_flight = write
        self._loop.begin(self._sync_us(write), partial(self._wal.execute, write), self._ended)

    def let_begin(self) -> None:
        """Do nothing: unlike the real sync thread, a simulated one does not need the GIL to begin a sync."""

    async def stop(self) -> None:
        """Do nothing: a simulated process is always killed, never shut down cleanly."""

    def _ended(self, _: object, error: Exception | None) -> None:
        try:
            if error is not None:
                raise error
        except Exception as error:
            stop_process(str(error))  # a failed log write ends the process (rule W4)
        write, self.in_flight = self.in_flight, None
        assert write is not None
        self._done(write)
