"""The first state of a new shard: its parent's at the fence, with other members (rules D2, D5)."""

from __future__ import annotations

import hashlib

from msgspec.structs import replace

from balsadb.kv.apply.splitting import after_split
from balsadb.kv.protocol.shard_map import decode_map, encode_map
from balsadb.kv.store.metadata import StateMetadata
from balsadb.raft.ancestry import ancestors_of
from balsadb.raft.configuration import decode_configuration, encode_configuration
from balsadb.raft.types import Configuration


def child_cluster_id(parent: bytes, key: str) -> bytes:
    """Return the cluster id of the shard `key`, given that of its parent."""
    return hashlib.sha256(parent + key.encode()).digest()[: len(parent)]


def make_child(parent: StateMetadata) -> StateMetadata | None:
    """Return the child's metadata, the same on all newcomers; None if no child can begin from this state.

    Index, term, log time, sessions and all records stay, so revisions, TTLs and retries need no translation.
    """
    shards = decode_map(parent.shards)
    fence = shards.fence
    if fence is None or fence.index != parent.index:
        return None
    old = decode_configuration(parent.configuration)
    members = tuple([member for member in old.members if member.id in fence.nodes])
    are_learners = set(fence.nodes) <= set(old.learners) - set(old.promote)
    if not are_learners or not all(member.store_id for member in members):
        return None
    key = f"{fence.shard}@{fence.index}"
    # The parent's id is no *former* id of the child, which would stop the parent (rule M4).
    cluster_id = child_cluster_id(old.cluster_id, key)
    inherited = ancestors_of(old)
    child = replace(after_split(shards, fence), own=key, newcomers=(), referrals=(), is_swept=False)
    return replace(
        parent,
        members=fence.nodes,
        configuration=encode_configuration(
            Configuration(fence.nodes, members=members, cluster_id=cluster_id, inherited=inherited)
        ),
        origins=(),
        appliers=b"",
        shards=encode_map(child.sweeping(shards)),
    )
