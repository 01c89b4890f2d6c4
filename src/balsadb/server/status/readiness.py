"""Decides whether a node is ready to serve, for /readyz and RAFT STATUS."""

from __future__ import annotations

from balsadb.replica.replica import Replica
from balsadb.replica.requests.refusals import DISPUTED
from balsadb.shards.reports import ABANDONED_REASON, HOME_REPLACED_REASON

BUSY_READY_MS = 60_000
"""Maximum staleness of the node's state at which /readyz still reports ready during a long command."""


def why_unready(replica: Replica, now_ms: int) -> str | None:
    """Return why a node can't serve now, or None when it can."""
    if replica.queues.shards.is_abandoned:
        return ABANDONED_REASON
    if replica.removed:
        return "this node was removed from the cluster"
    if replica.queues.shards.is_home_replaced:
        return HOME_REPLACED_REASON
    if replica.gate.diverged:
        return "this node has diverged from the majority and takes a snapshot"
    if replica.repair.refusal is not None and (fault := replica.gate.fault) is not None:
        return f"log entry {fault.index} has failed on this node"
    if replica.repair.refusal is DISPUTED:
        return "the nodes' data differs, and no majority agrees"
    if replica.loading:
        return "the log is being replayed"
    if replica.view.id not in replica.configuration.everyone():
        return "this node is not a member of the cluster yet"
    stays_learner = replica.view.id in replica.configuration.standbys or replica.queues.shards.is_new
    if not (replica.configuration.is_voter(replica.view.id) or stays_learner):
        # Or a rolling restart would stop the next voter while this one is still missing from the majority.
        return "this node is a learner and does not vote yet"
    if not replica.view.eligible and not replica.view.leader:
        return "waiting to meet all initial members once"
    if not replica.view.leader:
        return "no leader is known"
    if not replica.queues.levels.is_served:
        return "the cluster is raising its feature level"
    stale_ms = replica.stale_ms(now_ms)
    # Tolerate more staleness during a long command. All nodes apply a long write at the same time, so
    # otherwise they would all fail /readyz together.
    stale_ms_max = BUSY_READY_MS if replica.is_busy else replica.options.stale_read_ms
    if stale_ms is None or stale_ms > stale_ms_max:
        return "this node is behind the others and catches up"
    return None
