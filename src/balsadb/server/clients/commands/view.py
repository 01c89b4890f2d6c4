"""The interface through which local commands see their node.

The handlers see the node only through `NodeView`, so that they can be tested without a node and the node
can change without them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

import msgspec

from balsadb.kv.state.ownership import Crossings, Ownership, SlotTraffic
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.raft.types import NO_NODE, Configuration, Index, Millis, NodeId, Term
from balsadb.server.clients.context.client_state import ClientState

if TYPE_CHECKING:
    from balsadb.kv.state.cluster_settings import ClusterSettings
    from balsadb.replica.replica import Replica
    from balsadb.server.clients.context.settings import Settings
    from balsadb.server.clients.services.acl_log import AclLog
    from balsadb.server.clients.services.hotkeys import KeyFrequency
    from balsadb.server.clients.services.monitors import Monitors
    from balsadb.server.clients.services.pause import Pause
    from balsadb.server.clients.services.positions import Positions
    from balsadb.server.clients.services.slow_log import SlowLog
    from balsadb.server.clients.services.subscriber_counts import SubscriberCounts
    from balsadb.server.clients.services.subscriptions import Subscriptions
    from balsadb.server.clients.services.tracking import Tracking
    from balsadb.server.runtime.clock import Clocks
    from balsadb.server.telemetry.counters import CommandCounts
    from balsadb.shards.broadcasts import Broadcasts
    from balsadb.shards.liveness import Liveness


class NodeStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A node's status at one moment."""

    id: NodeId
    """This node's id."""
    role: str
    """leader, follower, candidate or pre-candidate. A learner is a follower here; see `configuration`."""
    term: Term
    """Current term."""
    leader: NodeId
    """Leader of the current term as far as this node knows; `NO_NODE` during an election."""
    configuration: Configuration
    """The members of the cluster. A member's `client_address` is empty until the member has announced it."""
    client_address: str
    """host:port that is advertised to clients (`--advertise`, else `--listen`)."""
    commit_index: Index
    applied_index: Index
    first_index: Index
    """First index present in the log; last_index + 1 when the log is empty."""
    last_index: Index
    last_term: Term = 0
    """Term of the last entry: with `last_index` it decides which of two logs is more up to date."""
    durable_index: Index = 0
    """Last index known to be on this node's disk."""
    snapshot_index: Index = 0
    """Log index of the last durable checkpoint; 0 if there is none."""
    last_leader: NodeId = NO_NODE
    """The last known leader, which stays set during elections; `NO_NODE` until this node has seen a
    leader."""
    standby_lags: Mapping[NodeId, int] = {}
    """By how many milliseconds each standby is behind at most, if that is known."""
    peer_address: str = ""
    """host:port on which other servers reach this node."""
    http_address: str = ""
    """host:port of the HTTP port; empty if the node has no HTTP port."""
    master_names: tuple[bytes, ...] = (b"mymaster",)
    """The master names under which Sentinel clients find this cluster (`--master-names`)."""
    sentinel_port: int = 0
    """The port of `--sentinel-listen`; 0 if there is none."""
    cluster_enabled: bool = True
    """Whether clients are told that this is a Redis Cluster (`--cluster-enabled`)."""
    unix_socket: tuple[str, int] = ("", 0)
    """The path and the permissions of the Unix socket; the path is empty if there is none."""
    cluster_id: str = ""
    """The cluster's id as hex digits; empty until the first leader has generated it."""
    connected: frozenset[NodeId] | None = None
    """Peers with an open connection to this node; None when that is not known."""
    matched: Mapping[NodeId, Index] = {}
    """On a leader, the match index of each follower. Empty on other nodes."""
    loading: bool = False
    """True until the node has replayed the log that it found at startup."""
    ready: bool = True
    """True when this node can serve (what /readyz says)."""
    admitted: bool = True
    """False while this node is barred from voting, because it might have cast votes that were lost with an
    earlier data directory (rule W5)."""
    unready: str | None = None
    """Why the node is not ready; None when it is."""
    keys: int = 0
    """Estimated number of keys. A key may count twice if it was recently overwritten without a lookup of its
    old value."""
    keys_by_database: tuple[int, ...] = ()
    """Number of keys in each database."""
    expiring_by_database: tuple[int, ...] = ()
    """Number of keys with a TTL in each database."""
    bytes_by_database: tuple[int, ...] = ()
    """Size of each database as `maxmemory` counts it; empty while the cluster has no memory limit."""
    is_measuring: bool = False
    """True while some keys are missing from those two."""
    keys_by_type: Mapping[str, int] = {}
    """Number of keys of each type."""
    programs: tuple[int, int, int] = (0, 0, 0)
    """Numbers of cached scripts, libraries and functions."""
    log_time_ms: Millis = 0
    """Log time: the database's only clock. 0 before the first entry."""
    alarms: int = 0
    """Entries that were applied as no-ops because their payload was malformed (rule S4). Should be 0."""
    copies: tuple[NodeId, ...] = ()
    """Nodes that recently ran twice: a second process with a copy of the node's data directory tried to
    connect and was rejected (rule W5)."""
    uptime_ms: Millis = 0
    """Time since this process started."""
    run_id: str = ""
    """40 random hex digits that identify this process."""
    boot: int = 0
    """Counts the starts of this node on its data directory."""
    stale_ms: Millis | None = None
    """Upper bound on the staleness of a READONLY read; None when it is unknown."""
    stale_limit_ms: Millis = 0
    """READONLY reads are rejected when their staleness may exceed this."""
    connections_received: int = 0
    """Client connections accepted since the start."""
    commands_processed: int = 0
    """Number of client commands received since startup."""


