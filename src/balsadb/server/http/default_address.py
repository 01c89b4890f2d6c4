"""Where the HTTP port is when `--http-listen` does not say.

Backups and monitoring need the port, so a node has one. But no one has asked for it: it must not keep a node
from starting, nor give data to anyone who gets none at the client port.
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterable, Iterator
from typing import Final

from balsadb.raft.types import Member
from balsadb.server.auth import protection
from balsadb.server.config import ServeConfig
from balsadb.util.address import format_address, parse_address

ABOVE_CLIENTS: Final = 2000
"""How far the port is above that of the clients: 9001 goes with 7001."""
PORT_MAX: Final = 65_535
SPARE_PORTS: Final = 3
"""Ports of the system's choice that are tried when the usual one can't be had."""


def candidates(config: ServeConfig, members: Iterable[Member]) -> Iterator[str]:
    """Yield the addresses to try, the best first."""
    host = _host(config)
    if host is None:
        return
    usual = parse_address(config.listen)[1] + ABOVE_CLIENTS
    # A member on this machine that is down at the moment needs its ports again.
    named = [address for member in members for address in (member.peer_address, member.client_address)]
    if usual <= PORT_MAX and usual not in {parse_address(address)[1] for address in named if address}:
        yield format_address(host, usual)
    for _ in range(SPARE_PORTS):
        with contextlib.suppress(OSError):
            yield format_address(host, _spare_port())


def _host(config: ServeConfig) -> str | None:
    """Return where the port can be guarded as well as that of the clients is; None: nowhere."""
    host, _ = parse_address(config.listen)
    if protection.is_exposed(config.listen):
        # Without authentication a firewall is all the protection, and it may not know of this port.
        return host if protection.knows_clients(config) else "127.0.0.1"
    # On loopback the port speaks no TLS, so it could not ask for the certificate that clients have to show.
    return None if config.client_certificates == "yes" else host


def _spare_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])
