"""CLIENT PAUSE: the clients of this node wait for a while, and nothing that they asked for is lost."""

from __future__ import annotations

from typing import Final

from balsadb.replica.replica import Replica
from balsadb.replica.request import ConnectionOrder, Request, RequestKind

_DATA: Final = frozenset({RequestKind.READ, RequestKind.STALE_READ, RequestKind.WRITE})


class Pause:
    """Holds requests back. What the node answers alone, and changes of the cluster, go on."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._until_ms = 0
        self._kinds: frozenset[RequestKind] = frozenset()
        self._held: list[Request] = []
        self._orders: set[ConnectionOrder] = set()
        """Connections with held requests: what follows those waits, too."""
        self.active = False

    def begin(self, milliseconds: int, writes_only: bool) -> None:
        """Hold back what comes from now on. A second pause may make the first longer and not shorter."""
        self._until_ms = max(self._until_ms, self._replica.now_ms + milliseconds)
        self._kinds = frozenset({RequestKind.WRITE}) if writes_only else _DATA
        self.active = True

    def end(self) -> None:
        """Let go on what was held back."""
        self.active, self._until_ms = False, 0
        held, self._held = self._held, []
        self._orders.clear()
        for request in held:
            request.order.held_bytes -= request.size
            self._replica.requests.held_bytes -= request.size
            if request.order.owner.transport is not None:  # else its client has gone
                self._replica.submit(request)

    @property
    def is_over(self) -> bool:
        """Tell whether its time has passed."""
        return self._replica.now_ms >= self._until_ms

    def takes(self, request: Request) -> bool:
        """Hold a request back, or tell that it may go on."""
        order = request.order
        if request.kind not in self._kinds and order not in self._orders:
            return False
        self._orders.add(order)
        self._held.append(request)
        order.held_bytes += request.size  # so that the bounds for unanswered requests hold
        self._replica.requests.held_bytes += request.size
        return True
