"""MODULE LIST. JSON and search are built in, but libraries look for them as modules before they use them."""

from __future__ import annotations

from typing import Final

from balsadb.protocol.reply import MapReply, Reply
from balsadb.server.clients.commands.subcommands import Container
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState

MODULES: Final = ("ReJSON", 20800), ("search", 21000)
"""The names and versions of the modules that came with Redis 7.4."""


def _list(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    return [
        MapReply([(b"name", name.encode()), (b"ver", version), (b"path", b""), (b"args", [])])
        for name, version in MODULES
    ]


MODULE: Final = Container(b"MODULE", {b"LIST": _list})
