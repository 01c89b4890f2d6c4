"""What the commands may know about the node that answers them.

The handlers see the node only through `NodeView`, so that they can be tested without a node and the node
can change without them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol

import msgspec

from balsadb.kv.protocol.reply import ErrorReply, Reply
from balsadb.raft.types import NO_NODE, Configuration, Index, Millis, NodeId, Term
from balsadb.server.clients.context.client_state import ClientState

if TYPE_CHECKING:
    from balsadb.server.clients.context.settings import Settings
    from balsadb.server.clients.services.hotkeys import KeyFrequency
    from balsadb.server.clients.services.monitors import Monitors
    from balsadb.server.clients.services.pause import Pause
    from balsadb.server.clients.services.slow_log import SlowLog
    from balsadb.server.clients.services.subscriptions import Subscriptions
    from balsadb.server.clients.services.tracking import Tracking
    from balsadb.server.telemetry.counters import CommandCounts


class NodeStatus(msgspec.Struct, frozen=True, kw_only=True):
    """A node at one moment. Fields without a default must be given; the others may be added as they come."""

    id: NodeId
    """This node."""
    role: str
    """leader, follower, candidate or pre-candidate. Whether it is a learner follows from `configuration`."""
    term: Term
    """Current term."""
    leader: NodeId
    """Leader of the current term as far as this node knows; `NO_NODE` during an election."""
    configuration: Configuration
    """The members of the cluster. `client_address` of a member is empty until that member has said it."""
    client_address: str
    """host:port that clients of this node are told (`--advertise`, else `--listen`)."""
    commit_index: Index
    applied_index: Index
    first_index: Index
    """First index present in the log; last_index + 1 when the log is empty."""
    last_index: Index
    last_term: Term = 0
    """Term of the last entry: with `last_index` it says which of two logs is the longer one."""
    durable_index: Index = 0
    """Last index known to be on this node's disk."""
    snapshot_index: Index = 0
    """Index of the newest snapshot; 0 when there is none."""
    last_leader: NodeId = NO_NODE
    """The leader known last, kept through elections; `NO_NODE` only before the first one was heard of."""
    peer_address: str = ""
    """host:port on which other servers reach this node."""
    http_address: str = ""
    """host:port at which the HTTP port listens; empty: there is none."""
    master_names: tuple[bytes, ...] = (b"mymaster",)
    """Names of the one master that clients of Redis Sentinel find here."""
    cluster_id: str = ""
    """The cluster's id as hex digits; empty until the first leader has drawn it."""
    connected: frozenset[NodeId] | None = None
    """Peers with an open connection to this node; None when that is not known."""
    matched: Mapping[NodeId, Index] = {}
    """On a leader: how far each follower's log is known to agree. Empty elsewhere."""
    loading: bool = False
    """True until the log found at start has been applied."""
    ready: bool = True
    """True when this node can serve (what /readyz says)."""
    admitted: bool = True
    """False while this node's directory may not vote: another one may have voted under its id (rule W5)."""
    unready: str | None = None
    """Why it can't; None when it can."""
    keys: int = 0
    """Keys in the database; a key that was overwritten lately without being read may count twice."""
    keys_by_database: tuple[int, ...] = ()
    """The same for each database."""
    keys_by_type: Mapping[str, int] = {}
    """The same for each type."""
    programs: tuple[int, int, int] = (0, 0, 0)
    """Scripts, libraries and functions that are known."""
    log_time_ms: Millis = 0
    """Log time: the database's only clock. 0 before the first entry."""
    alarms: int = 0
    """Entries that were applied as no-ops because their payload was malformed (rule S4). Should be 0."""
    copies: tuple[NodeId, ...] = ()
    """Nodes of which a second process, with a copy of the data directory, was sent away lately (rule W5)."""
    uptime_ms: Millis = 0
    """How long this process runs."""
    boot: int = 0
    """Counts the starts of this node on its data directory."""
    stale_ms: Millis | None = None
    """How old what a READONLY read sees may be, at most; None when that is not known."""
    stale_limit_ms: Millis = 0
    """READONLY reads are refused when it may be older than this."""
    connections_received: int = 0
    """Client connections accepted since the start."""
    commands_processed: int = 0
    """Client commands answered since the start."""


class IdleLimit(Protocol):
    """How long a client may be silent. `Sweeper` says more."""

    idle_ms_max: int

    def close_idle(self, idle_ms_max: int, /) -> None: ...


class RegistryView(Protocol):
    """What the commands need of the `ClientRegistry`, which says what each of these is."""

    clients_max: int
    counts: CommandCounts
    monitors: Monitors
    pause: Pause
    slow_log: SlowLog
    subscriptions: Subscriptions
    tracking: Tracking
    uses: KeyFrequency

    @property
    def sweeper(self) -> IdleLimit: ...

    def clients(self) -> Sequence[ClientState]: ...

    def unblock_client(self, client: int, refusal: ErrorReply | None) -> bool: ...

    def count_copies(self, client: int, argv: list[bytes]) -> Reply: ...

    def resume(self) -> None: ...

    def may_give(self, client: ClientState, argv: list[bytes]) -> bool: ...

    def has_user(self, name: bytes) -> bool: ...

    def forget(self, client: ClientState) -> None: ...

    def kill(self, clients: Iterable[ClientState], asker: ClientState) -> None: ...


class NodeView(Protocol):
    """The node, as commands see it. All methods are quick; those named after a deed do it."""

    def status(self) -> NodeStatus:
        """Return the node's present state."""
        ...

    def figures(self) -> Mapping[str, Any]:
        """Return how fast, how large and how full the node is, under the names that RAFT STATUS shows."""
        ...

    def silent_ms(self) -> Mapping[NodeId, Millis | None]:
        """Return for how long each other member was not known to be there; None: not since the start."""
        ...

    @property
    def registry(self) -> RegistryView:
        """All connections of the node, and what operators want to know of them."""
        ...

    def memory(self) -> Mapping[str, int]:
        """Return for what the node uses its memory, in bytes, by the names of MEMORY STATS."""
        ...

    def tallies(self) -> Mapping[str, int]:
        """Return figures that INFO shows, by its names."""
        ...

    @property
    def settings(self) -> Settings:
        """Settings of Redis that are kept for CONFIG GET."""
        ...

    @property
    def events(self) -> int:
        """Classes of keyspace events that clients want to hear of (`kv.protocol.event_classes`)."""
        ...

    @property
    def waited_keys(self) -> tuple[int, int]:
        """For how many keys commands wait, and for how many of them one does that needs it to stay."""
        ...

    @property
    def waiting(self) -> int:
        """Commands that wait until a key has something for them."""
        ...

    def keys(self) -> Iterable[bytes]:
        """Iterate over the keys of the applied state. Used only while they are few, see `cluster.py`."""
        ...

    def take_snapshot(self) -> None:
        """Make the state durable soon, and let the log before it go."""
        ...

    def wall_ms(self) -> Millis:
        """Return the wall clock in milliseconds since the Unix epoch."""
        ...

    def wall_us(self) -> int:
        """Return the wall clock in microseconds since the Unix epoch."""
        ...
