"""Tries what a start needs of its machine, before a new node asks for a change of the members."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from balsadb.errors import UsageError
from balsadb.server.auth.protection import knows_clients, knows_peers
from balsadb.server.clients.net.unix_socket import UnixSocket
from balsadb.server.config import AUTO, ServeConfig
from balsadb.server.http.port import HTTP_CONNECTIONS_MAX
from balsadb.server.peers.connections import UNAUTHENTICATED_MAX
from balsadb.server.peers.listen_host import listen_host, other_hosts
from balsadb.server.runtime import descriptors
from balsadb.storage.directory.datadir import check_writable
from balsadb.storage.io.files import Files
from balsadb.storage.wal.log import FIRST_SEGMENT_BYTES
from balsadb.util.address import parse_address

MEMBERS_EXPECTED: Final = 8
"""Minimum number of peers for which file descriptors are reserved, since a cluster may grow."""


def reserve_descriptors(config: ServeConfig) -> int:
    """Raise the limit on open files, and return how many clients fit. Raises UsageError if too few do."""
    # Each count is doubled: a peer has one connection per direction, and a TLS port allows as many handshakes
    # in progress as established connections.
    others = 2 * (max(len(config.cluster), MEMBERS_EXPECTED) + UNAUTHENTICATED_MAX + HTTP_CONNECTIONS_MAX)
    return descriptors.make_room(others, config.max_clients)


async def listen(
    start: Callable[[str, int], Awaitable[None]], address: str, flag: str, config: ServeConfig
) -> None:
    """Call `start` with the host and port for a flag's address. Raises UsageError if it can't listen."""
    authenticates = knows_peers(config) if flag == "--peer-listen" else knows_clients(config)
    host = await listen_host(flag, address, other_hosts(config), authenticates=authenticates)
    try:
        await start(host, parse_address(address)[1])
    except OSError as error:
        raise UsageError(f"{flag} {address}: {error.strerror or error}") from None


class _Closing(asyncio.Protocol):
    """Closes each accepted connection, which closing the listening socket would not do."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.close()


async def preflight(config: ServeConfig, files: Files) -> None:
    """Raise what a start would raise for its open files, its data directory or its ports."""
    reserve_descriptors(config)
    check_writable(config.data_dir, files, 2 * FIRST_SEGMENT_BYTES)  # the log's first segment, and the state
    with contextlib.ExitStack() as stack:

        async def bind(host: str, port: int) -> None:
            loop = asyncio.get_running_loop()
            stack.callback((await loop.create_server(_Closing, host, port, reuse_address=True)).close)

        for flag, address in (
            ("--peer-listen", config.peer_listen),
            ("--listen", config.listen),
            ("--sentinel-listen", config.sentinel_listen),
            ("--http-listen", config.http_listen),
        ):
            if address is not None and address != AUTO:
                await listen(bind, address, flag, config)
    if config.unix_socket is not None:
        try:
            bound = UnixSocket(config.unix_socket, config.unix_socket_mode)
        except OSError as error:
            raise UsageError(f"--unix-socket {config.unix_socket}: {error.strerror or error}") from None
        bound.socket.close()
        bound.remove()
