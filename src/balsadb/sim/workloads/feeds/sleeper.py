"""What clients have in common whose commands wait."""

from __future__ import annotations

from balsadb.replica.request import Command
from balsadb.sim.workloads.visitor import Visitor


class Sleeper(Visitor):
    """A client whose command may wait, and may be woken by CLIENT UNBLOCK."""

    woken = False
    """True when that has ended the wait under way."""

    def wake(self) -> None:
        """End the wait, unless something is on its way to the client."""
        server = self._world.servers.get(self.server)
        if self.request is None or server is None or server.replica is None or server.paused:
            return
        self.woken |= server.replica.unblock(self.request)
        server.wake()

    def wish(self, element: bytes) -> Command | None:
        """Return what gives it something, or None when there is something already, or its time will end."""
        raise NotImplementedError

    def withhold(self) -> None:
        """Note that what was wished may not have been done."""
