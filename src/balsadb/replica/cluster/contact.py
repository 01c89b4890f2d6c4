"""Decides when a node is cut off: it runs, but its clients would wait in vain (rule M5).

Times are counted in ticks, like Raft's, so a pause of this process does not count (rule B3).
"""

from __future__ import annotations

from typing import Final

from balsadb.raft.node import Node

CUT_OFF_TIMEOUTS: Final = 2.1
"""A node is cut off after this many election timeouts without contact. An election takes one to two."""
LONG_TIMEOUTS: Final = 6
"""Clients that may know no other node are disconnected only after this many election timeouts, so that they
sit out a split vote."""


class Contact:
    """Tracks for how long a node has been without a working leader, or too far behind it."""

    def __init__(self, node: Node) -> None:
        self._node = node
        election_ticks = node.core.options.election_ticks
        self._cut_off_ticks = round(CUT_OFF_TIMEOUTS * election_ticks)
        self._long_ticks = LONG_TIMEOUTS * election_ticks
        self._behind_ticks = 0
        self.cut_off = False
        """True while clients that asked for heartbeats are sent to other nodes."""
        self.cut_off_for_long = False
        """True while all clients that listen or are blocked are disconnected."""

    @property
    def is_close(self) -> bool:
        """Tell whether this node is current, and more than an election timeout away from being cut off."""
        return (
            not (self.cut_off or self._behind_ticks)
            and 2 * self._node.ticks_without_contact < self._cut_off_ticks
        )

    def tick(self, is_behind: bool, is_excused: bool) -> None:
        """Advance by one tick.

        `is_behind` says that the state is too stale even for READONLY reads. `is_excused` says that a long
        command or its checkpoint holds the state up, as it does on every other node.
        """
        if not is_behind:
            self._behind_ticks = 0
        elif not is_excused:
            self._behind_ticks += 1
        ticks = max(self._node.ticks_without_contact, self._behind_ticks)
        self.cut_off = ticks >= self._cut_off_ticks
        self.cut_off_for_long = ticks >= self._long_ticks
