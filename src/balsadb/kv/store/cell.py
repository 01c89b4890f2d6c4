"""Where memory holds the record of a key.

Keys in use are set again and again. If each time a new record took the place of the former one, the processor
would wait for memory time and again: to find that place, to find it once more among the changes for the next
checkpoint, and to let go of what was there. So only the first change since a checkpoint makes a new cell, and
the next ones overwrite that: it takes less than half of the time.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from balsadb.kv.store.pages import Value
from balsadb.kv.store.records import Record
from balsadb.util.compiled import mypyc_attr

if TYPE_CHECKING:
    from mypy_extensions import i64


@mypyc_attr(acyclic=True)  # or Python would look for garbage among millions of them
class Cell:
    """A record that is overwritten in place, so only a store may hold it."""

    __slots__ = ("deadline_ms", "epoch", "index", "position", "value")

    def __init__(self, value: Value, index: i64, position: i64, deadline_ms: i64, epoch: i64) -> None:
        self.value = value
        self.index = index
        self.position = position
        self.deadline_ms = deadline_ms
        """0 for a key that does not expire."""
        self.epoch = epoch
        """Of which checkpoint it is, counted by the store; 0 when it was read from the base. Of an earlier
        one than the next it must never change: a frozen checkpoint holds it, or it is on disk already. Only
        its page goes on into a new cell, and leaves here what the checkpoint needs (`Page.seal`)."""

    def record(self) -> Record:
        """Return what is here now."""
        if self.deadline_ms:
            return self.value, self.index, self.position, self.deadline_ms
        return self.value, self.index, self.position
