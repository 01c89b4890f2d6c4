"""The members and their addresses in the terms of Redis: one master, its replicas, 40-digit node ids.

The leader is presented as the master of its shard's slots and the other nodes as its replicas, so that
cluster-aware clients prefer the leader. It is only a preference: every node serves every request.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection
from typing import Final

import msgspec

from balsadb.errors import UsageError
from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.protocol.hash_slots import SLOTS
from balsadb.raft.types import NO_NODE, Index, NodeId
from balsadb.server.clients.commands.view import NodeStatus
from balsadb.server.clients.context.client_state import ClientState
from balsadb.util.address import parse_address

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
    failed: bool = False
    """Whether the member has been silent for so long that clients should not try it."""


def split_address(address: str) -> tuple[str, int]:
    """Split `host:port` or `[v6]:port` into host and port. An empty or invalid address gives `("", 0)`."""
    try:
        return parse_address(address)
    except UsageError:
        return "", 0


class Group(msgspec.Struct, frozen=True):
    """One shard as clients see it."""

    slots: range
    master: Site
    sites: list[Site]
    """All members, by id."""

    @property
    def ranked(self) -> list[Site]:
        """The members whose client address is known, the master first."""
        return sorted([site for site in self.sites if site.port], key=lambda site: site != self.master)


def groups(
    status: NodeStatus,
    shards: ShardMap | None = None,
    silent: Collection[NodeId] = (),
    failed: Collection[str] = (),
) -> list[Group]:
    """Return the shards that have database 0 by a map; without one, this cluster with all slots.

    `silent` are the nodes of this shard that this one does not hear, and `failed` the addresses of others.
    """
    first = head(status)
    voters = status.configuration.voters
    if 2 * len([node for node in voters if node in silent]) >= len(voters):
        silent = ()  # this node may be the one that is cut off, and then its clients need the others
    members = [_failed(site) if site.id in silent else site for site in sites(status)]
    if shards is None:
        return [Group(range(SLOTS), next((one for one in members if one.id == first), members[0]), members)]
    found: list[Group] = []
    for slots, shard in shards.ranges(0):
        if shard.key == shards.own:
            own = [_named(site, shards.family) for site in members]
            found.append(Group(slots, next((one for one in own if one.id == first), own[0]), own))
        elif others := [_named(_other_site(address, failed), shards.family) for address in shard.servers]:
            found.append(Group(slots, others[0], others))
    return found


def _other_site(address: str, failed: Collection[str]) -> Site:
    host, port = split_address(address)
    site = Site(NO_NODE, b"", host.encode(), port, 0, False, True, 0)
    return _failed(site) if address in failed else site


def _failed(site: Site) -> Site:
    return msgspec.structs.replace(site, connected=False, failed=True)


def _named(site: Site, family: str) -> Site:
    """Give a member an id by its address, which is all that other shards know of it."""
    digest = hashlib.blake2b(b"%b %b %d" % (family.encode(), site.host, site.port), digest_size=20)
    return msgspec.structs.replace(site, redis_id=digest.hexdigest().encode())


def sees_sentinel(client: ClientState, status: NodeStatus) -> bool:
    """Tell whether a client has connected to the port on which the node poses as a Sentinel."""
    return status.sentinel_port > 0 and client.local_address.endswith(f":{status.sentinel_port}")


def redis_id(status: NodeStatus, node: NodeId) -> bytes:
    """Return a node's 40-digit hex id for Redis clients. An unknown cluster id is written as zeros."""
    cluster = status.cluster_id[:32].rjust(32, "0")
    return f"{cluster}{node & 0xFFFF_FFFF:08x}".encode()


def sites(status: NodeStatus) -> list[Site]:
    """Return the nodes that clients may be sent to, sorted by id. One that is no member includes itself."""
    configuration = status.configuration
    # A learner that is not to be promoted is a standby, or will leave for a new shard.
    everyone = {*configuration.voters, *configuration.outgoing, *configuration.promote, stand_in(status)}
    return [_site(status, node) for node in sorted(everyone)]


def stand_in(status: NodeStatus) -> NodeId:
    """Return the node that is named if no leader is known: this one, unless it is a standby (rule M7)."""
    configuration = status.configuration
    return configuration.voters[0] if status.id in configuration.standbys else status.id


def head(status: NodeStatus) -> NodeId:
    """Return the node presented as the master: the leader, else the last known leader, else `stand_in`.

    There must always be one, because clients take an empty or error reply to mean "not a cluster".
    """
    for node in (status.leader, status.last_leader):
        if node != NO_NODE and (node == status.id or _client_address(status, node)):
            return node
    return stand_in(status)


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
