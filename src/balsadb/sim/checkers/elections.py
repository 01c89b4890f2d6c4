"""Election safety: there is at most one leader per term (Raft paper, Figure 3), over the whole run.

A server also must not become the leader twice in one term, as after a restart: it could then write different
entries with the same index and term.
"""

from __future__ import annotations

from balsadb.raft.types import NodeId, Term
from balsadb.sim.failures import SafetyViolation


class ElectionSafety:
    """Records the leader of each term, and the servers that currently lead."""

    def __init__(self) -> None:
        self._leaders: dict[Term, NodeId] = {}
        self._leading: dict[NodeId, Term] = {}
        self.newest: Term = 0

    def began(self, node: NodeId, term: Term) -> bool:
        """Record that a server considers itself the leader of `term`. Return True the first time."""
        if self._leading.get(node) == term:
            return False
        if (known := self._leaders.get(term)) is not None:
            who = f"{known} and {node} both lead" if known != node else f"{node} leads for the second time"
            raise SafetyViolation("election safety", f"{who} term {term}", servers=(known, node))
        self._leaders[term] = node
        self._leading[node] = term
        self.newest = max(self.newest, term)
        return True

    def ended(self, node: NodeId) -> None:
        """Record that a server is not the leader."""
        self._leading.pop(node, None)
