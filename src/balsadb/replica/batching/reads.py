"""Decides when the queued reads send a ReadIndex request.

A ReadIndex request costs this node and a peer as much as several reads. Under load, reads that arrive while
one is in flight wait for its response, and then for the answered clients to read again, so that all share the
next request. A few reads never wait: there is CPU to spare, and waiting would only add latency.
"""

from __future__ import annotations

from typing import Final

from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions

LOOKS_MAX: Final = 8
"""Maximum number of turns that reads wait for answered clients to read again."""


class ReadBatching:
    """Consulted before each ReadIndex request, and notified of each response."""

    def __init__(self, options: ReplicaOptions) -> None:
        self._options = options
        self._together = 0
        """Reads confirmed or queued at the last ReadIndex response."""
        self._seen = 0
        """Reads queued at the last poll since that response."""
        self._looks = 0
        """Polls that remain before the wait ends."""

    def wait(self, waiting: int, in_flight: int, asked_ms: int | None, now_ms: int) -> Wait:
        """Return how long the `waiting` reads should wait, while `in_flight` reads await a read index.

        `asked_ms` is when the newest unanswered ReadIndex request was sent, or None.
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
