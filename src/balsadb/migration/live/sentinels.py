"""Detects the Sentinels that monitor an import's source, and a failover that the source does not know of.

A master that Sentinel has replaced reports `role:master` until Sentinel reaches it again. `CLIENT PAUSE`
both causes such a failover and hides it, since it blocks Sentinel's commands.
"""

from __future__ import annotations

import time
from typing import Final

from balsadb.errors import CommandError, NoServer, OutcomeUnknown
from balsadb.migration.live.server import Server

CHANNEL: Final = "__sentinel__:hello"
"""Each Sentinel subscribes to this channel on the servers that it monitors, and publishes there every 2 s."""
HELLO_SECONDS: Final = 10.0
WARNING: Final = (
    "Sentinel monitors the source. Don't use CLIENT PAUSE: Sentinel would promote a replica, whose writes "
    'this import does not see. Follow "From Redis with Sentinel" in the migration guide.'
)


class Sentinels:
    """The Sentinels of one server, as far as that server and the user's permissions reveal them."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._replicas = self._count_replicas()
        self.are_present = self._are_subscribed()
        """Whether Sentinels monitored the server when the import began."""

    def suspect_failover(self) -> str:
        """Return why Sentinel may have replaced this master with a replica, or "" if nothing suggests it."""
        if not self.are_present:
            return ""
        replicas = self._count_replicas()
        if self._server.is_replica:
            return ""
        if replicas < self._replicas:
            return "has lost a replica"
        # The failover may have preceded this import, as when a failed one is repeated.
        if not replicas and self._are_subscribed() and self._are_silent():
            return "has no replica and hears nothing from its Sentinels"
        return ""

    def _count_replicas(self) -> int:
        return int(self._server.verify().get("connected_slaves", 0))

    def _are_subscribed(self) -> bool:
        match self._server.ask_all(0, [["PUBSUB", "NUMSUB", CHANNEL]]):
            case [[_, int(subscribers)]]:
                return subscribers > 0
        return False

    def _are_silent(self) -> bool:
        deadline = time.monotonic() + min(self._server.seconds, HELLO_SECONDS)
        try:
            with self._server.connect() as connection:
                connection.ask(["SUBSCRIBE", CHANNEL], deadline)
                connection.receive(deadline)
        except CommandError:
            return False  # the user may not subscribe
        except (NoServer, OutcomeUnknown):
            return True
        return False
