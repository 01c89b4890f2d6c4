"""The members and their addresses in the terms of Redis: one master, its replicas, 40-digit node ids.

The leader is presented as the master of all slots and the other nodes as its replicas, so that cluster-aware
clients prefer the leader. It is only a preference: every node serves every request.
"""

from __future__ import annotations

from typing import Final

import msgspec

from balsadb.errors import UsageError
from balsadb.raft.types import NO_NODE, Index, NodeId
from balsadb.server.clients.commands.view import NodeStatus
from balsadb.server.clients.context.client_state import ClientState
from balsadb.util.address import parse_address

SLOT_LAST: Final = 16383
"""Last hash slot of a Redis cluster; all slots are served by all nodes."""

_WILDCARDS: Final = ("0.0.0.0", "::")


class Site(msgspec.Struct, frozen=True):
    """One member as clients see it."""

    id: NodeId
    redis_id: bytes
    """The node id for Redis clients: 32 hex digits of the cluster id, then 8 of the member's id."""
    host: bytes
    """Empty until the member has announced its client address."""
    port: int
    """0 until the member has announced its client address."""
    peer_port: int
    learner: bool
    connected: bool
    """Whether this node is connected to the member. Also True for this node itself, and if
    `NodeStatus.connected` is unknown."""
    offset: Index
    """The replication offset shown to clients: the applied index for this node, the match index for another
    member, and 0 if the match index is unknown."""


def split_address(address: str) -> tuple[str, int]:
    """Split `host:port` or `[v6]:port` into host and port. An empty or invalid address gives `("", 0)`."""
    try:
        return parse_address(address)
    except UsageError:
        return "", 0


def sees_sentinel(client: ClientState, status: NodeStatus) -> bool:
    """Tell whether a client has connected to the port on which the node poses as a Sentinel."""
    return status.sentinel_port > 0 and client.local_address.endswith(f":{status.sentinel_port}")


def redis_id(status: NodeStatus, node: NodeId) -> bytes:
    """Return a node's 40-digit hex id for Redis clients. An unknown cluster id is written as zeros."""
    cluster = status.cluster_id[:32].rjust(32, "0")
    return f"{cluster}{node & 0xFFFF_FFFF:08x}".encode()


def sites(status: NodeStatus) -> list[Site]:
    """Return all members sorted by id, including this node even if it is not a member."""
    configuration = status.configuration
    # A learner that is not to be promoted will leave for a new shard.
    everyone = {*configuration.voters, *configuration.outgoing, *configuration.promote, status.id}
    return [_site(status, node) for node in sorted(everyone)]


def ranked(status: NodeStatus) -> list[Site]:
    """Return the members whose client address is known: the leader first, then the others by id.

    During an election the last known leader comes first, and before the first election this node does. There
    must always be a master, because clients take an empty or error reply to mean "not a cluster".
    """
    known = [site for site in sites(status) if site.port]
    first = head(status)
    return sorted(known, key=lambda site: (site.id != first, site.id))


def head(status: NodeStatus) -> NodeId:
    """Return the node presented as the master: the leader, else the last known leader, else this node."""
    for node in (status.leader, status.last_leader):
        if node != NO_NODE and (node == status.id or _client_address(status, node)):
            return node
    return status.id


def _site(status: NodeStatus, node: NodeId) -> Site:
    host, port = split_address(_client_address(status, node))
    peer_host, peer_port = split_address(_peer_address(status, node))
    if port and host in _WILDCARDS:
        # A client can't connect to a wildcard address, so use the host of the member's peer address.
        host = peer_host
    itself = node == status.id
    return Site(
        id=node,
        redis_id=redis_id(status, node),
        host=host.encode("utf-8", "replace"),
        port=port,
        peer_port=peer_port,
        learner=node in status.configuration.learners,
        connected=itself or status.connected is None or node in status.connected,
        offset=status.applied_index if itself else status.matched.get(node, 0),
    )


def _client_address(status: NodeStatus, node: NodeId) -> str:
    if node == status.id:
        return status.client_address
    member = status.configuration.member(node)
    return member.client_address if member else ""


def _peer_address(status: NodeStatus, node: NodeId) -> str:
    member = status.configuration.member(node)
    if member is not None:
        return member.peer_address
    return status.peer_address if node == status.id else ""
