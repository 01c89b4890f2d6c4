"""What the clients of one proxy share."""

from __future__ import annotations

from typing import Protocol

from balsadb.client.failover.connection import FailoverConnection
from balsadb.proxy.resends import Resends
from balsadb.proxy.upstreams import Upstreams


class Log(Protocol):
    """Takes the proxy's warnings."""

    def __call__(self, event: str, /, **fields: int | str) -> None:
        """Log an event."""
        ...


class Clients:
    """The flags, connections and counters of all clients."""

    def __init__(
        self,
        upstreams: Upstreams,
        for_workers: bool = False,
        resend_guard: bool = True,
        log: Log | None = None,
    ) -> None:
        self.upstreams = upstreams
        self.for_workers = for_workers
        self.resends = Resends(upstreams.cluster) if resend_guard else None
        self.by_id: dict[bytes, FailoverConnection] = {}
        self.commands = 0
        self.failures = 0
        """Number of commands that the cluster did not answer in time, or before their clients left."""
        self.refused_resends = 0
        self._log = log

    def warn(self, event: str, database: int, reason: str) -> None:
        """Log what has happened to a client's command."""
        if self._log is not None:
            self._log(event, database=database, reason=reason)

    def sweep(self) -> None:
        """Do what no event prompts. Call this periodically."""
        self.upstreams.sweep()
        if self.resends is not None:
            self.resends.sweep(self.upstreams.clock())
