"""Feeds observations of the servers to the checkers of the Raft log's invariants.

The observations are made from outside and span the whole run: no server is asked what it believes about
another. Each invariant has its own module.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from balsadb.raft.node import Node, Role
from balsadb.raft.types import Index, NodeId, Term
from balsadb.sim.checkers.agreement import StateMachineSafety
from balsadb.sim.checkers.completeness import check_new_leader
from balsadb.sim.checkers.durability import Durability
from balsadb.sim.checkers.elections import ElectionSafety
from balsadb.sim.checkers.matching import LogMatching


class LogChecker:
    """Runs the checkers of Raft's log invariants on all servers of a run."""

    def __init__(self) -> None:
        self._elections = ElectionSafety()
        self._agreement = StateMachineSafety()
        self._matching = LogMatching()
        self._durability = Durability()
        self.in_doubt = self._durability.in_doubt
        self.covered = self._durability.covered
        self.replaced = self._durability.replaced
        self.applied = self._agreement.applied

    @property
    def newest(self) -> Index:
        """Greatest index that any server has applied."""
        return self._agreement.newest

    @property
    def newest_term(self) -> Term:
        """The newest term that has had a leader."""
        return self._elections.newest

    def stepped(self, node: Node) -> bool:
        """Check a server after a turn, and return whether it has just become the leader."""
        if node.role is not Role.LEADER:
            self._elections.ended(node.id)
            return False
        if not self._elections.began(node.id, node.term):
            return False
        check_new_leader(node, self._agreement.entries, self._agreement.known, self._agreement.newest)
        return True

    def recovered(self, node: NodeId, entries: Sequence[tuple[Index, Term, int]]) -> None:
        """Check the entries (index, term, checksum) that a starting server recovered from its disk."""
        self._durability.recovered(node, entries)
        self._matching.written(node, entries)

    def synced(self, node: NodeId, entries: Sequence[tuple[Index, Term, int]]) -> None:
        """Record the entries that `node` has just synced to disk, and check them for log matching."""
        self._durability.synced(node, entries)
        self._matching.written(node, entries)

    def acknowledged(self, index: Index) -> None:
        """Check that entry `index` is durable on a quorum, when a client may have seen its effects."""
        self._durability.acknowledged(index, self._agreement.entries[index][0])

    @contextmanager
    def watching_commit(self, node: Node) -> Iterator[None]:
        """Check what a leader commits in one step, against the configuration that it had before the step.

        The end of the turn would be too late: by then the leader may have appended the next configuration,
        or have stepped down.
        """
        leads, term = node.role is Role.LEADER, node.term
        before, configuration = node.commit_index, node.configuration
        yield
        index = node.commit_index
        if leads and node.term == term and index > before:
            self._durability.committed(node.id, index, node.log.term_at(index), configuration)
