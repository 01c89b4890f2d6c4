"""Records the cluster id and each member's store id in the log, and checks nodes against them (rule W5).

A new cluster has no id: its initial members know each other from an identical `--cluster` flag. The first
leader generates the cluster id and writes it to the log, with the store id that each member presented in its
`Hello`. From then on a member is identified by its node id **and** its data directory. An empty or foreign
directory under a known id is rejected, because it has forgotten its votes and the entries it acknowledged.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from balsadb.raft.types import Configuration, Member, NodeId

OLD_META: Final = (
    "Run the node from one directory alone, and with its newest META; if that is lost, replace the node by a "
    "new one under a new id (balsadb member replace)"
)


def bind_members(
    configuration: Configuration, identities: Mapping[NodeId, tuple[bytes, str]], fresh_cluster_id: bytes
) -> Configuration | None:
    """Return the configuration updated with newly learned identities, or None if nothing is new.

    `identities` maps a node id to (store id, client address) from that node's `Hello`. A store id that is
    already recorded is never changed; a client address may be.
    """
    members = tuple(_bound(member, identities.get(member.id)) for member in configuration.members)
    cluster_id = configuration.cluster_id or fresh_cluster_id
    if members == configuration.members and cluster_id == configuration.cluster_id:
        return None
    return msgspec.structs.replace(configuration, members=members, cluster_id=cluster_id)


def _bound(member: Member, identity: tuple[bytes, str] | None) -> Member:
    if identity is None:
        return member
    store_id, client_address = identity
    if member.store_id and member.store_id != store_id:
        return member
    if member.store_id == store_id and client_address in ("", member.client_address):
        return member
    return Member(member.id, member.peer_address, client_address or member.client_address, store_id)


def stranger(configuration: Configuration, node: NodeId, store_id: bytes) -> str | None:
    """Return an error message if `node` is no member or has the wrong `store_id`; otherwise None."""
    if node in configuration.removed:
        return f"node {node} was removed from this cluster; its id is never used again"
    if configuration.member(node) is None:
        return f"node {node} is not a member of this cluster"
    return exchanged(configuration, node, store_id)


def exchanged(configuration: Configuration, node: NodeId, store_id: bytes) -> str | None:
    """Return an error message if the configuration records another store id for `node`; otherwise None."""
    member = configuration.member(node)
    if member is not None and member.store_id and member.store_id != store_id:
        return (
            f"node {node}'s data is not what this cluster knows (its directory was emptied or exchanged); "
            "put the former directory back, or replace the node by a new one under a new id: "
            "balsadb member replace"
        )
    return None


def later_start(found: int, boot: int) -> str:
    """Return the error message for a payload from boot `found` that this process did not propose (rule P2).

    `found` is at least this process's `boot`. So the file `META`, which counts the boots, is outdated, or
    another process uses a copy of the data directory.
    """
    another = "another " if found == boot else ""
    return (
        "an old copy was put back, or a copy of the directory is in use elsewhere: "
        f"this is start {boot} of the node, and data of {another}start {found} is there"
    )
