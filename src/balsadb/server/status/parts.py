"""The components of a node, as its status and metrics see them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from balsadb.raft.types import NodeId
from balsadb.replica.replica import Replica
from balsadb.server.auth.credentials import Credentials
from balsadb.server.clients.commands.view import NodeView
from balsadb.server.clients.net.listener import Listener
from balsadb.server.clients.net.registry import ClientRegistry
from balsadb.server.peers.connections import Peers
from balsadb.server.peers.snapshots import SnapshotReceiver, SnapshotSender
from balsadb.server.runtime.checkpoints import CheckpointWriter
from balsadb.server.runtime.clock import Clock
from balsadb.server.runtime.disk_guard import DiskGuard
from balsadb.server.runtime.driver import Driver
from balsadb.server.runtime.process_memory import ProcessMemory
from balsadb.server.telemetry.incidents import Incidents
from balsadb.storage.wal.log import Wal


class Parts(NamedTuple):
    """The components of a node that metrics are read from."""

    view: NodeView
    driver: Driver
    replica: Replica
    wal: Wal
    checkpoints: CheckpointWriter
    listener: Listener
    registry: ClientRegistry
    peers: Peers
    sender: SnapshotSender
    receiver: SnapshotReceiver
    clock: Clock
    addresses: Mapping[NodeId, tuple[str, int]]
    """The peer addresses of the other members."""
    incidents: Incidents
    disk: DiskGuard
    cache_bytes: int
    credentials: Credentials
    memory: ProcessMemory
