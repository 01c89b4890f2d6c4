"""How a node with `--name` or `--shard` finds its cluster, and gets an id from it.

A node of home asks `--peers`. Any other asks the nodes of its shard if that exists, or else those of its
future parent, where it becomes a newcomer.

The node acts as an ordinary client of the other nodes. The leader checks each membership change as it checks
an operator's, so it refuses one that would leave no live majority.
"""

from __future__ import annotations

import asyncio
import contextlib
import shlex
from collections.abc import Sequence
from functools import reduce
from ssl import SSLError
from typing import Final

import msgspec

from balsadb.daemon.event_log import event_log
from balsadb.errors import ProtocolError, UsageError
from balsadb.kv.protocol.batch import FORMAT_VERSION
from balsadb.kv.protocol.shard_map import Shard, ShardMap
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.raft.types import NodeId
from balsadb.server.config import ServeConfig
from balsadb.server.peers import joining
from balsadb.server.peers.calls import Calls
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.peers.trust import PeerTrust
from balsadb.shards.reports import read_report
from balsadb.util.address import format_address, parse_address
from balsadb.wire.frame import PROTOCOL_VERSION, Hello
from balsadb.wire.handshake import NO_STORE

ASK_SECONDS: Final = 2.0
"""Timeout of one question to a peer."""
CHANGE_SECONDS: Final = 0.5
"""How long to wait for the refusal of a membership change. Its success shows in the next status."""
PAUSE_SECONDS: Final = 0.5
NEWCOMER_PAUSE_SECONDS: Final = 0.1
REFERRALS_MAX: Final = 8
"""How often in a row a shard may refer this node to another."""
NO_ID_YET: Final = 2**31 - 1
"""The id in the handshake of a node that has none. No member has it, so no peer records it."""
_ID_TAKEN: Final = b"another new node has the id"


class View(msgspec.Struct, frozen=True):
    """The cluster as one peer sees it."""

    server: str
    """The peer's client address."""
    cluster_id: bytes
    serves: bool
    """True if the peer is ready, so its cluster has a leader."""
    leads: bool
    members: dict[str, NodeId]
    """Ids by peer address."""
    connected: frozenset[NodeId]
    removed: frozenset[NodeId]
    voters: frozenset[NodeId] = frozenset()
    seconds: float = 0.0
    """How long the peer took to connect and to answer."""


