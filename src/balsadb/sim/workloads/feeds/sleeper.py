"""The base class of clients that send blocking commands."""

from __future__ import annotations

from balsadb.replica.requests.request import Command
from balsadb.sim.workloads.visitor import Visitor


class Sleeper(Visitor):
    """A client whose command may block, and may be interrupted by CLIENT UNBLOCK."""

    woken = False
    """True if CLIENT UNBLOCK has interrupted the current command."""

    def wake(self) -> None:
        """Unblock the client, unless a result is already on its way to it."""
        server = self._world.servers.get(self.server)
        if self.request is None or server is None or server.replica is None or server.paused:
            return
        self.woken |= server.replica.queues.unblock(self.request)
        server.wake()

    def unblocking_write(self, element: bytes) -> Command | None:
        """Return a write that unblocks this client, or None if it needs none to get a reply."""
        raise NotImplementedError

    def write_in_doubt(self) -> None:
        """Record that the write returned by `unblocking_write` may not have been executed."""
