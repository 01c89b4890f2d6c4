"""Leader completeness: a new leader has all entries committed in earlier terms (Raft paper, Figure 3).

An entry that a server applied during some term was committed in that term or earlier. The entry's own term is
no such bound: a later leader may commit an entry of an earlier one, and the leader of a term in between need
not have it.
"""

from __future__ import annotations

from collections.abc import Mapping

from balsadb.raft.node import Node
from balsadb.raft.types import Index, Term
from balsadb.sim.failures import SafetyViolation


def check_new_leader(
    node: Node, applied: Mapping[Index, tuple[Term, int]], known: Mapping[Index, Term], newest: Index
) -> None:
    """Check the log of a newly elected leader against the entries `applied` so far, up to index `newest`.

    `known` maps each index to the lowest term in which a server applied it.
    """
    # A candidate may get its last vote when a later term has already committed more.
    while newest and known[newest] >= node.term:
        newest -= 1
    if newest <= node.log.base_index:
        return  # compacted into the state, which the digest checker covers
    term = applied[newest][0]
    if node.last_index < newest or node.log.term_at(newest) != term:
        raise SafetyViolation(
            "leader completeness",
            f"leader {node.id} of term {node.term} lacks the applied entry {newest} of term {term}",
            servers=(node.id,),
            index=newest,
        )
