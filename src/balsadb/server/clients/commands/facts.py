"""The status fields that RAFT STATUS, RAFT MEMBERS and the /status page share.

`docs/monitoring.md` describes every name; programs rely on them.
"""

from __future__ import annotations

from typing import Any

from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.raft.types import Millis, NodeId
from balsadb.server.clients.commands.info import learner_role, raft_role
from balsadb.server.clients.commands.view import NodeStatus

type Facts = dict[str, Any]
"""Field names with numbers, strings, booleans or tuples of numbers, in display order."""


def node_facts(status: NodeStatus) -> Facts:
    """Return the Raft state fields of RAFT STATUS. `Introspection.figures` provides the other fields."""
    configuration = status.configuration
    return {
        "id": status.id,
        "role": raft_role(status),
        "term": status.term,
        "leader": status.leader,
        "commit_index": status.commit_index,
        "applied_index": status.applied_index,
        "first_index": status.first_index,
        "last_index": status.last_index,
        "last_term": status.last_term,
        "durable_index": status.durable_index,
        "snapshot_index": status.snapshot_index,
        "voters": configuration.voters,
        "outgoing_voters": configuration.outgoing,
        "learners": configuration.learners,
        "standbys": configuration.standbys,
        "standby_lag_ms": tuple(status.standby_lags.get(one, -1) for one in configuration.standbys),
        "promote": configuration.promote,
        "retire": configuration.retire,
        "removed": configuration.removed,
        "cluster_id": status.cluster_id,
        "keys": status.keys,
        "keys_by_database": status.keys_by_database,
        "uptime_ms": status.uptime_ms,
        "ready": status.ready,
        "loading": status.loading,
        "admitted": status.admitted,
        "client_address": status.client_address,
        "peer_address": status.peer_address,
        "http_address": status.http_address,
        "log_time_ms": status.log_time_ms,
        "readonly_staleness_ms": -1 if status.stale_ms is None else status.stale_ms,
        "boot": status.boot,
        "alarms": status.alarms,
        "copies": status.copies,
    }


def member_facts(status: NodeStatus, node: NodeId, silent_ms: Millis | None, shards: ShardMap) -> Facts:
    """Return one member's fields for RAFT MEMBERS; `silent_ms` is the time since its last message."""
    member = status.configuration.member(node)
    client_address = member.client_address if member else ""
    if node == status.id:
        client_address = status.client_address
    itself = node == status.id
    waits_for = next((one.shard for one in shards.newcomers if one.id == node), None)
    return {
        "id": node,
        "role": learner_role(status.configuration, node) or "voter",
        "leader": node == status.leader,
        "connected": itself or status.connected is None or node in status.connected,
        "peer_address": member.peer_address if member else "",
        "client_address": client_address,
        "matched_index": status.last_index if itself else status.matched.get(node, 0),
        "silent_ms": 0 if itself else silent_ms,
        **({} if waits_for is None else {"newcomer_of": waits_for}),
    }
