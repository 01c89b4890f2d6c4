"""Commands that a node answers locally, without the log.

Most commands read or change the database and belong to `kv`. The ones here are about the connection
(`connection.py`, `client.py`), the server as tools see it (`config.py`, `info.py`, `command.py`), the
cluster as Redis clients see it (`cluster.py`, `sentinel.py`, `topology.py`) and consensus (`raft.py`).

A handler is a function of (client, view, argv): the connection's state, a view of the node, and the
arguments. It returns a reply and never raises, whatever the input. RESET, QUIT, MULTI, EXEC and DISCARD
belong to the dispatcher, and RAFT DIGEST goes through the log.

`run` is the only entry point.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from balsadb.protocol.errors import unknown_command
from balsadb.protocol.reply import Reply
from balsadb.server.clients.commands import connection, refused, saving
from balsadb.server.clients.commands.acl import ACL
from balsadb.server.clients.commands.clerk import CLERK
from balsadb.server.clients.commands.client import CLIENT, monitor
from balsadb.server.clients.commands.cluster import cluster
from balsadb.server.clients.commands.command import COMMAND
from balsadb.server.clients.commands.config import CONFIG
from balsadb.server.clients.commands.info import info, role
from balsadb.server.clients.commands.memory import MEMORY
from balsadb.server.clients.commands.modules import MODULE
from balsadb.server.clients.commands.pubsub import PUBSUB, SUBSCRIBING
from balsadb.server.clients.commands.raft import RAFT
from balsadb.server.clients.commands.sentinel import SENTINEL
from balsadb.server.clients.commands.slow import LATENCY, SLOWLOG
from balsadb.server.clients.commands.subcommands import Handler
from balsadb.server.clients.commands.view import NodeStatus, NodeView
from balsadb.server.clients.context.client_state import ClientState
from balsadb.server.clients.context.replies import word

__all__ = ["HANDLERS", "ClientState", "NodeStatus", "NodeView", "run"]

HANDLERS: Final[Mapping[bytes, Handler]] = {
    b"PING": connection.ping,
    b"ECHO": connection.echo,
    b"HELLO": connection.hello,
    b"AUTH": connection.auth,
    b"SELECT": connection.select,
    b"READONLY": connection.readonly,
    b"READWRITE": connection.readwrite,
    b"HEARTBEAT": connection.heartbeat,
    b"TIME": connection.time,
    b"WAIT": connection.wait,
    b"WAITAOF": connection.wait,
    b"ACL": ACL.run,
    b"CLERK": CLERK.run,
    b"CLIENT": CLIENT.run,
    b"CLUSTER": cluster,
    b"COMMAND": COMMAND.run,
    b"CONFIG": CONFIG.run,
    b"INFO": info,
    b"LASTSAVE": saving.last_save,
    b"LATENCY": LATENCY.run,
    b"MEMORY": MEMORY.run,
    b"MODULE": MODULE.run,
    b"MONITOR": monitor,
    b"SLOWLOG": SLOWLOG.run,
    b"BGREWRITEAOF": saving.rewrite_log,
    b"BGSAVE": saving.save_in_background,
    b"SAVE": saving.save,
    b"SHUTDOWN": refused.shutdown,
    b"RAFT": RAFT.run,
    b"ROLE": role,
    b"SENTINEL": SENTINEL.run,
    b"PUBSUB": PUBSUB.run,
    **SUBSCRIBING,
}
"""Every command answered here, by its name in upper case."""

# Clients send command names in upper or lower case. Listing both saves a case conversion per command.
_BY_NAME: Final = {**HANDLERS, **{name.lower(): handler for name, handler in HANDLERS.items()}}


def run(client: ClientState, view: NodeView, argv: list[bytes]) -> Reply:
    """Answer one command. Encode the reply only afterwards, because HELLO 3 changes the encoding."""
    handler = _BY_NAME.get(argv[0]) or HANDLERS.get(word(argv[0]))
    if handler is None:
        return unknown_command(argv)
    return handler(client, view, argv)
