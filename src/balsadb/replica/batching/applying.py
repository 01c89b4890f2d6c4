"""Whether a follower applies committed entries at once, or acknowledges the next ones first.

A follower learns of a commit together with the next entries. If applying the committed entries takes longer
than the fsync of the new ones, the follower's acknowledgement is late: a batch of scripts would run on the
leader and then on the follower before the next batch commits. Acknowledging first lets both nodes apply in
parallel.
"""

from __future__ import annotations

from typing import Final

COSTLY_BYTES: Final = 48 * 1024
"""Apply cost, in bytes written, from which applying is assumed to take longer than an fsync."""


class ApplyBatching:
    """Decides whether to defer applying, assuming that the next entries cost as much as the last ones."""

    def __init__(self) -> None:
        self.waits = False
        """True while applying is deferred: until the pending log write is acknowledged or the next tick."""
        self._costly = False

    def applied(self, spent_bytes: int) -> None:
        """Record the cost of one turn's applied entries: their writes, replies and Lua steps, as bytes."""
        self._costly = spent_bytes >= COSTLY_BYTES

    def handed(self, may_wait: bool) -> None:
        """Decide whether to defer applying newly committed entries.

        `may_wait` is True if a log write is starting and no local client waits for the entries.
        """
        self.waits = may_wait and self._costly
