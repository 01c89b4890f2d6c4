"""SENTINEL: every node also answers as a Redis Sentinel that watches this cluster.

Clients ask a Sentinel for "the master", connect to the address in the reply, and check it with ROLE. So a
node names only the leader, and otherwise says that the master is down. Some clients ask only once, so
`NodeCommands` first waits for a linearizable read, which confirms the leader or outlasts an election.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from balsadb.protocol.errors import NOT_AN_INTEGER
from balsadb.protocol.numbers import integer
from balsadb.protocol.reply import ErrorReply, MapReply, NullArray, Publication, Reply, Status
from balsadb.raft.types import NO_NODE, NodeId
from balsadb.server.clients.commands.subcommands import Container, Handler
from balsadb.server.clients.commands.topology import Site, redis_id, sees_sentinel, sites, stand_in
from balsadb.server.clients.commands.view import NodeStatus, NodeView
from balsadb.server.clients.context.client_state import ClientState

SWITCH_MASTER: Final = b"+switch-master"
"""The channel on which a Sentinel announces a new master."""

_ABOUT_MASTER: Final = frozenset([b"GET-MASTER-ADDR-BY-NAME", b"MASTER", b"MASTERS", b"REPLICAS", b"SLAVES"])
_NO_SUCH_MASTER: Final = ErrorReply(b"ERR No such master with that name")

type _OfMaster = Callable[[NodeStatus, bytes], Reply]
"""A handler for a SENTINEL subcommand that takes a master name. The name is already validated."""


def master(status: NodeStatus) -> Site:
    """Return the leader if it is reachable. Otherwise `stand_in` is the master, and counts as down."""
    found = sites(status)
    leader = next((site for site in found if site.id == status.leader and site.port and site.connected), None)
    return leader or next(site for site in found if site.id == stand_in(status))


def awaits_leader(status: NodeStatus, subcommand: bytes) -> bool:
    """Tell whether a subcommand waits for a confirmed leader. Without a majority, none can be elected."""
    if status.leader != NO_NODE:
        return True
    return subcommand in _ABOUT_MASTER and not status.loading and _usable(status) >= _majority(status)


def _named(handler: _OfMaster, unknown: Reply = _NO_SUCH_MASTER) -> Handler:
    def run(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
        status = view.status()
        return handler(status, argv[2]) if argv[2] in status.master_names else unknown

    return run


def _address(status: NodeStatus, name: bytes) -> Reply:
    site = master(status)
    # Null makes clients ask the next Sentinel.
    return [site.host, b"%d" % site.port] if _serves(status, site) else NullArray()


def _serves(status: NodeStatus, site: Site) -> bool:
    """Tell whether SENTINEL may name `site` as the master, because ROLE would say the same there."""
    return site.id == status.leader


def _master(status: NodeStatus, name: bytes) -> Reply:
    site = master(status)
    others = _others(status, status.id)
    return _described(
        name,
        site,
        b"master" if _serves(status, site) else b"s_down,o_down,master",
        (b"role-reported", b"master" if _serves(status, site) else b"slave"),
        (b"config-epoch", b"%d" % status.term),
        (b"num-slaves", b"%d" % len(_others(status, site.id))),
        (b"num-other-sentinels", b"%d" % len(others)),
        (b"quorum", b"%d" % _majority(status)),
    )


def watched(status: NodeStatus) -> list[tuple[str, str | int]]:
    """Return the section Sentinel of INFO."""
    site = master(status)
    state, nodes = "ok" if _serves(status, site) else "odown", len(_others(status, status.id)) + 1
    rest = f"status={state},address={site.host.decode()}:{site.port},slaves={nodes - 1},sentinels={nodes}"
    names = enumerate(status.master_names)
    lines = [(f"master{number}", f"name={name.decode()},{rest}") for number, name in names]
    return [("sentinel_masters", len(lines)), ("sentinel_tilt", 0), *lines]


def _masters(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status = view.status()
    return [_master(status, name) for name in status.master_names]


def _replicas(status: NodeStatus, name: bytes) -> Reply:
    first = master(status)
    return [
        _described(
            b"%b:%d" % (site.host, site.port),
            site,
            b"slave" if site.connected else b"s_down,slave,disconnected",
            (b"role-reported", b"slave"),
            (b"master-link-status", b"ok" if site.connected and _serves(status, first) else b"err"),
            (b"master-host", first.host),
            (b"master-port", b"%d" % first.port),
            (b"slave-priority", b"100"),
            (b"slave-repl-offset", b"%d" % site.offset),
        )
        for site in _others(status, first.id)
    ]


def _sentinels(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status = view.status()
    if argv[2] not in status.master_names:
        return _NO_SUCH_MASTER
    if sees_sentinel(client, status):
        # The other nodes' Sentinel ports are unknown, and this client would reject their client ports.
        return []
    return [
        _described(site.redis_id, site, b"sentinel" if site.connected else b"s_down,sentinel,disconnected")
        for site in _others(status, status.id)
    ]


def _described(name: bytes, site: Site, flags: bytes, *more: tuple[Reply, Reply]) -> Reply:
    """Describe a node as Sentinel describes a server, omitting the fields that don't apply to BalsaDB."""
    return MapReply(
        [
            (b"name", name),
            (b"ip", site.host),
            (b"port", b"%d" % site.port),
            (b"runid", site.redis_id),
            (b"flags", flags),
            *more,
        ]
    )


