"""Leader election among clients: one leads, and another takes over when it dies."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable
from datetime import timedelta

from balsadb.client.protocol.encoding import Word
from balsadb.client.recipes.leases import LeasedSlots
from balsadb.client.recipes.steps import AnyClerk, InSteps, Steps


class Election(LeasedSlots[AnyClerk]):
    """A lock whose holder, the leader, publishes its name: `clerk.election("scheduler")`."""

    _kind = "election"

    def __init__(
        self,
        clerk: AnyClerk,
        name: Word,
        candidate: str | None = None,
        *,
        ttl: float | timedelta = 10.0,
        on_lost: Callable[[], object] | None = None,
    ) -> None:
        super().__init__(clerk, name, ttl=ttl, on_lost=on_lost)
        self._candidate = candidate

    def _new_id(self) -> str:
        candidate = self._candidate
        if candidate is None:
            candidate = f"{socket.gethostname()}:{os.getpid()}"
        return f"{super()._new_id()}:{candidate}"

    @InSteps
    def leader(self) -> Steps[str | None]:
        """Return the name of the current leader, or None if there is none."""
        holders = yield from self._holders()
        return holders[0].partition(":")[2] if holders else None
