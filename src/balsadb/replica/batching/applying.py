"""Whether a follower applies committed entries at once, or acknowledges the next ones first.

A follower hears of a commit together with the next entries. If it applies at once, and that takes longer than
its sync, the leader waits: a batch of scripts would run on the leader and then on the follower before the
next one is committed. Acknowledging first lets both run at the same time.
"""

from __future__ import annotations

from typing import Final

COSTLY_BYTES: Final = 48 * 1024
"""Entries that cost as much as to write this take longer than a sync."""


class ApplyBatching:
    """Guesses that the next entries cost as much as the last ones."""

    def __init__(self) -> None:
        self.waits = False
        """True until the write under way is acknowledged, or until the next tick."""
        self._costly = False

    def applied(self, spent_bytes: int) -> None:
        """Note what the entries of a turn have cost."""
        self._costly = spent_bytes >= COSTLY_BYTES

    def handed(self, may_wait: bool) -> None:
        """Note that entries are committed. `may_wait`: a write begins, and no client needs them."""
        self.waits = may_wait and self._costly
