"""Names in the event log, before they run, the entries that may have ended the last process.

A node that the kernel kills for its memory can't say at which entry. But after the restart that entry is
among the first of its log that no process is known to have applied, and so the last line names it.
"""

from __future__ import annotations

from typing import Final

from balsadb.raft.node import Node
from balsadb.raft.types import Entry, EntryKind, Index
from balsadb.replica.incidents import Suspect

SUSPECTS_MAX: Final = 256
"""Entries behind the stored commit index that a start may name."""


class Suspects:
    """Those of one start."""

    def __init__(self, node: Node) -> None:
        self._first = node.commit_index + 1
        self._last = min(node.last_index, node.commit_index + SUSPECTS_MAX)
        self._named: Index = 0

    def clear_up_to(self, index: Index) -> None:
        """Note that some process has applied the entries up to an index."""
        self._first = max(self._first, index + 1)

    def has(self, index: Index) -> bool:
        """Tell whether an entry is one of them."""
        return self._first <= index <= self._last

    def before(self, entry: Entry) -> Suspect | None:
        """Return what has to be logged before an entry runs, once."""
        index = entry.index if self.has(entry.index) and entry.kind is EntryKind.COMMANDS else 0
        if index == self._named:
            return None
        self._named = index
        return Suspect(index)