class Discovery:
    """Asks other nodes about the cluster that this one belongs to."""

    def __init__(self, config: ServeConfig, ports: ClientPorts) -> None:
        self._config = config
        self._ports = ports
        port = parse_address(config.listen)[1]
        self._peers = [format_address(peer, port) for peer in config.peers if peer != config.name]
        self._called = config.name or config.peer_address
        self._said: set[str] = set()
        self._map = ShardMap()
        """The shard map at the latest look; empty on a node of home."""
        self._was_referred = False
        self.waits_for = "looking for the cluster"
        """The latest new reason for waiting."""

    @property
    def _shard(self) -> Shard | None:
        """The shard that `--shard` names, if it exists."""
        return self._map.named(self._config.shard or "")

    @property
    def _is_newcomer(self) -> bool:
        return self._config.shard is not None and self._shard is None

    async def look(self) -> View | None:
        """Return the most reliable view of a node of the cluster, or None if none answers."""
        name = self._config.shard
        servers = self._peers if name is None else await self._locate(name)
        views = await asyncio.gather(*map(self._view, servers))
        return max(filter(None, views), key=lambda view: (view.serves, view.leads), default=None)

    async def _locate(self, name: str) -> list[str]:
        """Follow the shard maps to the nodes of a shard, or of its future parent."""
        servers = [self._config.join] if self._config.join else []
        maps = await self._ask_for_maps([*servers, *self._peers])
        for _ in range(REFERRALS_MAX):
            if not maps:
                return []
            self._map = _merge(list(maps.values()))
            shard = self._shard or self._map.find(dict(self._map.referrals).get(name, ""))
            if shard is None:
                break
            # An address may have passed to another shard, or to a node with the data of an abandoned one.
            answers = await self._ask_for_maps(shard.servers)
            maps = {at: one for at, one in answers.items() if _belongs(one, shard, self._map)}
            servers = list(maps)
            if shard.name == name:
                break
            self._was_referred = True
        return servers

    async def find(self) -> View:
        """Wait until a node of the cluster answers, and return its view."""
        while (view := await self.look()) is None:
            self.tell(self._why_not_found())
            await asyncio.sleep(PAUSE_SECONDS)
        return view

    def _why_not_found(self) -> str:
        config = self._config
        if config.standby:
            return (
                "none of --peers belongs to a cluster yet. A standby joins a cluster that runs, and a new "
                f"cluster waits for all its --peers, so start it without {config.name} there"
            )
        if config.shard is None:
            return "none of --peers belongs to a cluster yet"
        if self._shard is None:
            return f"no cluster answers at --join {config.join}"
        return (
            f"this node has no data, and no other node of the shard {config.shard} answers. Start them. If "
            "all their disks are lost, run on one of their machines: "
            f"balsadb shard abandon {config.shard} --data-dir {shlex.quote(config.data_dir)}"
        )

    async def claim(self, trust: PeerTrust) -> tuple[NodeId, str]:
        """Have a new id added at this node's address; return it and the client address of a member.

        A former member with this name or address is removed first. The id is added before the node uses it,
        since several new nodes may choose the same one.
        """
        config, claimed = self._config, set[NodeId]()
        while True:
            view = await self.find()
            there = view.members.get(config.peer_address) or self._namesake(view)
            if there is not None and there in claimed:
                return there, view.server
            if not view.serves:
                self.tell_no_leader(view)
            elif problem := await self._introduce(view, trust):
                self.tell(f"the other servers don't let this node in: {problem}")
            elif there is None:
                claimed.add(node := self._choose_id(view))
                await self._add(view, node)
            elif there in view.connected:
                self.tell(f"node {there} runs as {self._called}; stop it, or give this node another --name")
            else:
                await self._replace(view, there)
            await asyncio.sleep(NEWCOMER_PAUSE_SECONDS if self._is_newcomer else PAUSE_SECONDS)

    def _namesake(self, view: View) -> NodeId | None:
        """Return the voter with this node's name and another peer port, if any."""
        name = self._config.name if self._config.shard is None else None
        found = (node for at, node in view.members.items() if parse_address(at)[0] == name)
        return next((node for node in found if node in view.voters), None)

    def _choose_id(self, view: View) -> NodeId:
        config = self._config
        taken = [*view.members.values(), *view.removed]
        if config.shard is not None and config.id:
            if config.id in taken:
                raise UsageError(
                    f"the id {config.id} is taken or was removed; choose a new one, or omit --id"
                )
            return config.id
        waiting = {one.peer_address: one.id for one in self._map.newcomers if self._is_newcomer}
        return waiting.get(config.peer_address) or max([*taken, *waiting.values()]) + 1

    async def _add(self, view: View, node: NodeId) -> None:
        config = self._config
        words = joining.make_addition(config, node)
        if self._is_newcomer:
            words[:1] = ["SHARD", "JOIN", view.cluster_id.hex(), config.shard or ""]
        await self._change(view, *words)

    async def _replace(self, view: View, node: NodeId) -> None:
        if self._is_newcomer and node in view.voters:
            address = self._config.peer_address
            raise UsageError(f"{address} is the peer address of node {node}; choose other ports")
        self.tell(f"node {node} had the name {self._called} and is gone; this node replaces it")
        await self._change(view, "REMOVE", str(node))

    def is_referred(self, view: View, cluster_id: bytes) -> bool:
        """Tell whether the latest look has led to another parent than the cluster with that id."""
        return self._is_newcomer and self._was_referred and view.cluster_id != cluster_id

    def tell_no_leader(self, view: View) -> None:
        """Log why this node can't join, and what an operator can do."""
        shard = self._shard
        where = (
            "" if shard is None else f". Recover only the shard {shard.name}, as in {self._config.data_dir}"
        )
        self.tell(
            f"this node has no data, and the cluster at {view.server} has no leader that could add it. Start "
            "the other nodes. If the disks of a majority are lost, run balsadb recover on a surviving node, "
            f"or restore a backup{where}"
        )

    def tell(self, message: str) -> None:
        """Log a reason for waiting, once."""
        if message not in self._said:
            self._said.add(message)
            self.waits_for = message
            event_log.say_always("not-added-yet", "warning", message=message)

    async def _introduce(self, view: View, trust: PeerTrust) -> str:
        """Authenticate on a member's peer port, and return why that failed, if it did.

        A node that is added but can't connect would stay a learner, and block all other changes.
        """

        def hello(target: NodeId, purpose: int) -> Hello:
            return Hello(
                protocol_version=PROTOCOL_VERSION,
                cluster_id=view.cluster_id,
                cluster_digest=bytes(16),
                node_id=(self._config.shard and self._config.id) or NO_ID_YET,
                target_id=target,
                store_id=NO_STORE,
                boot=1,
                client_address=self._config.advertise,
                admitted=False,
                purpose=purpose,
                batch_format=FORMAT_VERSION,
            )

        live = {node: parse_address(at) for at, node in view.members.items() if node in view.connected}
        return await joining.problem_of(Calls(hello, live, trust).introduce)

    async def _change(self, view: View, *words: str) -> None:
        with contextlib.suppress(OSError, ProtocolError, UsageError):  # the next status request logs these
            async with asyncio.timeout(view.seconds + CHANGE_SECONDS):
                reply = await self._ask(view.server, *words)
            # A newcomer picks another id if a sibling has just taken its own.
            if isinstance(reply, ErrorReply) and (self._config.id or _ID_TAKEN not in reply.text):
                self.tell(reply.text.decode(errors="replace"))

    async def _view(self, server: str) -> View | None:
        now = asyncio.get_running_loop().time
        began = now()
        try:
            async with asyncio.timeout(ASK_SECONDS) as timeout:
                status = joining.fields(await self._ask(server, "STATUS"))
                seconds = now() - began
                timeout.reschedule(now() + ASK_SECONDS)
                members = await self._ask(server, "MEMBERS")
            if not status[b"cluster_id"] or not isinstance(members, list):
                return None
            rows = [joining.fields(row) for row in members]
            return View(
                server,
                bytes.fromhex(status[b"cluster_id"].decode()),
                serves=bool(status[b"ready"]),
                leads=status[b"role"] == b"leader",
                members={row[b"peer_address"].decode(): row[b"id"] for row in rows},
                connected=frozenset(row[b"id"] for row in rows if row[b"connected"]),
                removed=frozenset(status[b"removed"]),
                voters=frozenset(status.get(b"voters", ())),
                seconds=seconds,
            )
        except (SSLError, UsageError) as error:
            self.tell(f"{server}: {joining.why(error)}")
        except OSError, ProtocolError, KeyError:
            pass  # normal while nodes start
        return None

    async def _ask_for_maps(self, servers: Sequence[str]) -> dict[str, ShardMap]:
        others = [server for server in servers if server != self._config.advertise]
        maps = await asyncio.gather(*map(self._ask_for_map, others))
        return {server: one for server, one in zip(others, maps, strict=True) if one is not None}

    async def _ask_for_map(self, server: str) -> ShardMap | None:
        try:
            async with asyncio.timeout(ASK_SECONDS):
                report = read_report(await self._ask(server, "SHARDS"))
        except (OSError, ProtocolError, UsageError) as error:
            if server == self._config.join or isinstance(error, SSLError | UsageError):
                self.tell(f"{'--join ' * (server == self._config.join)}{server}: {joining.why(error)}")
            return None
        if report is None and server == self._config.join:
            self.tell(f"--join {server}: that node knows no shards; upgrade all nodes first")
        return None if report is None else report.map

    async def _ask(self, server: str, *words: str) -> Reply:
        command = [b"RAFT", *(word.encode() for word in words)]
        return await joining.ask(server, command, self._ports)


def _merge(maps: Sequence[ShardMap]) -> ShardMap:
    """Return the map that has most shards, with what the others of its family know."""
    current = [one for one in maps if not any(map(one.is_outdated_by, maps))] or maps
    largest = max(current, key=lambda one: len(one.shards))
    return reduce(ShardMap.merged, [one for one in current if one.family == largest.family], largest)


def _belongs(answer: ShardMap, shard: Shard, known: ShardMap) -> bool:
    return (answer.family, answer.own) == (known.family, shard.key) and not answer.is_outdated_by(known)
