"""The reads with which the proxy finds out whether its cluster serves."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from balsadb.client.core.call import Address, Call
from balsadb.client.protocol.encoding import Kind, command, encode
from balsadb.errors import AuthenticationError, CommandError, NoServer
from balsadb.kv.store.databases import DATABASES
from balsadb.protocol.command_slots import first_cursor
from balsadb.proxy.upstreams import Upstreams
from balsadb.util.address import format_addresses

PROBE_SECONDS: Final = 2.0
OTHERS_SECONDS: Final = 0.25
"""How long the other shards are waited for once one has answered. Kubernetes gives a probe one second."""


@dataclass
class _Owner:
    """Owns a call that the proxy makes for itself."""

    finished: asyncio.Future[None]

    def advance(self) -> None:
        self.finished.set_result(None)

    def stop_sharing(self) -> None:
        self.advance()  # a node that sends a large reply serves reads


async def probe(upstreams: Upstreams, servers: Sequence[Address]) -> list[int]:
    """Ask each shard for a read, without a login, and return the databases whose shards don't serve it.

    A demand for a login counts as served. Raises ClientError if no shard serves.
    """
    loop = asyncio.get_running_loop()
    cluster = upstreams.cluster
    places = [
        (number, start)
        for number in range(DATABASES)
        for start in (cluster.spreads[number].starts if number in cluster.spreads else (0,))
    ]
    shards = [cluster.owner(*place) for place in places]
    calls: dict[int, Call] = {}
    for at in sorted(set(map(shards.index, shards))):
        number, start = places[at]
        upstream = upstreams.shared(((), (encode("SELECT", number),) if number else (), number))
        read = command(Kind.READ, b"SCAN", first_cursor(start), b"COUNT", 1)
        calls[at] = upstream.submit(read, _Owner(loop.create_future()))
    waiting, deadline = {call.owner.finished for call in calls.values()}, loop.time() + PROBE_SECONDS
    served: dict[int, Call] = {}
    while waiting and (seconds := deadline - loop.time()) > 0:
        _, waiting = await asyncio.wait(waiting, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
        served = {number: call for number, call in calls.items() if _is_served(call)}
        if served:
            deadline = min(deadline, loop.time() + OTHERS_SECONDS)
    if not served:
        raise calls[0].error or NoServer(calls[0].reason or f"no answer from {format_addresses(servers)}")
    return sorted({places[at][0] for at, shard in enumerate(shards) if shards.index(shard) not in served})


def _is_served(call: Call) -> bool:
    error = call.error
    wants_login = isinstance(error, AuthenticationError) or (
        isinstance(error, CommandError) and error.code == "NOAUTH"
    )
    return bool(call.owner.finished.done()) and (error is None or wants_login)
