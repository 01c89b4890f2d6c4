"""Asks the nodes of all shards how they are, while a dashboard is open on this node."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from ssl import SSLError
from typing import Final

import msgspec

from balsadb.errors import ProtocolError, UsageError
from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.server.clients.commands.facts import Facts
from balsadb.server.peers import joining
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.status.survey import REFUSED_SECONDS, dashboard_url, plain_fields
from balsadb.util.address import parse_address

PERIOD_SECONDS: Final = 2.0
ANSWER_SECONDS_MAX: Final = 2.0
_REFUSES: Final = "refuses this node's password or certificate"


class _Status(msgspec.Struct, frozen=True):
    """The fields of RAFT STATUS from which a shard's health follows."""

    id: int
    shard: str
    role: str
    ready: int
    keys: int
    http_address: str
    writes_refused: int


class ShardSurvey:
    """The health of each shard. It asks no node before the first split."""

    def __init__(self, shards: Callable[[], ShardMap], ports: ClientPorts) -> None:
        self._shards = shards
        self._ports = ports
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._ask_at: dict[str, float] = {}
        """The earliest time for the next round, however often pages are opened and closed."""
        self.health: dict[str, Facts] = {}
        """The result of the last round, by the shard's name."""

    def follow(self) -> None:
        """Begin to ask the shards that are due."""
        shards, now = self._shards().shards, asyncio.get_running_loop().time()
        for shard in shards if len(shards) > 1 else ():
            if shard.key not in self._tasks and now >= self._ask_at.get(shard.key, 0):
                self._ask_at[shard.key] = now + PERIOD_SECONDS
                self._tasks[shard.key] = asyncio.create_task(self._look(shard), name="shard-survey")

    def stop(self) -> None:
        """Stop asking, and forget the results, which would be stale for the next page."""
        while self._tasks:
            self._tasks.popitem()[1].cancel()
        self.health = {}

    async def _look(self, shard: Shard) -> None:
        replies = await asyncio.gather(*[self._ask(shard, server) for server in shard.servers])
        del self._tasks[shard.key]
        if _REFUSES in replies:
            self._ask_at[shard.key] += REFUSED_SECONDS
        self.health[shard.name] = self._judge(dict(zip(shard.servers, replies, strict=True)))

    async def _ask(self, shard: Shard, server: str) -> _Status | str:
        """Return a node's status, or what is wrong with it."""
        try:
            async with asyncio.timeout(ANSWER_SECONDS_MAX):
                reply = await joining.ask(server, [b"RAFT", b"STATUS"], self._ports)
            status = msgspec.convert(plain_fields(reply), _Status)
        except (SSLError, UsageError):
            return _REFUSES
        except (OSError, ProtocolError, msgspec.MsgspecError):
            return "does not answer"
        return status if status.shard == shard.name else "is not in this shard"

    def _judge(self, replies: dict[str, _Status | str]) -> Facts:
        nodes = {server: one for server, one in replies.items() if isinstance(one, _Status)}
        problems = [f"{server} {one}" for server, one in replies.items() if isinstance(one, str)]
        problems += [f"{server} can't serve" for server, one in nodes.items() if not one.ready]
        if any(one.writes_refused for one in nodes.values()):
            problems.append("its disks are full")
        links = [
            dashboard_url(one.http_address, server, parse_address(server)[1], self._ports.has_tls)
            for server, one in sorted(nodes.items(), key=lambda item: not item[1].ready)
        ]
        return {
            "ready": sum(one.ready for one in nodes.values()),
            "leader": next((one.id for one in nodes.values() if one.role == "leader"), 0),
            "keys": max((one.keys for one in nodes.values()), default=None),
            "problems": problems,
            "dashboard": next(filter(None, links), ""),
        }
