"""What a server may know of its replica's Raft node and state machine."""

from __future__ import annotations

from collections.abc import Collection

from balsadb.kv.apply.acl import Users
from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.statistics import Statistics
from balsadb.kv.protocol.features import Features
from balsadb.kv.state.cluster_settings import ClusterSettings
from balsadb.kv.state.ownership import Ownership
from balsadb.raft.node import Node, Role
from balsadb.raft.types import Configuration, Index, NodeId


class ReplicaView:
    """Facts for the server's decisions. Only its reports, in `server/status/`, look deeper."""

    __slots__ = ("_machine", "_node", "id")

    def __init__(self, node: Node, machine: StateMachine) -> None:
        self._node = node
        self._machine = machine
        self.id = node.id

    # --------------------------------------------------------------------- Raft

    @property
    def leader(self) -> NodeId:
        """The leader; `NO_NODE` if none is known."""
        return self._node.leader

    @property
    def is_leader(self) -> bool:
        """Tell whether this node leads."""
        return self._node.role is Role.LEADER

    @property
    def eligible(self) -> bool:
        """Tell whether this node may vote and campaign (rule W5)."""
        return self._node.eligible

    @property
    def latest_configuration(self) -> Configuration:
        """The newest configuration in the log, even if it is not committed."""
        return self._node.configuration

    @property
    def gone(self) -> Collection[NodeId]:
        """The nodes that were removed."""
        return self._node.gone

    @property
    def first_index(self) -> Index:
        """The index of the log's first entry."""
        return self._node.first_index

    def is_behind(self, index: Index) -> bool:
        """Tell whether a snapshot at `index` would be news, or this node has asked for one."""
        return index > self._machine.applied_index or self._node.core.wanted_index != 0

    def wants_snapshot(self, index: Index) -> bool:
        """Tell whether Raft would install a snapshot at `index`."""
        return self._node.core.wants(index)

    # ------------------------------------------------------------ state machine

    @property
    def applied_index(self) -> Index:
        """The index of the last entry applied."""
        return self._machine.applied_index

    @property
    def features(self) -> Features:
        """The cluster's feature level and its behaviors."""
        return self._machine.features

    @property
    def settings(self) -> ClusterSettings:
        """The settings that CONFIG SET changes for the whole cluster."""
        return self._machine.state.settings

    @property
    def shards(self) -> Ownership:
        """The shard map, and the databases that this shard serves."""
        return self._machine.state.shards

    @property
    def event_classes(self) -> int:
        """The enabled classes of keyspace notifications."""
        return self._machine.state.classes

    @property
    def users(self) -> Users:
        """The users against which clients authenticate."""
        return self._machine.users

    @property
    def statistics(self) -> Statistics:
        """Counts of keys, pages and parts."""
        return self._machine.statistics

    @property
    def changed_bytes(self) -> int:
        """Bytes written since the newest checkpoint."""
        return self._machine.changed_bytes

    @property
    def progress(self) -> tuple[int, int, int]:
        """A value that changes while an entry is slow, and not while it is stuck."""
        return self._machine.progress

    def may_batch(self, argv: list[bytes]) -> bool:
        """Tell whether a script is known to be fast, and may share a request with later commands."""
        return not self._machine.takes_long([argv])

    def scan_cursor(self, key: bytes) -> int:
        """Return the cursor with which a SCAN on this node begins at `key`."""
        return self._machine.state.cursors.cursor(key)