def _others(status: NodeStatus, node: NodeId) -> list[Site]:
    return [site for site in sites(status) if site.id != node and site.port]


def _majority(status: NodeStatus) -> int:
    return len(status.configuration.voters) // 2 + 1


def _usable(status: NodeStatus) -> int:
    """Return the number of voters that this node is connected to, counting itself if it is a voter."""
    voters = status.configuration.voters
    return sum(site.connected for site in sites(status) if site.id in voters)


def _check_quorum(status: NodeStatus, name: bytes) -> Reply:
    usable = _usable(status)
    if usable >= _majority(status):
        return Status(b"OK %d usable Sentinels. Quorum and failover authorization can be reached" % usable)
    return ErrorReply(b"NOQUORUM %d usable Sentinels. Not enough to elect a leader" % usable)


def _is_down(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    port = integer(argv[3])
    if port is None:
        return NOT_AN_INTEGER
    lost = any(
        (site.host, site.port) == (argv[2], port) and not site.connected for site in sites(view.status())
    )
    # "*" in this reply means that the Sentinel casts no failover vote; only Raft elects leaders.
    return [int(lost), b"*", 0]


def _my_id(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    status = view.status()
    return redis_id(status, status.id)


SENTINEL: Final = Container(
    b"SENTINEL",
    {
        b"CKQUORUM": _named(_check_quorum),
        b"GET-MASTER-ADDR-BY-NAME": _named(_address, unknown=NullArray()),
        b"IS-MASTER-DOWN-BY-ADDR": _is_down,
        b"MASTER": _named(_master),
        b"MASTERS": _masters,
        b"MYID": _my_id,
        b"REPLICAS": _named(_replicas),
        b"SENTINELS": _sentinels,
        b"SLAVES": _named(_replicas),
    },
)


class MasterWatch:
    """Remembers which leader was last announced to this node's clients."""

    def __init__(self) -> None:
        self._told: NodeId = NO_NODE

    def switched(self, status: NodeStatus) -> list[Publication]:
        """Return the `+switch-master` messages for a change of leader; none for the first leader."""
        former, self._told = self._told, status.leader
        if former in (NO_NODE, status.leader):
            return []
        site = next((one for one in sites(status) if one.id == status.leader and one.port), None)
        if site is None:
            return []
        old = next((other for other in _others(status, site.id) if other.id == former), site)
        places = b"%b %d %b %d" % (old.host, old.port, site.host, site.port)
        return [Publication(SWITCH_MASTER, b"%b %b" % (name, places), False) for name in status.master_names]
