"""When a follower without waiting clients applies committed entries.

A follower learns of a commit together with the next entries.

* Applying one small entry costs less than the turn that it takes. So while more keep coming, such entries are
  gathered, until the next tick at the latest.
* If applying takes longer than the fsync of the new entries, the follower's acknowledgement is late: a batch
  of scripts would run on the leader and then on the follower before the next batch commits. Acknowledging
  first lets both nodes apply in parallel.
"""

from __future__ import annotations

from typing import Final

COSTLY_BYTES: Final = 48 * 1024
"""Apply cost, in bytes written, from which applying is assumed to take longer than an fsync."""
GATHERED_BYTES: Final = 6 * 1024
"""Bytes of log writes up to which entries are gathered: about eight lone SETs, which apply within an
fsync."""


class ApplyBatching:
    """Decides whether to defer applying, assuming that the next entries cost as much as the last ones."""

    def __init__(self) -> None:
        self.waits = False
        """True while applying is deferred: until the pending log write is acknowledged or the next tick."""
        self.room = 0
        """While this many more bytes may be written to the log, committed entries are gathered."""
        self._costly = False

    def applied(self, spent_bytes: int, may_wait: bool) -> None:
        """Record the cost of one turn's applied entries: their writes, replies and Lua steps, as bytes.

        `may_wait` is True on a follower without waiting clients.
        """
        self._costly = spent_bytes >= COSTLY_BYTES
        self.room = GATHERED_BYTES if may_wait and spent_bytes < 2 * GATHERED_BYTES else 0

    def handed(self, may_wait: bool) -> None:
        """Decide whether to defer applying newly committed entries.

        `may_wait` is True if a log write is starting and no local client waits for the entries.
        """
        self.waits = may_wait and self._costly

    def tick(self) -> None:
        """End all waiting."""
        self.waits, self.room = False, 0
