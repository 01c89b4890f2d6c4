"""How a node with `--shard` finds its place: in its shard, or else as a newcomer at `--join`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from balsadb.errors import ProtocolError, UsageError
from balsadb.kv.protocol.shard_map import ShardMap
from balsadb.raft.types import NodeId
from balsadb.server.config import ServeConfig
from balsadb.server.peers import joining
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.peers.discovery import ASK_SECONDS, Discovery, View
from balsadb.shards.reports import ASK_FOR_REPORT, read_report

REFERRALS_MAX: Final = 8
"""How often in a row a shard may refer this node to another."""


def make_discovery(config: ServeConfig, ports: ClientPorts) -> Discovery:
    """Return what finds the cluster of a node with `--name` or `--shard`."""
    return Discovery(config, ports) if config.shard is None else ShardDiscovery(config, ports)


class ShardDiscovery(Discovery):
    """Asks `--join` and `--peers` for the shard map before each look at the cluster."""

    pause_seconds = 0.1

    def __init__(self, config: ServeConfig, ports: ClientPorts) -> None:
        super().__init__(config, ports)
        self.nowhere = f"no cluster answers at --join {config.join}"
        self._name = config.shard or ""
        self._parent = [config.join] if config.join else []
        self._seeds = [*self._parent, *self._servers]
        self._map = ShardMap()
        self._was_referred = False

    async def look(self) -> View | None:
        """Return a view of this node's shard if that exists, or else of its parent."""
        maps = [one for one in await asyncio.gather(*map(self._ask_for_map, self._seeds)) if one is not None]
        if not maps:
            return None
        self._map = max(maps, key=lambda one: len(one.shards))
        servers: Sequence[str] = self._parent
        for _ in range(REFERRALS_MAX):
            key = dict(self._map.referrals).get(self._name)
            if self._map.named(self._name) or key is None or (parent := self._map.find(key)) is None:
                break
            servers, self._was_referred = parent.servers, True
            maps = [one for one in await asyncio.gather(*map(self._ask_for_map, servers)) if one is not None]
            if not maps:
                return None
            self._map = max(maps, key=lambda one: len(one.shards))
        if (shard := self._map.named(self._name)) is not None:
            servers = shard.servers
        self._servers = [server for server in servers if server != self._config.advertise]
        return await super().look()

    def is_referred(self, view: View, cluster_id: bytes) -> bool:
        """Tell whether the latest look has led to another parent than the cluster with that id."""
        return self._map.named(self._name) is None and view.cluster_id != cluster_id and self._was_referred

    async def _ask_for_map(self, server: str) -> ShardMap | None:
        try:
            async with asyncio.timeout(ASK_SECONDS):
                report = read_report(await joining.ask(server, ASK_FOR_REPORT, self._ports))
        except (OSError, ProtocolError, UsageError) as error:
            if server in self._parent:
                self.tell(f"--join {server}: {joining.why(error)}")
            return None
        if report is None and server in self._parent:
            self.tell(f"--join {server}: that node knows no shards; upgrade all nodes first")
        return None if report is None else report.map

    def tell(self, message: str) -> None:
        """Log a reason for waiting, unless a sibling has just taken the id that this node had picked."""
        if self._config.id or "another new node has the id" not in message:
            super().tell(message)

    def _choose_id(self, view: View) -> NodeId:
        if self._config.id in view.removed or self._config.id in view.members.values():
            raise UsageError(
                f"the id {self._config.id} is taken or was removed; choose a new one, or omit --id"
            )
        if self._config.id or self._map.named(self._name):
            return self._config.id or super()._choose_id(view)
        mine = [one.id for one in self._map.newcomers if one.peer_address == self._config.peer_address]
        return min(mine or [max(super()._choose_id(view), *[one.id + 1 for one in self._map.newcomers], 0)])

    async def _add(self, view: View, node: NodeId) -> None:
        if self._map.named(self._name):
            await super()._add(view, node)
        else:
            addresses = self._config.peer_address, self._config.advertise
            await self._change(
                view, "SHARD", "JOIN", view.cluster_id.hex(), self._name, str(node), *addresses
            )

    async def _replace(self, view: View, node: NodeId) -> None:
        if self._map.named(self._name) or node not in view.voters:
            await super()._replace(view, node)
        else:
            raise UsageError(
                f"{self._config.peer_address} is the peer address of node {node}; choose other ports"
            )
