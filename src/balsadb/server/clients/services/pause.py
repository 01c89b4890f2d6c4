"""CLIENT PAUSE: holds back the requests of this node's clients for a time, without losing any."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.replica.replica import Replica
from balsadb.replica.requests.request import ConnectionOrder, Request, RequestKind

_DATA: Final = frozenset({RequestKind.READ, RequestKind.STALE_READ, RequestKind.WRITE})


class Pause:
    """Holds requests back during a CLIENT PAUSE, except local commands and RAFT membership commands."""

    def __init__(self, replica: Replica, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._replica = replica
        self._until_ms = 0
        self._kinds: frozenset[RequestKind] = frozenset()
        self._held: list[Request] = []
        self._orders: set[ConnectionOrder] = set()
        """Connections with held requests; their later requests are held too, to keep the order."""
        self.active = False

    def begin(self, milliseconds: int, writes_only: bool) -> None:
        """Start holding requests. A second pause can extend the first but not shorten it."""
        self._until_ms = max(self._until_ms, self._now_ms() + milliseconds)
        self._kinds = frozenset({RequestKind.WRITE}) if writes_only else _DATA
        self.active = True

    def end(self) -> None:
        """End the pause and submit the held requests."""
        self.active, self._until_ms = False, 0
        held, self._held = self._held, []
        self._orders.clear()
        for request in held:
            request.order.held_bytes -= request.size
            self._replica.requests.held_bytes -= request.size
            if request.order.owner.transport is not None:  # skip the requests of disconnected clients
                self._replica.submit(request)

    @property
    def is_over(self) -> bool:
        """Whether the pause has timed out."""
        return self._now_ms() >= self._until_ms

    def takes(self, request: Request) -> bool:
        """Hold a request if the pause applies to it; return whether it was held."""
        order = request.order
        if request.kind not in self._kinds and order not in self._orders:
            return False
        self._orders.add(order)
        self._held.append(request)
        order.held_bytes += request.size  # held requests count against the limits on requests in flight
        self._replica.requests.held_bytes += request.size
        return True
