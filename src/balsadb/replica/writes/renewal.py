"""Keeps the writes of a long pipeline from timing out behind each other (rule B7)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from balsadb.replica.requests.request import Request

RENEWAL_MS: Final = 100
"""Interval between renewals, besides those before a refusal."""


class Renewal:
    """Restarts the timeouts of a connection's writes whenever an earlier one was acknowledged.

    Our own clients are left out: they retry a refused write in order, within a timeout of their own.
    """

    def __init__(self, timeout_ms: int) -> None:
        self._timeout_ms = timeout_ms
        self.looked_ms = 0
        """`Deadlines.late_ms` at the last periodic renewal. Progress since then counts from this time."""
        self._written = 0
        """The newest `ConnectionOrder.written` that was seen."""

    def renew(self, requests: Iterable[Request]) -> None:
        """Extend the deadlines of those whose connection has made progress since the last call."""
        seen, deadline_ms = self._written, self.looked_ms + self._timeout_ms
        for request in requests:
            order = request.order
            if order.written > seen and not order.gapless:
                request.extend(deadline_ms)
                self._written = max(self._written, order.written)
