"""Redis admin commands that are not supported; each error reply names the alternative."""

from __future__ import annotations

from typing import Final

from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.context.client_state import ClientState

_NO_SHUTDOWN: Final = ErrorReply(b"ERR a node is stopped by SIGTERM to its process")


def shutdown(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """SHUTDOWN fails with a hint to send SIGTERM instead."""
    return _NO_SHUTDOWN
