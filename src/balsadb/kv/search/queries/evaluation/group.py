"""Merges the cached runs of several segments, so that one lookup finds all postings of a term."""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from balsadb.kv.search.indexes.segments.texts import POSITION_BITS

GROUPED_BITS: Final = 17
"""The bits that a posting has left for its position in a group of several segments."""
_POSITION_MASK: Final = (1 << POSITION_BITS) - 1
_POSTING_BYTES: Final = 4
_MARKED_TERMS: Final = 64


class Member(NamedTuple):
    """One run of a group."""

    hashes: array[int]
    starts: array[int]
    """The hash of each term, and the offsets between which its postings are."""
    postings: bytes
    first_slot: int
    """The number that the first slot of its segment has in the group."""


def fits_group(postings: bytes) -> bool:
    """Tell whether all positions of a run fit into `GROUPED_BITS`."""
    return not (np.frombuffer(postings, "<u4") & _POSITION_MASK).max(initial=0) >> GROUPED_BITS


def renumbered(data: bytes, first_slot: int) -> NDArray[Any]:
    """Return a segment's postings as a group has them."""
    postings = np.frombuffer(data, "<u4")
    slots = (postings >> POSITION_BITS) + first_slot
    return np.asarray(slots << GROUPED_BITS | postings & _POSITION_MASK, "<u4")


class Group:
    """Terms are sorted by their hashes of 64 bits, which are taken to be distinct."""

    def __init__(self, name: object, members: list[Member]) -> None:
        self.name = name
        """Stands for the runs."""
        hashes = np.concatenate([np.frombuffer(one.hashes, np.int64) for one in members])
        offsets = [np.frombuffer(one.starts, np.uint32).astype(np.int64) // _POSTING_BYTES for one in members]
        order = hashes.argsort()
        starts = np.append(0, np.concatenate([np.diff(some) for some in offsets])[order].cumsum())
        targets = np.empty_like(order)
        targets[order] = starts[:-1]
        merged = np.empty(starts[-1], "<u4")
        for member, some in zip(members, offsets, strict=True):
            own, targets = np.split(targets, [len(member.hashes)])
            postings = renumbered(member.postings, member.first_slot)
            places = (own - some[:-1]).repeat(np.diff(some)) + np.arange(len(postings))
            merged[places] = postings
        hashes = hashes[order]
        firsts = np.flatnonzero(np.append(True, hashes[1:] != hashes[:-1]))
        self._hashes = hashes[firsts].data
        self._starts = np.append(starts[firsts], starts[-1]).astype(np.uint32).data
        self._postings = merged.data
        self._marks = hashes[firsts[::_MARKED_TERMS]].data
        """Some of the hashes. A binary search of all would miss the CPU cache at most of its steps."""
        self.size = sum([one.nbytes for one in (self._hashes, self._marks, self._starts, self._postings)])

    def postings(self, terms: Iterable[bytes]) -> list[tuple[bytes, bytes]]:
        """Return those of some terms that occur, each with its postings in no order."""
        found = []
        for term in terms:
            end = min(bisect_left(self._marks, hash(term)) * _MARKED_TERMS, len(self._hashes))
            at = bisect_left(self._hashes, hash(term), max(0, end - _MARKED_TERMS), end)
            if at < len(self._hashes) and self._hashes[at] == hash(term):
                found.append((term, self._postings[self._starts[at] : self._starts[at + 1]].tobytes()))
        return found
