"""Leader completeness: a new leader has all entries committed in earlier terms (Raft paper, Figure 3).

An entry that a server applied during some term was committed in that term or earlier. The entry's own term
does not tell when it was committed: an entry of term 2 may be committed only in term 4, and the leader of
term 3 need not have it.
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
    # Skip entries that may have been committed in this leader's term or later: a candidate can receive its
    # last vote after a leader of a later term has committed more entries.
    while newest and known[newest] >= node.term:
        newest -= 1
    if newest <= node.log.base_index:
        return  # the leader has compacted entry `newest`; `EqualDigests` checks the resulting state
    term = applied[newest][0]
    if node.last_index < newest or node.log.term_at(newest) != term:
        raise SafetyViolation(
            "leader completeness",
            f"leader {node.id} of term {node.term} lacks the applied entry {newest} of term {term}",
            servers=(node.id,),
            index=newest,
        )
