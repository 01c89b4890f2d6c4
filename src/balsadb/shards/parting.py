"""Recognizes the lost and refused connections that are part of every split, so that they cause no warning.

The newcomers restart in the new shard one by one, and the parent dials them until it has removed them.
"""

from __future__ import annotations

import re
from typing import Final

from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.raft.types import Configuration, NodeId
from balsadb.shards.birth import child_cluster_id

_TWO_CLUSTERS: Final = re.compile(r"different clusters \(([0-9a-f]{32}) and ([0-9a-f]{32})\)")


def are_parting(shards: ShardMap, configuration: Configuration, one: NodeId, other: NodeId) -> bool:
    """Tell whether either of two nodes is fenced for a split, or has left for a new shard."""
    staying = {*configuration.promote, *configuration.standbys, *[new.id for new in shards.newcomers]}
    leaving = set(configuration.learners) - staying
    leaving.update(() if shards.fence is None else shards.fence.nodes)
    return bool(shards.shards) and not leaving.isdisjoint((one, other))


def is_between_parent_and_child(shards: ShardMap, refusal: str) -> bool:
    """Tell whether a handshake was refused because one node's cluster was split off from the other's."""
    found = _TWO_CLUSTERS.search(refusal)
    if found is None:
        return False
    one, other = map(bytes.fromhex, found.groups())
    keys = [shard.key for shard in shards.shards]
    if shards.fence is not None:
        keys.append(f"{shards.fence.shard}@{shards.fence.index}")
    return any(child_cluster_id(one, key) == other or child_cluster_id(other, key) == one for key in keys)
