"""The four roles, each with only its own data (Raft paper, Figure 4).

    follower -> pre-candidate -> candidate -> leader
        ^____________|______________|__________|

Leaving a role discards its object, so no stale vote, progress or read outlives the role. All role changes are
in `transitions.py`.
"""

from __future__ import annotations

from collections import deque
from enum import Enum

from balsadb.raft.clock import LogClock
from balsadb.raft.lease import Lease
from balsadb.raft.progress import Progress
from balsadb.raft.types import NO_NODE, NUMBER_MAX, Configuration, Index, NodeId, Round


class Role(Enum):
    """Which role a node has."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class Follower:
    """The state of a follower, which receives entries from the leader if it knows one."""

    __slots__ = (
        "ack_due",
        "acked",
        "deadline",
        "elapsed",
        "hurry_until",
        "is_promise_asked",
        "leader",
        "leader_commit",
        "matches",
        "read_wait",
        "reads_sent",
        "reads_unsent",
        "round_acked",
        "round_due",
        "round_echo",
        "round_seen",
        "unheard",
        "verified",
    )
    role = Role.FOLLOWER

    def __init__(self, leader: NodeId, verified: Index, deadline: int, hurry_until: int) -> None:
        """Start following. Pass the commit index as `verified`: committed entries match any leader's log."""
        self.leader = leader
        """The leader of the term; `NO_NODE` when unknown."""
        self.elapsed = 0
        """Ticks since the leader was heard, or since a vote was granted."""
        self.deadline = deadline
        """Election timeout in ticks: the node campaigns when `elapsed` reaches it."""
        self.hurry_until = hurry_until
        """Tick at which a fast failover ends (rule M3); 0 if none is in progress. Until then, a rejected
        pre-vote is retried after a short delay."""
        self.unheard = -1
        """`Heartbeat.unheard` of this leader's latest heartbeat; -1 before the first."""
        self.verified: Index = verified
        """The log is known to match the leader's up to this index, but may not be durable that far."""
        self.leader_commit: Index = 0
        """Highest commit index received from this term's leader."""
        self.matches: dict[NodeId, Index] = {}
        """The match index of each member, as reported by the leader."""
        self.acked: Index = -1
        """Highest index acknowledged to this leader; -1 for none."""
        self.ack_due = False
        """True if an `AppendResponse` must be sent."""
        self.round_seen: Round = 0
        """Newest ReadIndex round received from this leader."""
        self.round_acked: Round = 0
        """Newest ReadIndex round acknowledged to this leader."""
        self.round_due = False
        """True if a `RoundAck` must be sent."""
        self.is_promise_asked = False
        """True if the next `RoundAck` answers a heartbeat that asks for a promise (rule R7)."""
        self.round_echo: Index = 0
        """The value of `Heartbeat.sent` that the next `RoundAck` echoes."""
        self.reads_unsent: list[int] = []
        """Ids of the local reads that the next `ReadIndexRequest` will cover."""
        self.reads_sent: dict[int, tuple[int, list[int]]] = {}
        """ReadIndex requests in flight: request counter -> (tick when sent, ids of the reads)."""
        self.read_wait = 0
        """Ticks for which a response is awaited, if responses take longer than `read_retry_ticks` allows."""


class PreCandidate:
    """The state of a node that asks for pre-votes, which change no node's term (thesis 9.6)."""

    __slots__ = ("deadline", "elapsed", "hurry_until", "votes")
    role = Role.PRE_CANDIDATE
    leader: NodeId = NO_NODE

    def __init__(self, deadline: int, hurry_until: int) -> None:
        """Start a pre-vote round in which no voter has responded yet."""
        self.elapsed = 0
        self.deadline = deadline
        """Timeout in ticks: the pre-vote is repeated when `elapsed` reaches it."""
        self.hurry_until = hurry_until
        self.votes: dict[NodeId, bool] = {}
        """The pre-vote responses so far, by voter: True if granted."""


class Candidate:
    """The state of a candidate, which has raised its term and asks for votes (Raft paper, 5.2)."""

    __slots__ = ("deadline", "elapsed", "hurry_until", "offsets", "votes")
    role = Role.CANDIDATE
    leader: NodeId = NO_NODE

    def __init__(self, deadline: int, hurry_until: int) -> None:
        """Start without votes. The candidate's own vote counts once it is durable."""
        self.elapsed = 0
        self.deadline = deadline
        """Election timeout in ticks: the node starts a new pre-vote when `elapsed` reaches it."""
        self.hurry_until = hurry_until
        self.votes: dict[NodeId, bool] = {}
        """The vote responses so far, by voter: True if granted."""
        self.offsets: dict[NodeId, int] = {}
        """For each voter that granted its vote, its wall clock minus this node's monotonic clock (rule
        S6)."""


