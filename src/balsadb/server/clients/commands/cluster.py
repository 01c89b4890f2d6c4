"""CLUSTER: the topology for cluster-aware clients, with the leader listed first.

CLUSTER SLOTS never fails, not even during an election: clients take an error to mean that the server is not
part of a cluster.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.errors import NOT_AN_INTEGER
from balsadb.kv.protocol.hash_slots import key_slot
from balsadb.kv.protocol.numbers import integer
from balsadb.kv.protocol.reply import ErrorReply, MapReply, Reply, Verbatim
from balsadb.raft.types import NO_NODE
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.topology import SLOT_LAST, Site, head, ranked, redis_id, sites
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
    """CLUSTER. With `--cluster-enabled no` only SLOTS answers, by which the Clerk finds the nodes."""
    if len(argv) > 1 and word(argv[1]) != b"SLOTS" and not view.status().cluster_enabled:
        return _DISABLED
    return CLUSTER.run(client, view, argv)


def slots(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """CLUSTER SLOTS: one range with all members, the leader first."""
    nodes: list[Reply] = [
        [site.host, site.port, site.redis_id, MapReply([])] for site in ranked(view.status())
    ]
    return [[0, SLOT_LAST, *nodes]]


def _shards(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    nodes: list[Reply] = [
        MapReply(
            [
                (b"id", site.redis_id),
                (b"port", site.port),
                (b"ip", site.host),
                (b"endpoint", site.host),
                (b"role", b"master" if place == 0 else b"replica"),
                (b"replication-offset", site.offset),
                (b"health", b"online" if site.connected else b"failed"),
            ]
        )
        for place, site in enumerate(ranked(view.status()))
    ]
    return [MapReply([(b"slots", [0, SLOT_LAST]), (b"nodes", nodes)])]


def _nodes(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status = view.status()
    return Verbatim(b"".join(_node_line(status, site) + b"\n" for site in sites(status)))


def _node_line(status: NodeStatus, site: Site) -> bytes:
    master = head(status)
    flags = [b"myself"] if site.id == status.id else []
    flags.append(b"master" if site.id == master else b"slave")
    if not site.port:
        flags.append(b"noaddr")
    return b"%b %b:%d@%d %b %b 0 0 %d %b%b" % (
        site.redis_id,
        site.host,
        site.port,
        site.peer_port,
        b",".join(flags),
        b"-" if site.id == master else redis_id(status, master),
        status.term,
        b"connected" if site.connected else b"disconnected",
        b" 0-%d" % SLOT_LAST if site.id == master else b"",
    )


def _replicas(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status = view.status()
    master = head(status)
    if argv[2] != redis_id(status, master):
        known = any(site.redis_id == argv[2] for site in sites(status))
        return ErrorReply(b"ERR The specified node is not a master") if known else _unknown_node(argv[2])
    return [_node_line(status, site) for site in sites(status) if site.id != master]


def _info(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status = view.status()
    # Some clients connect only to a node that reports `cluster_state:ok`. So a node reports ok even during an
    # election, as long as it is ready in the sense of /readyz.
    good = status.leader != NO_NODE or status.ready
    slots = SLOT_LAST + 1
    fields = (
        ("cluster_state", "ok" if good else "fail"),
        ("cluster_slots_assigned", slots),
        ("cluster_slots_ok", slots if good else 0),
        ("cluster_slots_pfail", 0),
        ("cluster_slots_fail", 0 if good else slots),
        ("cluster_known_nodes", len(sites(status))),
        ("cluster_size", 1),
        ("cluster_current_epoch", status.term),
        ("cluster_my_epoch", status.term),
        ("cluster_stats_messages_sent", 0),
        ("cluster_stats_messages_received", 0),
        ("total_cluster_links_buffer_limit_exceeded", 0),
    )
    return Verbatim("".join(f"{name}:{value}\r\n" for name, value in fields).encode())


def _my_id(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status = view.status()
    return redis_id(status, status.id)


def _key_slot(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return key_slot(argv[2])


def _count_failure_reports(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    # CLUSTER COUNT-FAILURE-REPORTS is 0 for every known node: Raft nodes send no such reports.
    known = any(site.redis_id == argv[2] for site in sites(view.status()))
    return 0 if known else _unknown_node(argv[2])


def _count_keys(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    slot = integer(argv[2])
    if slot is None:
        return NOT_AN_INTEGER
    if not 0 <= slot <= SLOT_LAST:
        return _BAD_SLOT
    return _refuse_scan(argv[1], view) or len(_keys_in(slot, view))


def _get_keys(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    slot, count = integer(argv[2]), integer(argv[3])
    if slot is None or count is None:
        return NOT_AN_INTEGER
    if not 0 <= slot <= SLOT_LAST or count < 0:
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
        b"SLOTS": slots,
    },
)
