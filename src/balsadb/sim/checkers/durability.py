"""Durability: committed entries are on the disks of a quorum, and synced entries survive a restart.

The checker tracks the contents of each disk itself, from completed syncs only. It never asks a server what it
considers durable, because a wrong belief there is exactly the kind of bug to find.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence

from balsadb.raft.types import Configuration, Index, NodeId, Term
from balsadb.sim.failures import SafetyViolation


class Durability:
    """Tracks which entries are on which server's disk."""

    def __init__(self) -> None:
        self._on_disk: dict[NodeId, dict[Index, Term]] = {}
        """For each server, the terms of its synced entries, in index order."""
        self._covered: dict[NodeId, Index] = {}
        """For each server, the last index that its durable checkpoint includes."""
        self._in_doubt: dict[NodeId, Index] = {}
        """For each server, the first index of the log write that its crash interrupted."""
        self._commits: list[tuple[Index, Configuration]] = []
        """Each new highest commit index, with the configuration of the leader that reached it."""

    def synced(self, node: NodeId, entries: Sequence[tuple[Index, Term, int]]) -> None:
        """Record that consecutive entries (index, term, checksum) were synced to a server's disk."""
        book = self._on_disk.setdefault(node, {})
        if entries:
            for index in range(entries[0][0], next(reversed(book), 0) + 1):
                book.pop(index, None)  # the write replaces all entries from its first index on
        for index, term, _ in entries:
            book[index] = term

    def in_doubt(self, node: NodeId, first: Index) -> None:
        """Record that a server crashed while writing the entries from `first` on; 0 means no entries."""
        if first:
            self._in_doubt[node] = first

    def recovered(self, node: NodeId, entries: Sequence[tuple[Index, Term, int]]) -> None:
        """Check that a restarted server recovered what it had synced.

        A write that was in flight may or may not have happened. Everything before it must be there.
        """
        found = {index: term for index, term, _ in entries}
        doubt = self._in_doubt.pop(node, None)
        covered = self._covered.get(node, 0)
        for index, term in self._on_disk.get(node, {}).items():
            if covered < index and (doubt is None or index < doubt) and found.get(index) != term:
                raise SafetyViolation(
                    "durability",
                    f"server {node} had synced entry {index} of term {term}, and it is gone",
                    servers=(node,),
                )
        self._on_disk[node] = {}
        self.synced(node, entries)

    def covered(self, node: NodeId, index: Index) -> None:
        """Record that a server's durable checkpoint includes the entries up to `index`."""
        self._covered[node] = max(index, self._covered.get(node, 0))

    def replaced(self, node: NodeId, index: Index) -> None:
        """Record that a server discarded its log, which conflicted with a snapshot at `index` (rule C4)."""
        book = self._on_disk.get(node, {})
        for behind in [held for held in book if held > index]:
            del book[behind]

    def committed(self, leader: NodeId, index: Index, term: Term, configuration: Configuration) -> None:
        """Check that the entry that a leader commits is on a quorum of that leader's own configuration."""
        self._check(index, term, configuration, f"is committed by server {leader}")
        if not self._commits or index > self._commits[-1][0]:
            self._commits.append((index, configuration))

    def acknowledged(self, index: Index, term: Term) -> None:
        """Check that an entry whose effects a client learns of was committed, and is still on that quorum."""
        first = bisect_left(self._commits, index, key=lambda commit: commit[0])
        if first == len(self._commits):
            what = f"entry {index} of term {term} is acknowledged, and no leader has committed it"
            raise SafetyViolation("durability", what, index=index)
        self._check(index, term, self._commits[first][1], "is acknowledged")

    def _check(self, index: Index, term: Term, configuration: Configuration, event: str) -> None:
        if not self._decided(index, term, configuration):
            halves = [list(half) for half in (configuration.voters, configuration.outgoing) if half]
            holders = sorted({node for half in halves for node in half if self._holds(node, index, term)})
            raise SafetyViolation(
                "durability",
                f"entry {index} of term {term} {event}, and of the voters {' and '.join(map(str, halves))} "
                f"only {holders} have it on disk",
                index=index,
            )

    def _decided(self, index: Index, term: Term, configuration: Configuration) -> bool:
        halves = [half for half in (configuration.voters, configuration.outgoing) if half]
        holders = [[node for node in half if self._holds(node, index, term)] for half in halves]
        return all(len(have) * 2 > len(half) for half, have in zip(halves, holders, strict=True))

    def _holds(self, node: NodeId, index: Index, term: Term) -> bool:
        return self._covered.get(node, 0) >= index or self._on_disk.get(node, {}).get(index) == term
