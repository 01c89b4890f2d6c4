"""Chooses the host on which a port listens, when its setting has a host name.

Debian and Ubuntu map a machine's own name to 127.0.1.1 in /etc/hosts, and some cloud images to 127.0.0.1. A
port on that address can't be reached by the other machines, for which the name means the real address.
"""

from __future__ import annotations

import socket
from typing import Final

from balsadb.server.peers import names
from balsadb.server.telemetry.event_log import event_log
from balsadb.util.address import is_loopback, parse_address

OWN_NAME_ON_DEBIAN: Final = "127.0.1.1"
ALL_INTERFACES: Final = "0.0.0.0"


async def listen_host(flag: str, address: str, *, authenticates: bool) -> str:
    """Return the host of `address`, or all interfaces if it is this machine's name and resolves to loopback.

    A port that does not authenticate its callers stays on loopback: one of the interfaces may be public.
    """
    host, port = parse_address(address)
    if is_loopback([(host, port)]):
        return host
    try:
        found = await names.find(host)
    except OSError:
        return host  # the attempt to listen reports it
    if not is_loopback([(one, port) for one in found]):
        return host
    if authenticates and (OWN_NAME_ON_DEBIAN in found or _short(host) == _short(socket.gethostname())):
        return ALL_INTERFACES
    event_log.caution(
        f"{flag} {address} is {found[0]} on this machine (see /etc/hosts), and others can't reach that; "
        "map the name to the machine's real address there"
    )
    return host


def _short(host: str) -> str:
    return host.partition(".")[0].lower()
