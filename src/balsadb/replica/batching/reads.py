"""Decides when the queued reads send a ReadIndex request.

A ReadIndex request costs this node and a peer as much as several reads. Under load, reads that arrive while a
request is in flight wait for its response, and then for the answered clients to read again, so that all share
the next request. Under light load reads never wait: there is CPU to spare, and waiting would only add
latency.
"""

from __future__ import annotations

from typing import Final

from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions

LOOKS_MAX: Final = 8
"""Maximum number of turns that reads wait for answered clients to read again."""


class ReadBatching:
    """Decides whether queued reads wait for more reads, to share one ReadIndex request with them."""

    def __init__(self, options: ReplicaOptions) -> None:
        self._options = options
        self._together = 0
        """Number of reads that were confirmed or queued when the last ReadIndex response arrived."""
        self._seen = 0
        """Number of queued reads when last checked, to notice new ones; reset by each ReadIndex response."""
        self._looks = 0
        """Number of turns for which queued reads may still wait for more reads."""

    def wait(self, waiting: int, in_flight: int, asked_ms: int | None, now_ms: int) -> Wait:
        """Return how long the `waiting` reads should wait, while `in_flight` reads await a read index.

        `asked_ms` is when the newest unanswered ReadIndex request was sent; None if none is in flight.
        """
        options = self._options
        if (
            asked_ms is not None
            and now_ms - asked_ms < options.answer_ms_max
            and waiting + in_flight >= options.collect_reads_min
        ):
            return Wait.BRIEFLY
        many = self._together >= options.collect_reads_min
        if many and self._looks and self._seen < waiting < self._together:
            self._seen, self._looks = waiting, self._looks - 1
            return Wait.LOOK
        self._looks = 0
        return Wait.NOT

    def answered(self, reads: int, waiting: int) -> None:
        """Record that `reads` reads were confirmed while `waiting` others are queued."""
        self._together, self._seen, self._looks = reads + waiting, 0, LOOKS_MAX
