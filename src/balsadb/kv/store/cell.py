"""The mutable in-memory form of a record.

Hot keys are overwritten again and again. Replacing the record each time would cost several CPU cache misses:
to update the cache's dict, to update the write buffer's dict, and to free the old record. So only the first
write to a key after a checkpoint allocates a cell, and later writes overwrite it in place, which takes less
than half the time.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from balsadb.kv.store.edited_string import EditedString
from balsadb.kv.store.pages import Page, Value
from balsadb.kv.store.records import Record
from balsadb.util.compiled import mypyc_attr

if TYPE_CHECKING:
    from mypy_extensions import i64


@mypyc_attr(acyclic=True)  # without `acyclic`, the garbage collector would traverse millions of cells
class Cell:
    """A mutable record. Writes overwrite it in place, so code outside the store must not keep a reference."""

    __slots__ = ("deadline_ms", "epoch", "index", "position", "value")

    def __init__(self, value: Value, index: i64, position: i64, deadline_ms: i64, epoch: i64) -> None:
        self.value = value
        """The value as stored. To read a string, use `joined` or `record`: it may be an `EditedString`."""
        self.index = index
        self.position = position
        self.deadline_ms = deadline_ms
        """Expiry time; 0 for a key that does not expire."""
        self.epoch = epoch
        """Number of the checkpoint that will write this cell; 0 if the cell was read from disk.

        A cell with an earlier number than the next checkpoint's is immutable, because an unwritten checkpoint
        holds it or it is already on disk. The one exception: when its page is modified again, the page object
        moves to a new cell, and this cell gets the page's encoded form (`Page.seal`).
        """

    def copy(self) -> Cell:
        """Return a cell that no later change of this one or its page affects."""
        value = self.value
        if isinstance(value, Page) and not isinstance(value, EditedString):
            value = value.copy()
        return Cell(value, self.index, self.position, self.deadline_ms, 0)

    def joined(self) -> Value:
        """Return the value; an `EditedString` is replaced by the equal `bytes` first."""
        value = self.value
        if isinstance(value, EditedString):
            value = self.value = value.joined()
        return value

    def for_checkpoint(self) -> Cell:
        """Return the cell to encode: a copy if joining its string would leave much more in memory."""
        value = self.value
        return self.copy() if isinstance(value, EditedString) and value.is_sparse() else self

    def record(self) -> Record:
        """Return an immutable copy of the cell's fields, in which a string is `bytes`."""
        if isinstance(self.value, EditedString):
            self.joined()
        return self.stored()

    def stored(self) -> Record:
        """Return an immutable copy of the cell's fields. Unlike `record`, keep an `EditedString` as is."""
        if self.deadline_ms:
            return self.value, self.index, self.position, self.deadline_ms
        return self.value, self.index, self.position