class PendingRead:
    """One read that waits for leadership to be confirmed."""

    __slots__ = ("boot", "counter", "index", "source")

    def __init__(self, source: NodeId, boot: int, counter: int, index: Index) -> None:
        """Create a pending read. `source`, `boot` and `counter` together identify it."""
        self.source = source
        """The requesting node. The request counts as that node's confirmation of the leader (rule R4)."""
        self.boot = boot
        self.counter = counter
        """The counter of a follower's `ReadIndexRequest`; for the leader's own read, its `context` id."""
        self.index = index
        """The read index, fixed at arrival (rule R1)."""


class Leader:
    """The state of a leader, which replicates its log and confirms reads."""

    __slots__ = (
        "clock",
        "dirty",
        "elapsed",
        "first_index",
        "handovers",
        "late_index",
        "late_round",
        "leader",
        "lease",
        "matches",
        "notify",
        "origins",
        "outstanding",
        "outstanding_bytes",
        "peers",
        "progress",
        "race_index",
        "race_round",
        "reads_count",
        "reads_pending",
        "reads_unsent",
        "round",
        "rounds",
        "to_spared",
        "transfer_to",
        "transfer_until",
    )
    role = Role.LEADER

    def __init__(self, node: NodeId, first_index: Index, origins_max: int) -> None:
        """Start leading a term whose first entry, the no-op, will be at `first_index`."""
        self.leader = node
        self.first_index = first_index
        """Index of the no-op that begins this term. No read index is below it (rule R1)."""
        self.elapsed = 0
        """Ticks since the last heartbeat."""
        self.dirty = True
        """True if there may be messages to send."""
        self.to_spared = False
        """True if the next `flush` also sends to the followers that are served once per tick
        (`thrifty.py`)."""
        self.race_index: Index = NUMBER_MAX
        self.race_round: Round = NUMBER_MAX
        """The leader finds the fastest quorum by sending to all followers from log index `race_index` and
        ReadIndex round `race_round` on (`thrifty.py`). `NUMBER_MAX` while no such measurement runs."""
        self.late_index: Index = 0
        self.late_round: Round = 0
        """The last index and ReadIndex round as of the previous tick. If either still lacks a quorum, the
        leader sends to all followers again (`thrifty.py`)."""
        self.progress: dict[NodeId, Progress] = {}
        """The replication progress of every other member."""
        self.peers: list[Progress] = []
        """The values of `progress`, sorted by id."""
        self.matches: dict[NodeId, Index] = {node: 0}
        """Match index of every member; this node's is its durable index."""
        self.rounds: dict[NodeId, Round] = {node: NUMBER_MAX}
        """Newest ReadIndex round acknowledged by each member. The leader counts as acknowledging all."""
        self.round: Round = 0
        """Newest ReadIndex round begun in this term (rule R2)."""
        self.reads_unsent: list[PendingRead] = []
        """Reads that wait for the next ReadIndex round to begin."""
        self.reads_pending: deque[tuple[Round, list[PendingRead]]] = deque()
        """Reads that wait for a quorum to acknowledge their round, as (round, reads), oldest first."""
        self.reads_count = 0
        """Total number of reads in `reads_unsent` and `reads_pending`."""
        self.origins: deque[tuple[Index, NodeId]] = deque(maxlen=origins_max)
        """(index, follower) pairs, ascending. Each follower is told at once when its index commits, because
        it proposed that entry or a read waits for it (rule P7)."""
        self.notify: set[NodeId] = set()
        """Nodes that must hear of the commit index at once."""
        self.outstanding: deque[tuple[Index, int]] = deque()
        """(index, bytes) of proposals not yet committed, durable and applied (rule B1)."""
        self.outstanding_bytes = 0
        self.transfer_to: NodeId = NO_NODE
        """Target of the leadership transfer, or `NO_NODE`. Proposals are rejected during a transfer."""
        self.transfer_until = 0
        """Tick at which the transfer is given up."""
        self.handovers = 0
        """Leadership transfers attempted because this leader is being removed."""
        self.clock = LogClock(0, 0, 0)
        self.lease = Lease()

    def adopt(self, configuration: Configuration, next_index: Index, now: int) -> None:
        """Track progress for exactly the members of `configuration`; probe new ones at `next_index`."""
        members = [node for node in configuration.everyone() if node != self.leader]
        progress: dict[NodeId, Progress] = {}
        for node in members:
            known = self.progress.get(node) or Progress(node, next_index, now, False)
            known.votes = configuration.is_voter(node)
            progress[node] = known
        self.progress = progress
        self.peers = list(progress.values())
        for numbers in (self.matches, self.rounds):
            for node in set(numbers) - {self.leader, *members}:
                del numbers[node]
        self.lease.until_ms = 0  # those who promised may be no quorum of the new members
        self.dirty = True

    def release(self, floor: Index) -> None:
        """Stop counting the proposals up to index `floor` toward `uncommitted_bytes_max` (rule B1)."""
        outstanding = self.outstanding
        while outstanding and outstanding[0][0] <= floor:
            self.outstanding_bytes -= outstanding.popleft()[1]
