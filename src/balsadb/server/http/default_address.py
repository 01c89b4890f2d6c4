"""Chooses the HTTP address when `--http-listen` is not given.

Backups and monitoring need the HTTP port, so it is open by default. Since the operator did not ask for it,
this port must neither prevent startup nor expose data to anyone whom the client port would refuse.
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
"""Offset of the default HTTP port from the client port: 7001 gives 9001."""
PORT_MAX: Final = 65_535
SPARE_PORTS: Final = 3
"""Number of ephemeral ports to try when the default port is taken."""


def candidates(config: ServeConfig, members: Iterable[Member]) -> Iterator[str]:
    """Yield the addresses on which to try to open the HTTP port, the preferred one first."""
    host = _host(config)
    usual = parse_address(config.listen)[1] + ABOVE_CLIENTS
    # Skip the default port if it is any member's client or peer port: a member that is down now may run on
    # this machine and need its port again.
    named = [address for member in members for address in (member.peer_address, member.client_address)]
    if usual <= PORT_MAX and usual not in {parse_address(address)[1] for address in named if address}:
        yield format_address(host, usual)
    for _ in range(SPARE_PORTS):
        with contextlib.suppress(OSError):
            yield format_address(host, _spare_port())


def _host(config: ServeConfig) -> str:
    """Return a host on which the HTTP port is no less protected than the client port."""
    if protection.is_exposed(config.listen) and not protection.knows_clients(config):
        return "127.0.0.1"  # only a firewall protects the node, and its rules may not cover the HTTP port
    return parse_address(config.listen)[0]


def _spare_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])
