"""Chooses the host on which a port listens, when its setting has a host name.

Debian and Ubuntu map a machine's own name to 127.0.1.1 in /etc/hosts, and some cloud images to 127.0.0.1. A
port on that address can't be reached by the other machines, for which the name means the real address.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable, Sequence
from typing import Final

from balsadb.daemon.event_log import event_log
from balsadb.server.config import ServeConfig
from balsadb.server.peers import names
from balsadb.util.address import is_loopback, parse_address

OWN_NAME_ON_DEBIAN: Final = "127.0.1.1"
ALL_INTERFACES: Final = "0.0.0.0"


def other_hosts(config: ServeConfig) -> list[str]:
    """Return the hosts of the other members that a node's settings name."""
    addresses = [address for node, address in config.cluster.items() if node != config.id]
    return [parse_address(address)[0] for address in (*addresses, config.join) if address]


async def listen_host(flag: str, address: str, others: Iterable[str], *, authenticates: bool) -> str:
    """Return the host of `address`, or all interfaces if it is this machine's name and resolves to loopback.

    A port that does not authenticate its callers stays on loopback: one of the interfaces may be public. So
    does that of a cluster on one machine, whose `others`, the hosts of other members, are on loopback too.
    """
    host, port = parse_address(address)
    if is_loopback([(host, port)]):
        return host
    found = await _find_on_loopback(host)
    if not found or any([await _find_on_loopback(other) for other in others if other != host]):
        return host
    if authenticates and (OWN_NAME_ON_DEBIAN in found or _short(host) == _short(socket.gethostname())):
        return ALL_INTERFACES
    event_log.caution(
        f"{flag} {address} is {found[0]} on this machine (see /etc/hosts), and others can't reach that; "
        "map the name to the machine's real address there"
    )
    return host


async def _find_on_loopback(host: str) -> Sequence[str]:
    """Return the addresses of a host if all are on loopback."""
    try:
        found = await names.find(host)
    except OSError:
        return ()  # the attempt to listen or to dial reports it
    return found if is_loopback([(one, 0) for one in found]) else ()


def _short(host: str) -> str:
    return host.partition(".")[0].lower()
