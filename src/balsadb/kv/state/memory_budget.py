"""The memory of one process, from which long reads and caches reserve (rule R9). No write depends on it.

    0 ............................ shared_bytes .................. most_bytes ..... limit
      caches, cursors, all reads                 room for writes                margin

The budget goes by what the process really holds, so that memory which nobody has counted is counted too.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.protocol.reply import ErrorReply

UNLIMITED: Final = 1 << 60
WRITES_SHARE: Final = 4
"""One part in this many of the budget is left for writes."""
MARGIN_SHARE: Final = 32
"""One part in this many is never reserved: the kernel's memory for the process counts in a cgroup too."""


def _none() -> int:
    return 0


def _keep() -> None:
    """Leave free memory with the allocator."""


class MemoryBudget:
    """Says whether more memory may be taken. A server sets the fields; by default everything fits."""

    def __init__(self) -> None:
        self.limit = UNLIMITED
        """The setting `memory-bytes`."""
        self.measure: Callable[[], int] = _none
        """Returns the bytes that the process holds. It takes some microseconds."""
        self.unread_bytes: Callable[[], int] = _none
        """Returns the bytes in clients' buffers, which will be freed without anybody's help."""
        self.give_back: Callable[[], None] = _keep
        """Returns freed memory to the operating system, so that `measure` no longer counts it."""

    @property
    def shared_bytes(self) -> int:
        """What the process may hold if it is to have room for writes."""
        return self.limit - self.limit // WRITES_SHARE

    @property
    def most_bytes(self) -> int:
        """What the process may hold for the sake of one read that runs alone."""
        return self.limit - self.limit // MARGIN_SHARE

    def room(self) -> int:
        """Return how many more bytes leave room for writes; negative if too many are taken already."""
        return self.shared_bytes - self.measure()

    def last_room(self) -> int:
        """Return how many more bytes a read may take that runs alone."""
        return self.most_bytes - self.measure()

    def refusal(self) -> ErrorReply:
        """Return the error for a read that does not fit even alone."""
        text = (
            b"OOM this read does not fit into the node's memory-bytes (%d); read less, or raise that setting"
        )
        return ErrorReply(text % self.limit, by_node=True)
