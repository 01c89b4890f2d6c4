"""CLUSTER: the topology for cluster-aware clients, with the leader listed first.

CLUSTER SLOTS never fails, not even during an election: clients take an error to mean that the server is not
part of a cluster.
"""

from __future__ import annotations

from typing import Final

from balsadb.protocol.errors import NOT_AN_INTEGER
from balsadb.protocol.hash_slots import SLOTS, key_slot
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import ErrorReply, MapReply, Reply, Verbatim
from balsadb.raft.types import NO_NODE
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.topology import Group, Site, groups, redis_id
from balsadb.server.clients.commands.view import NodeStatus, NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import shown, word

SCANNED_KEYS_MAX: Final = 65_536
"""CLUSTER COUNTKEYSINSLOT and GETKEYSINSLOT are rejected on a node with more keys than this. Keys are not
indexed by slot, so both scan all keys, which takes 20 ms for this many."""

_BAD_SLOT: Final = ErrorReply(b"ERR Invalid slot")
_BAD_SLOT_OR_COUNT: Final = ErrorReply(b"ERR Invalid slot or number of keys")
_DISABLED: Final = ErrorReply(b"ERR This instance has cluster support disabled")


def cluster(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """CLUSTER. With `--cluster-enabled no` only SLOTS answers, by which our tools find the nodes."""
    if len(argv) > 1 and word(argv[1]) != b"SLOTS" and not view.status().cluster_enabled:
        return _DISABLED
    return CLUSTER.run(client, view, argv)


def _groups(client: ClientState, view: NodeView) -> list[Group]:
    shards = view.shards.ownership
    silent = view.registry.subscribers.silent_peers()
    if shards.spread & 1 and not client.database:
        return groups(view.status(), shards.map, silent, view.shards.liveness.failed)
    return groups(view.status(), None, silent)


def _all_sites(client: ClientState, view: NodeView) -> list[Site]:
    return [site for group in _groups(client, view) for site in group.sites]


def slot_ranges(shards: list[Group], with_failed: bool = True) -> Reply:
    """Return the reply to CLUSTER SLOTS: each range with its members, the leader first."""
    ranges: list[Reply] = []
    for group in shards:
        listed = [site for site in group.ranked if with_failed or not site.failed or site == group.master]
        nodes: list[Reply] = [[site.host, site.port, site.redis_id, MapReply([])] for site in listed]
        ranges.append([group.slots[0], group.slots[-1], *nodes])
    return ranges


def _slots(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    # `balsadb shell` asks through a Clerk, and needs all members.
    return slot_ranges(_groups(client, view), with_failed=bool(client.tag))


def _shards(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return [
        MapReply(
            [
                (b"slots", [group.slots[0], group.slots[-1]]),
                (b"nodes", [_describe(site, not place) for place, site in enumerate(group.ranked)]),
            ]
        )
        for group in _groups(client, view)
    ]


def _describe(site: Site, is_master: bool) -> Reply:
    return MapReply(
        [
            (b"id", site.redis_id),
            (b"port", site.port),
            (b"ip", site.host),
            (b"endpoint", site.host),
            (b"role", b"master" if is_master else b"replica"),
            (b"replication-offset", site.offset),
            (b"health", b"online" if site.connected else b"failed"),
        ]
    )


def _nodes(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status = view.status()
    lines = [_node_line(status, group, site) for group in _groups(client, view) for site in group.sites]
    return Verbatim(b"".join(line + b"\n" for line in lines))


def _node_line(status: NodeStatus, group: Group, site: Site) -> bytes:
    is_master = site == group.master
    flags = [b"myself"] if site.id == status.id else []
    flags.append(b"master" if is_master else b"slave")
    if site.failed:
        flags.append(b"fail")
    if not site.port:
        flags.append(b"noaddr")
    return b"%b %b:%d@%d %b %b 0 0 %d %b%b" % (
        site.redis_id,
        site.host,
        site.port,
        site.peer_port,
        b",".join(flags),
        b"-" if is_master else group.master.redis_id,
        status.term,
        b"connected" if site.connected else b"disconnected",
        b" %d-%d" % (group.slots[0], group.slots[-1]) if is_master else b"",
    )


def _replicas(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    for group in _groups(client, view):
        if group.master.redis_id == argv[2]:
            return [_node_line(view.status(), group, site) for site in group.sites if site != group.master]
    known = any(site.redis_id == argv[2] for site in _all_sites(client, view))
    return ErrorReply(b"ERR The specified node is not a master") if known else _unknown_node(argv[2])


def _info(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status = view.status()
    # Some clients connect only to a node that reports `cluster_state:ok`. So a node reports ok even during an
    # election, as long as it is ready in the sense of /readyz.
    good = status.leader != NO_NODE or status.ready
    slots = SLOTS
    fields = (
        ("cluster_state", "ok" if good else "fail"),
        ("cluster_slots_assigned", slots),
        ("cluster_slots_ok", slots if good else 0),
        ("cluster_slots_pfail", 0),
        ("cluster_slots_fail", 0 if good else slots),
        ("cluster_known_nodes", len(_all_sites(client, view))),
        ("cluster_size", len(_groups(client, view))),
        ("cluster_current_epoch", status.term),
        ("cluster_my_epoch", status.term),
        ("cluster_stats_messages_sent", 0),
        ("cluster_stats_messages_received", 0),
        ("total_cluster_links_buffer_limit_exceeded", 0),
    )
    return Verbatim("".join(f"{name}:{value}\r\n" for name, value in fields).encode())


def _my_id(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status = view.status()
    own = (site.redis_id for site in _all_sites(client, view) if site.id == status.id)
    return next(own, redis_id(status, status.id))  # a standby is not listed


def _key_slot(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return key_slot(argv[2])


def _count_failure_reports(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    # CLUSTER COUNT-FAILURE-REPORTS is 0 for every known node: Raft nodes send no such reports.
    known = any(site.redis_id == argv[2] for site in _all_sites(client, view))
    return 0 if known else _unknown_node(argv[2])


def _count_keys(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    slot = integer(argv[2])
    if slot is None:
        return NOT_AN_INTEGER
    if not 0 <= slot < SLOTS:
        return _BAD_SLOT
    return _refuse_scan(argv[1], view) or len(_keys_in(slot, view))


def _get_keys(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    slot, count = integer(argv[2]), integer(argv[3])
    if slot is None or count is None:
        return NOT_AN_INTEGER
    if not 0 <= slot < SLOTS or count < 0:
        return _BAD_SLOT_OR_COUNT
    refusal = _refuse_scan(argv[1], view)
    if refusal is not None:
        return refusal
    return list(sorted(_keys_in(slot, view))[:count])


def _keys_in(slot: int, view: NodeView) -> list[bytes]:
    keys = view.keys()
    return [key for key in keys if key_slot(key) == slot]


def _refuse_scan(subcommand: bytes, view: NodeView) -> ErrorReply | None:
    if view.status().keys <= SCANNED_KEYS_MAX:
        return None
    return ErrorReply(
        b"ERR CLUSTER %b would look at every key; it is available up to %d keys"
        % (subcommand.upper(), SCANNED_KEYS_MAX)
    )


def _unknown_node(name: bytes) -> ErrorReply:
    return ErrorReply(b"ERR Unknown node %b" % shown(name))


CLUSTER: Final = Container(
    b"CLUSTER",
    {
        b"COUNT-FAILURE-REPORTS": _count_failure_reports,
        b"COUNTKEYSINSLOT": _count_keys,
        b"GETKEYSINSLOT": _get_keys,
        b"INFO": _info,
        b"KEYSLOT": _key_slot,
        b"MYID": _my_id,
        b"NODES": _nodes,
        b"REPLICAS": _replicas,
        b"SHARDS": _shards,
        b"SLAVES": _replicas,
        b"SLOTS": _slots,
    },
)
