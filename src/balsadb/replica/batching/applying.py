"""Whether a follower applies committed entries at once, or acknowledges the next ones first.

A follower learns of a commit together with the next entries. If it applies at once and that takes longer than
its fsync, the leader waits: a batch of scripts would run on the leader and then on the follower before the
next batch commits. Acknowledging first lets both nodes apply in parallel.
"""

from __future__ import annotations

from typing import Final

COSTLY_BYTES: Final = 48 * 1024
"""Applying entries that cost this many written bytes takes longer than an fsync."""


class ApplyBatching:
    """Predicts that the next entries cost as much to apply as the last ones."""

    def __init__(self) -> None:
        self.waits = False
        """True while applying is deferred: until the pending log write is acknowledged or the next tick."""
        self._costly = False

    def applied(self, spent_bytes: int) -> None:
        """Record the cost of the entries applied in one turn."""
        self._costly = spent_bytes >= COSTLY_BYTES

    def handed(self, may_wait: bool) -> None:
        """Record a commit. `may_wait`: a log write is starting, and no local client needs the entries."""
        self.waits = may_wait and self._costly
