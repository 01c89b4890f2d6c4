"""How a node reaches the client ports of other nodes: with its own password and certificate."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from balsadb.server.peers import names
from balsadb.server.tls.certificates import Certificates
from balsadb.server.tls.dialling import dial

CONNECT_SECONDS_MAX: Final = 2.0


class ClientPorts:
    """Opens connections to other nodes as a client."""

    def __init__(
        self, passwords: Callable[[], Sequence[bytes]] = tuple, certificates: Certificates | None = None
    ) -> None:
        """`passwords` returns those of the user `default`."""
        self._passwords = passwords
        self._certificates = certificates

    @property
    def has_tls(self) -> bool:
        """Whether this node has a certificate for its client port."""
        return self._certificates is not None

    @property
    def login(self) -> list[bytes]:
        """The AUTH command; empty without a password. During a rotation, another node accepts either line."""
        passwords = self._passwords()
        return [b"AUTH", b"\n".join(passwords)] if passwords else []

    async def connect(self, host: str, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect, without logging in. Raises OSError."""
        certificates = self._certificates
        return await dial(
            lambda tls: names.connect(
                host, port, CONNECT_SECONDS_MAX, lambda to, at: asyncio.open_connection(to, at, **tls)
            ),
            {} if certificates is None else {"ssl": certificates.calling, "server_hostname": host},
            or_plaintext=certificates is not None and certificates.is_optional,
        )
