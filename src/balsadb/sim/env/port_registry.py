"""The services of one simulated connection, in place of those of `ClientRegistry`."""

from __future__ import annotations

from collections.abc import Sequence

from balsadb.protocol.reply import Publication
from balsadb.replica.replica import Replica
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.services.positions import Positions
from balsadb.server.clients.services.slow_log import SlowLog
from balsadb.server.clients.services.subscriptions import Deliver, Subscriptions


class PortRegistry:
    """The part of `RegistryView` that the dispatcher needs."""

    def __init__(self, replica: Replica, deliver: Deliver) -> None:
        self.slow_log = SlowLog(lambda: 0, lambda _: None)
        self.slow_log.choose(-1)
        self.subscriptions = Subscriptions(deliver)
        self.positions = Positions(self.subscriptions, replica, deliver)

    def may_run(self, client: ClientState, argv: list[bytes]) -> bool:
        """Return True: there are no logins."""
        return True

    def publish(self, messages: Sequence[Publication]) -> None:
        """Deliver messages. The reply to PUBLISH counts only the subscribers of `Listeners`."""
        receivers = [message.receivers for message in messages]
        self.subscriptions.publish(messages)
        for message, count in zip(messages, receivers, strict=True):
            message.receivers = count
