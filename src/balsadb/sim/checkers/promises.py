"""A server never forgets a term or a vote that it has synced (Raft paper, Figure 2).

A forgotten vote breaks election safety only if another candidate asks for it in the same term, which is rare.
So term and vote are checked directly at every restart.
"""

from __future__ import annotations

from balsadb.raft.node import Node
from balsadb.raft.types import NO_NODE, HardState
from balsadb.sim.failures import SafetyViolation


def check_restart(node: Node, durable: HardState) -> None:
    """Compare a restarted server with the newest term and vote of its last completed sync."""
    if node.term < durable.term:
        what = f"server {node.id} restarted in term {node.term} after {durable.term}"
        raise SafetyViolation("promises", what, servers=(node.id,))
    # A write that the crash interrupted may have persisted a later term, or a vote where there was none. So
    # check only that a synced vote is unchanged if the term is unchanged.
    if node.term == durable.term and durable.vote not in (NO_NODE, node.core.vote):
        what = f"server {node.id} voted for {durable.vote} in term {node.term} and knows {node.core.vote}"
        raise SafetyViolation("promises", what, servers=(node.id,))
