"""Like `soak.leaks.probe`, but plants a leak of 100 bytes for each command or connection of a process.

The environment variable PLANTED holds JSON such as {"node 1": ["connection", "buffer"]}.
"""

from __future__ import annotations

import asyncio
import json
import os
import sys

from balsadb.proxy.server import ClientSocket, Proxy
from soak import limits
from soak.leaks import probe

VARIABLE = "PLANTED"
BYTES = 100
POLL_SECONDS = 0.02

_objects: list[bytes] = []
_buffer = bytearray()
FORMS = {
    "objects": lambda: _objects.append(bytes(BYTES - sys.getsizeof(b""))),
    "buffer": lambda: _buffer.extend(bytes(BYTES)),
}


def _count(server, operation: str) -> int:
    if isinstance(server, Proxy):
        return server.clients.commands if operation == "command" else CountedSocket.made
    registry = server.registry
    return registry.scheduler.commands_processed if operation == "command" else registry.connections_received


class CountedSocket(ClientSocket):
    made = 0

    def connection_made(self, transport) -> None:
        CountedSocket.made += 1
        super().connection_made(transport)


async def leak(server) -> None:
    """Follow the process's own counters, since the compiled code that handles a command can't be patched."""
    name = "proxy" if isinstance(server, Proxy) else f"node {server.config.id}"
    planted = json.loads(os.environ[VARIABLE])
    if name not in planted:
        return
    operation, form = planted[name]
    leaked = 0
    while True:
        for _ in range(leaked, _count(server, operation)):
            FORMS[form]()
            leaked += 1
        await asyncio.sleep(POLL_SECONDS)


if __name__ == "__main__":
    limits.replace(sys.modules[Proxy.__module__], "ClientSocket", CountedSocket)
    probe.main(leak)