class IdleLimit(Protocol):
    """The idle timeout, as `net.timeouts.Sweeper` implements it."""

    idle_ms_max: int

    def close_idle(self, idle_ms_max: int, /) -> None: ...


class HeartbeatSender(Protocol):
    """The heartbeats, as `net.heartbeats.Heartbeats` implements them."""

    def add(self, client: ClientState, /) -> bytes: ...


class RegistryView(Protocol):
    """The part of `ClientRegistry` that command handlers use. See that class for the documentation."""

    acl_log: AclLog
    clients_max: int
    counts: CommandCounts
    monitors: Monitors
    pause: Pause
    positions: Positions
    slow_log: SlowLog
    subscribers: SubscriberCounts
    subscriptions: Subscriptions
    tracking: Tracking
    key_frequency: KeyFrequency

    @property
    def sweeper(self) -> IdleLimit: ...

    @property
    def heartbeats(self) -> HeartbeatSender: ...

    @property
    def replica(self) -> Replica: ...

    @property
    def clock(self) -> Clocks: ...

    def clients(self) -> Sequence[ClientState]: ...

    def find(self, client: int) -> ClientState | None: ...

    def unblock_client(self, client: int, refusal: ErrorReply | None) -> bool: ...

    def count_copies(self, client: int, argv: list[bytes]) -> Reply: ...

    def resume(self) -> None: ...

    def may_run(self, client: ClientState, argv: list[bytes]) -> bool: ...

    def has_user(self, name: bytes) -> bool: ...

    def forget(self, client: ClientState) -> None: ...

    def kill(self, clients: Iterable[ClientState], asker: ClientState) -> None: ...


class ShardView(Protocol):
    """The part of `server.sharding.Sharding` that command handlers use."""

    broadcasts: Broadcasts
    liveness: Liveness

    @property
    def ownership(self) -> Ownership: ...

    @property
    def crossings(self) -> Crossings: ...

    @property
    def slot_traffic(self) -> SlotTraffic: ...

    @property
    def refusal(self) -> ErrorReply | None: ...

    def directory(self) -> Reply: ...

    def lineage(self) -> Reply: ...

    def report(self) -> bytes: ...


class NodeView(Protocol):
    """The node as commands see it. No method blocks."""

    def status(self) -> NodeStatus:
        """Return the node's current status."""
        ...

    def figures(self) -> Mapping[str, Any]:
        """Return the latency, size and disk usage metrics of RAFT STATUS, by field name."""
        ...

    def silent_ms(self) -> Mapping[NodeId, Millis | None]:
        """Return the time since each other member was last seen; None for one not seen since startup."""
        ...

    @property
    def shards(self) -> ShardView:
        """The shards, and the databases that this one serves."""
        ...

    @property
    def registry(self) -> RegistryView:
        """The node's client connections, with their subscriptions, key tracking, monitors and slow log."""
        ...

    def memory(self) -> Mapping[str, int]:
        """Return the node's memory use in bytes, under the names of MEMORY STATS."""
        ...

    def report(self, whole: bool) -> bytes:
        """Return what another node's dashboard shows of this one, with the `whole` history or without."""
        ...

    def tallies(self) -> Mapping[str, int]:
        """Return the counters that INFO shows, by field name."""
        ...

    @property
    def settings(self) -> Settings:
        """The Redis settings that have no effect here and are stored only for CONFIG GET."""
        ...

    @property
    def level(self) -> int:
        """The cluster's feature level (`kv.protocol.features`)."""
        ...

    @property
    def is_crowded(self) -> bool:
        """Whether the node has too many long reads to take more of them between writes."""
        ...

    def may_batch(self, argv: list[bytes]) -> bool:
        """Tell whether a script command is quick enough to share a request with the commands after it."""
        ...

    @property
    def events(self) -> int:
        """The enabled classes of keyspace notifications (`kv.protocol.event_classes`)."""
        ...

    @property
    def cluster_settings(self) -> ClusterSettings:
        """The settings that CONFIG SET changes for the whole cluster."""
        ...

    @property
    def waited_keys(self) -> tuple[int, int]:
        """Number of keys that commands are blocked on, and how many of them unblock a command if deleted."""
        ...

    @property
    def waiting(self) -> int:
        """The number of blocked commands."""
        ...

    def keys(self) -> Iterable[bytes]:
        """Iterate over the keys of the applied state. Callers first check `cluster.SCANNED_KEYS_MAX`."""
        ...

    def take_snapshot(self) -> None:
        """Start a checkpoint soon, and then compact the log up to it."""
        ...

    def take_backup(self) -> bool:
        """Start a backup soon. Return False if this node has no place for backups."""
        ...

    def wall_ms(self) -> Millis:
        """Return the wall clock in milliseconds since the Unix epoch."""
        ...

    def wall_us(self) -> int:
        """Return the wall clock in microseconds since the Unix epoch."""
        ...
