"""Detects divergence by comparing the state checksums of the nodes after recent entries (rule S10).

Each checksum is cumulative: it covers the effects of all entries applied so far. So one comparison at the
newest entry that two nodes have both applied tells whether they have ever differed.
"""

from __future__ import annotations

import struct
from bisect import bisect_left
from typing import Final

from balsadb.raft.quorum import Halves, is_quorum_of
from balsadb.raft.types import Index, NodeId
from balsadb.replica.messages import CHECKSUM_BYTES_MAX

KEPT: Final = 8_192
"""Number of recent checksums kept per node, one per entry; up to twice as many between trims. Nodes whose
applied indexes are further apart can't be compared."""
_BYTES: Final = 4


class Window:
    """One node's state checksums after each of a range of consecutive entries."""

    __slots__ = ("first", "values")

    def __init__(self, first: Index, values: list[int]) -> None:
        self.first = first
        self.values = values

    @property
    def last(self) -> Index:
        """Index of the newest entry in the window."""
        return self.first + len(self.values) - 1

    def at(self, index: Index) -> int | None:
        """Return the state checksum after the entry at `index`; None if it is outside the window."""
        return self.values[index - self.first] if self.first <= index <= self.last else None

    def trim(self) -> None:
        """Keep only the newest `KEPT` checksums, once there are twice that many."""
        if (gone := len(self.values) - KEPT) >= KEPT:
            del self.values[:gone]
            self.first += gone


class Checksums:
    """The recent checksums of this node and of its peers."""

    def __init__(self, index: Index, checksum: int) -> None:
        self.own = Window(index, [checksum])
        self._others: dict[NodeId, Window] = {}

    def begin(self, index: Index, checksum: int) -> None:
        """Restart this node's checksum history at `index`, after loading a checkpoint or a snapshot."""
        self.own = Window(index, [checksum])

    def pack(self, first: Index) -> bytes:
        """Encode this node's checksums from entry `first` on, for an `ApplyReport`.

        At least one is encoded. If they don't all fit in a report, the oldest are left out.
        """
        count = max(1, min(self.own.last - first + 1, CHECKSUM_BYTES_MAX // _BYTES))
        values = self.own.values[-count:]
        return struct.pack(f"<{len(values)}I", *values)

    def take(self, node: NodeId, last: Index, packed: bytes) -> None:
        """Store the encoded checksums that the peer `node` has reported; the newest is of entry `last`."""
        values = list(struct.unpack_from(f"<{len(packed) // _BYTES}I", packed))
        first, known = last - len(values) + 1, self._others.get(node)
        if not values:
            self.forget(node)
        elif known is not None and known.at(first) == values[0]:
            known.values[first - known.first :] = values
            known.trim()
        else:
            self._others[node] = Window(first, values)

    def forget(self, node: NodeId) -> None:
        """Drop the checksums of the peer `node`, so that it is not compared until it reports new ones."""
        self._others.pop(node, None)

    def differing(self) -> dict[NodeId, Index]:
        """Return the peers whose checksum differs from this node's, each with the newest index compared."""
        found: dict[NodeId, Index] = {}
        for node, other in self._others.items():
            index = min(self.own.last, other.last)
            if index >= max(self.own.first, other.first) and self.own.at(index) != other.at(index):
                found[node] = index
        return found

    def agreeing_with(self, node: NodeId, index: Index) -> list[NodeId]:
        """Return the peers that have the same checksum at `index` as `node`, including `node`."""
        checksum = self._others[node].at(index)
        return sorted([one for one, other in self._others.items() if other.at(index) == checksum])

    def outvoted_by(self, halves: Halves) -> list[NodeId]:
        """Return a majority of nodes that agree with each other but not with this node; empty if none."""
        for node, index in self.differing().items():
            agreeing = self.agreeing_with(node, index)
            if is_quorum_of(halves, agreeing):
                return agreeing
        return []

    def is_backed(self, me: NodeId, halves: Halves) -> bool:
        """Tell whether a majority agrees with this node at every index where some node differs."""
        for index in self.differing().values():
            checksum = self.own.at(index)
            agreeing = [one for one, other in self._others.items() if other.at(index) == checksum]
            if not is_quorum_of(halves, [me, *agreeing]):
                return False
        return True

    def is_confirmed(self, index: Index, halves: Halves) -> bool:
        """Tell whether a majority of other nodes has reported this node's checksum at `index`."""
        checksum = self.own.at(index)
        agreeing = [one for one, other in self._others.items() if other.at(index) == checksum]
        return checksum is not None and is_quorum_of(halves, agreeing)

    def first_difference(self, node: NodeId) -> Index:
        """Return the first index at which the checksum of `node` is known to differ from this node's."""
        own, other = self.own, self._others[node]
        both = range(max(own.first, other.first), min(own.last, other.last) + 1)
        return both[bisect_left(both, True, key=lambda index: own.at(index) != other.at(index))]
