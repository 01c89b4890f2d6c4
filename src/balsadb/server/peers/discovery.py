"""How a node with `--name` finds its cluster among `--peers`, and gets an id from it.

The node acts as an ordinary client of the other nodes. The leader checks each membership change as it checks
an operator's, so it refuses one that would leave no live majority.
"""

from __future__ import annotations

import asyncio
import contextlib
from ssl import SSLError
from typing import Final

import msgspec

from balsadb.errors import ProtocolError, UsageError
from balsadb.kv.protocol.batch import FORMAT_VERSION
from balsadb.kv.protocol.reply import ErrorReply, Reply
from balsadb.raft.types import NodeId
from balsadb.server.config import ServeConfig
from balsadb.server.peers import joining
from balsadb.server.peers.calls import Calls
from balsadb.server.peers.client_ports import ClientPorts
from balsadb.server.peers.trust import PeerTrust
from balsadb.server.telemetry.event_log import event_log
from balsadb.util.address import format_address, parse_address
from balsadb.wire.frame import PROTOCOL_VERSION, Hello

ASK_SECONDS: Final = 2.0
"""Timeout for the status of one peer."""
CHANGE_SECONDS: Final = 0.5
"""How long to wait for the refusal of a membership change. Its success shows in the next status."""
PAUSE_SECONDS: Final = 0.5
NO_ID_YET: Final = 2**31 - 1
"""The id in the handshake of a node that has none. No member has it, so no peer records it."""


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


class Discovery:
    """Asks the nodes in `--peers` about their cluster."""

    pause_seconds = PAUSE_SECONDS
    nowhere = "none of --peers belongs to a cluster yet"

    def __init__(self, config: ServeConfig, ports: ClientPorts) -> None:
        self._config, self._ports = config, ports
        port = parse_address(config.listen)[1]
        self._servers = [format_address(peer, port) for peer in config.peers if peer != config.name]
        self._called = config.name or config.peer_address
        self._said: set[str] = set()
        self.waits_for = "looking for the cluster"
        """The latest new reason for waiting."""

    async def look(self) -> View | None:
        """Return the most reliable view of a peer that belongs to a cluster, or None if none answers."""
        views = await asyncio.gather(*map(self._view, self._servers))
        return max(filter(None, views), key=lambda view: (view.serves, view.leads), default=None)

    async def find(self) -> View:
        """Wait until a peer belongs to a cluster, and return its view."""
        while (view := await self.look()) is None:
            self.tell(self.nowhere)
            await asyncio.sleep(PAUSE_SECONDS)
        return view

    async def claim(self, trust: PeerTrust) -> tuple[NodeId, str]:
        """Have a new id added at this node's address; return it and the client address of a member.

        A former member at this address is removed first. The id is added before the node uses it, since
        several new nodes may choose the same one.
        """
        config, claimed = self._config, set[NodeId]()
        while True:
            view = await self.find()
            there = view.members.get(config.peer_address)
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
            await asyncio.sleep(self.pause_seconds)

    def _choose_id(self, view: View) -> NodeId:
        return max((*view.members.values(), *view.removed)) + 1

    async def _add(self, view: View, node: NodeId) -> None:
        await self._change(view, "ADD", str(node), self._config.peer_address, self._config.advertise)

    async def _replace(self, view: View, node: NodeId) -> None:
        self.tell(f"node {node} had the name {self._called} and is gone; this node replaces it")
        await self._change(view, "REMOVE", str(node))

    def is_referred(self, view: View, cluster_id: bytes) -> bool:
        """Tell whether this node must leave the cluster with that id for the one in view."""
        return False

    def tell_no_leader(self, view: View) -> None:
        """Log why this node can't join, and what an operator can do."""
        self.tell(
            f"this node has no data, and the cluster at {view.server} has no leader that could add it. Start "
            "the other nodes. If the disks of a majority are lost, run balsadb recover on a surviving node, "
            "or restore a backup"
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
                store_id=bytes(16),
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
            async with asyncio.timeout(CHANGE_SECONDS):
                reply = await self._ask(view.server, *words)
            if isinstance(reply, ErrorReply):
                self.tell(reply.text.decode(errors="replace"))

    async def _view(self, server: str) -> View | None:
        try:
            async with asyncio.timeout(ASK_SECONDS):
                status = joining.fields(await self._ask(server, "STATUS"))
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
            )
        except (SSLError, UsageError) as error:
            self.tell(f"{server}: {joining.why(error)}")
        except (OSError, ProtocolError, KeyError):
            pass  # normal while nodes start
        return None

    async def _ask(self, server: str, *words: str) -> Reply:
        command = [b"RAFT", *(word.encode() for word in words)]
        return await joining.ask(server, command, self._ports)
