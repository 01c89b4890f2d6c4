"""The exceptions with which a run or a simulated process ends."""

from __future__ import annotations

from balsadb.errors import BalsaError
from balsadb.raft.types import Index, NodeId
from balsadb.sim.history import Operation


class SafetyViolation(BalsaError):
    """An invariant was violated. `checker` names the checker that found it.

    The other attributes say what was involved, so that a report can omit unrelated events.
    """

    def __init__(
        self,
        checker: str,
        what: str,
        *,
        servers: tuple[NodeId, ...] = (),
        index: Index = 0,
        history: tuple[Operation, ...] = (),
    ) -> None:
        self.checker = checker
        self.servers = servers
        """The servers involved; empty if it could be any."""
        self.index = index
        """The log entry involved; 0 if there is none in particular."""
        self.history = history
        """The non-linearizable operations on a key, up to the first wrong reply."""
        super().__init__(f"{checker}: {what}")


class ProcessEnd(SystemExit):
    """A simulated process exits by itself. `__cause__` has the reason."""


class LivenessViolation(BalsaError):
    """The cluster made no progress within the time limit after all faults had ended."""
