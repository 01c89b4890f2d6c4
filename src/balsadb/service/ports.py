"""Chooses the ports of the shards' nodes, without I/O.

The order of `--shards` has no effect. A node keeps the ports that it had, also after its disk was lost, since
it replaces the member at its address. A new one takes those of its shard on other machines, or else the next
ones that no shard has.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Mapping
from typing import Final

from balsadb.kv.protocol.shard_map import HOME
from balsadb.raft.types import NO_NODE, Member
from balsadb.server.config import ServeConfig
from balsadb.service.addresses import Layout
from balsadb.service.configs import listeners
from balsadb.storage.directory.service import Offsets
from balsadb.util.address import parse_address

PORTS: Final = range(1, 2**16)
_OF_HOME: Final = Offsets(0, 0)


def offsets_of(service: ServeConfig, node: Member) -> Offsets:
    """Return the offsets of a node on this machine."""
    return _between(_own_home(service), node)


def with_given_ports(service: ServeConfig, known: Mapping[str, Offsets]) -> dict[str, Offsets]:
    """Apply each `NAME=PORT` to nodes that exist. A member's peer port can't change."""
    given = _given(service)
    return {name: Offsets(given.get(name, one).client, one.peer) for name, one in known.items()}


def choose(service: ServeConfig, recorded: Mapping[str, Offsets], layout: Layout) -> dict[str, Offsets]:
    """Return the offsets of the service's shards. New shards are left out unless the layout is current."""
    here, elsewhere = _locate(service, layout)
    chosen = with_given_ports(service, {**here, **recorded})
    if layout.is_current:
        chosen = _given(service) | chosen
        for name, offsets in sorted(elsewhere.items()):
            if name not in chosen and _ports(service, [offsets]).isdisjoint(_ports(service, chosen.values())):
                chosen[name] = offsets
        homes = [offsets_of(service, one) for one in _beside(_own_home(service), layout.nodes[HOME])]
        for name in sorted(service.shards.keys() - chosen.keys()):
            taken = _ports(service, [_OF_HOME, *homes, *chosen.values()])
            candidates = (Offsets(step, step) for step in itertools.count(1))
            chosen[name] = next(one for one in candidates if taken.isdisjoint(_ports(service, [one])))
    return {name: chosen[name] for name in service.shards if name in chosen}


def find_clash(service: ServeConfig, name: str, offsets: Mapping[str, Offsets]) -> str | None:
    """Say why a shard can't have its ports beside the others, if it can't."""
    own = _ports(service, [offsets[name]])
    if outside := [port for port in own if port not in PORTS]:
        return f"there is no port {min(outside)}"
    for other, theirs in {HOME: _OF_HOME, **offsets}.items():
        if other != name and (both := own & _ports(service, [theirs])):
            return f"port {min(both)} belongs to the shard {other}"
    return None


def _locate(service: ServeConfig, layout: Layout) -> tuple[dict[str, Offsets], dict[str, Offsets]]:
    """Return the offsets that shards have beside this node of home, and beside its other nodes."""
    own = _own_home(service)
    homes = [own, *layout.nodes.get(HOME, ())]
    here: dict[str, Offsets] = {}
    elsewhere: dict[str, Offsets] = {}
    for name in layout.nodes.keys() - {HOME}:
        for node in layout.nodes[name]:
            found = [(_between(home, node), home) for home in _beside(node, homes)]
            if found:
                # With several services on one host, a node belongs to the next one below its port.
                offsets, home = min(found, key=lambda one: one[0].client % PORTS.stop)
                (here if home is own else elsewhere).setdefault(name, offsets)
    return here, elsewhere


def _given(service: ServeConfig) -> dict[str, Offsets]:
    first = _port(service.listen)
    return {name: Offsets(port - first, port - first) for name, port in service.shards.items() if port}


def _own_home(service: ServeConfig) -> Member:
    return Member(NO_NODE, service.peer_listen, service.advertise)


def _beside(node: Member, others: Iterable[Member]) -> list[Member]:
    host = parse_address(node.client_address)[0]
    return [one for one in others if parse_address(one.client_address)[0] == host]


def _between(home: Member, node: Member) -> Offsets:
    client = _port(node.client_address) - _port(home.client_address)
    peer = _port(node.peer_address) - _port(home.peer_address) if node.peer_address else client
    return Offsets(client, peer)


def _ports(service: ServeConfig, nodes: Iterable[Offsets]) -> set[int]:
    return {port for offsets in nodes for _, port in listeners(service, offsets)}


def _port(address: str) -> int:
    return parse_address(address)[1]
