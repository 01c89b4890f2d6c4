"""State machine safety: no two servers apply different entries at the same index (Raft paper, Figure 3)."""

from __future__ import annotations

from balsadb.raft.types import Index, NodeId, Term
from balsadb.sim.failures import SafetyViolation
from balsadb.util import crc32c


class StateMachineSafety:
    """Records the first entry applied at each index, and compares later ones with it."""

    def __init__(self) -> None:
        self.entries: dict[Index, tuple[Term, int]] = {}
        """Term and checksum of the content of every applied entry."""
        self.known: dict[Index, Term] = {}
        """For each index, the lowest current term that a server had while applying it.

        The entry was committed in that term or earlier.
        """
        self.newest: Index = 0
        """Greatest index that any server has applied."""

    def applied(self, node: NodeId, index: Index, term: Term, payload: bytes, now: Term) -> None:
        """Check an entry of `term` that a server applies while its current term is `now`."""
        self.known[index] = min(now, self.known.get(index, now))
        found = (term, crc32c.value(payload))
        first = self.entries.setdefault(index, found)
        if first != found:
            raise SafetyViolation(
                "state machine safety",
                f"server {node} applies an entry of term {term} at index {index}, "
                f"where another one of term {first[0]} was applied",
                index=index,
            )
        if index > self.newest:
            self.newest = index
