"""Logs, before they run, the entries that may have crashed the previous process.

A node killed by the OOM killer can't report which entry it was applying. After the restart, that entry is
among the first entries that no process is known to have applied. If the entry kills the node again, the last
line of the event log names it.
"""

from __future__ import annotations

from typing import Final

from balsadb.raft.node import Node
from balsadb.raft.types import Entry, EntryKind, Index
from balsadb.replica.recovery.incidents import Suspect

SUSPECTS_MAX: Final = 256
"""At most this many entries after the stored commit index are suspected of having crashed the node."""


class Suspects:
    """The range of entries that may have crashed the previous process."""

    def __init__(self, node: Node) -> None:
        self._first = node.commit_index + 1
        self._last = min(node.last_index, node.commit_index + SUSPECTS_MAX)
        self._named: Index = 0
        self.are_past = False
        """True once an entry beyond all suspects has come up, so that `before` has nothing more to say."""

    def clear_up_to(self, index: Index) -> None:
        """Stop suspecting the entries up to `index`, because some process has applied them."""
        self._first = max(self._first, index + 1)

    def has(self, index: Index) -> bool:
        """Tell whether the entry at `index` may have crashed the previous process."""
        return self._first <= index <= self._last

    def before(self, entry: Entry) -> Suspect | None:
        """Return the `Suspect` event to log before `entry` runs; None if there is nothing new to log."""
        index = entry.index if self.has(entry.index) and entry.kind is EntryKind.COMMANDS else 0
        self.are_past = entry.index > self._last
        if index == self._named:
            return None
        self._named = index
        return Suspect(index)
