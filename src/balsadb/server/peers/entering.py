"""The first start of a node that joins: it finds its cluster, and later asks to be added."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from balsadb.errors import UsageError
from balsadb.replica.replica import Replica
from balsadb.server.config import ServeConfig
from balsadb.server.peers import joining
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.peers.discovery import Discovery


async def find_cluster(config: ServeConfig, ports: ClientPorts) -> joining.Found:
    """Ask for the cluster's members, which a new data directory does not know."""
    if config.join is None and config.name is None and config.shard is None:
        raise UsageError("this node does not know where its cluster is; start it with --join once more")
    if config.join is not None and config.shard is None:
        return await joining.find(config.join, config.id, ports)
    view = await Discovery(config, ports).find()
    if config.shard is not None and view.members.get(config.peer_address) != config.id:
        # It was referred to another shard after it had got its id, which means nothing there.
        raise joining.RemovedError(f"node {config.id} is no member of the shard that it must join")
    return await joining.find(view.server, config.id, ports)


def ask_in(
    stack: contextlib.AsyncExitStack,
    replica: Replica,
    found: joining.Found,
    config: ServeConfig,
    introduce: Callable[[], Awaitable[None]],
    ports: ClientPorts,
) -> None:
    """Start asking to be added, unless the node is a member already. One with `--shard` always is."""
    if not found.known and config.shard is None:
        asking = joining.ask_in(replica, found.servers, config, introduce, ports)
        stack.callback(asyncio.get_running_loop().create_task(asking, name="join").cancel)
