"""Opens the HTTP port, with the access rules that the server's settings ask for."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from balsadb.daemon.event_log import event_log
from balsadb.errors import UsageError
from balsadb.server.auth import protection
from balsadb.server.auth.credentials import make_certificates
from balsadb.server.auth.logins import Logins
from balsadb.server.backup.taking import Backups
from balsadb.server.config import AUTO, ServeConfig
from balsadb.server.http import default_address
from balsadb.server.peers.listen_host import listen_host, other_hosts
from balsadb.server.status.introspection import Introspection
from balsadb.server.status.survey import Survey
from balsadb.util.address import parse_address

HTTP_CONNECTIONS_MAX: Final = 32
"""Limit on concurrent HTTP connections; beyond it the oldest one is closed."""


@dataclass(frozen=True)
class HttpPort:
    """The parts of a node that its HTTP port serves from."""

    config: ServeConfig
    introspection: Introspection
    logins: Logins
    backups: Backups
    unready: Callable[[], str | None]

    async def open(self, stack: contextlib.AsyncExitStack) -> str | None:
        """Listen until `stack` is closed, and return the address; None if the node has no HTTP port."""
        address = self.config.http_listen
        if address == AUTO:
            return await self._open_anywhere(stack)
        if address is not None:
            await self._open_at(stack, address)
        return address

    async def _open_anywhere(self, stack: contextlib.AsyncExitStack) -> str | None:
        """Listen on the first default address that is free, if there is one."""
        members = self.introspection.parts.replica.configuration.members
        for address in default_address.candidates(self.config, members):
            with contextlib.suppress(UsageError):
                await self._open_at(stack, address)
                return address
        event_log.caution("there is no HTTP port for backups and monitoring; give --http-listen HOST:PORT")
        return None

    async def _open_at(self, stack: contextlib.AsyncExitStack, address: str) -> None:
        # Imported lazily: aiohttp takes 200 ms to import.
        from balsadb.server.http import server as http
        from balsadb.server.http.access import Access
        from balsadb.server.http.console import Console

        config = self.config
        host = await listen_host(
            "--http-listen", address, other_hosts(config), authenticates=protection.knows_clients(config)
        )
        port = parse_address(address)[1]
        exposed, needs_certificate = protection.is_exposed(address), protection.demands_certificates(config)
        access = Access(
            self.logins,
            is_open=not exposed or (config.insecure and not protection.knows_clients(config)),
            needs_certificate=needs_certificate,
        )
        console = None
        if config.dashboard_commands != "no":
            names = {parse_address(one)[0] for one in (address, config.advertise)}
            reads_only = config.dashboard_commands == "read-only"
            console = Console(self.introspection.parts.registry, access, names, reads_only=reads_only)
        survey = Survey(self.introspection, config.listen, self.introspection.parts.credentials.client_ports)
        app = http.create_app(self.unready, self.backups, self.introspection, access, console, survey)
        # With an explicit --http-listen, client certificates are not required, so that metrics can be scraped
        # without one. The default HTTP port has the same certificate requirement as the client port.
        asked = None if config.http_listen == AUTO else "optional" if config.tls_ca else "no"
        if exposed:
            certificates = make_certificates(config, asked)
        else:  # TLS is only for those who have to show a certificate
            optional = replace(config, tls_optional=True)
            certificates = make_certificates(optional, "optional") if needs_certificate else None
        runner = await http.start(app, host, port, HTTP_CONNECTIONS_MAX, certificates)
        stack.push_async_callback(http.stop, runner)
