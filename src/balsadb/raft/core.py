"""The Raft state of one node, shared by the functions of the other modules in this package.

`Node` (node.py) is the public interface to this state. Only `transitions.py` changes the role, `Core.state`.
"""

from __future__ import annotations

from random import Random
from typing import Final

from balsadb.errors import InvariantError
from balsadb.raft.clock import HeardTime
from balsadb.raft.configuration import ConfigurationLog, decode_configuration
from balsadb.raft.durability import Durability
from balsadb.raft.entry import payload_of
from balsadb.raft.lease import Promise
from balsadb.raft.log import Log
from balsadb.raft.messages import ChangeResponse, Message
from balsadb.raft.options import Options, Recovered
from balsadb.raft.quorum import Halves, halves_of
from balsadb.raft.ready import Fetch, LogStart, ReadState
from balsadb.raft.roles import Candidate, Follower, Leader, PreCandidate
from balsadb.raft.types import NO_NODE, Configuration, Entry, EntryKind, Index, Millis, NodeId, Term

type RoleState = Follower | PreCandidate | Candidate | Leader

STANDBY_TIMEOUTS: Final = 4
"""A standby, and a node that expects its answer, wait this many election timeouts longer (rule M7)."""


class Core:
    """One node's Raft state. Its methods keep the fields consistent; the protocol is in other modules."""

    def __init__(
        self,
        node_id: NodeId,
        initial: Configuration,
        recovered: Recovered,
        options: Options,
        random: Random,
        wall_ms: Millis,
        applied: Index,
        boot: int,
    ) -> None:
        """Build the state of a follower from what storage recovered."""
        options.validate()
        self.id: NodeId = node_id
        self.options = options
        self.random = random
        self.boot = boot
        self.eligible = True
        """False if the node may have lost its data: it then doesn't vote, campaign or acknowledge as a voter
        (rule W5).

        Set by the driver.
        """
        self.told_removed = False
        """True when another node has said that this one was removed (rule M1)."""
        self.installing = False
        """True while a snapshot is being installed, during which the node does not campaign."""
        self.term: Term = recovered.hard_state.term
        """Latest term seen; perhaps not yet durable."""
        self.vote: NodeId = recovered.hard_state.vote
        """The candidate that has this node's vote in `term`."""
        self.log = Log(recovered, max(applied, recovered.first_index - 1), options.cache_bytes_max)
        self.stateless = applied < self.log.base_index
        """True if the state machine is behind the start of the compacted log, and so needs a snapshot.

        The log is intact, so the node votes and acknowledges, but it neither applies nor campaigns (rule W5).
        """
        self.disk = Durability(self.log, recovered.hard_state)
        self.configurations = ConfigurationLog(0, initial)
        self.configuration: Configuration = initial
        """The configuration in force: that of the newest MEMBERSHIP entry, committed or not."""
        self.halves: Halves = halves_of(initial)
        self.now = 0
        """Ticks since the start."""
        self.contact = 0
        """The last tick at which messages passed both ways between this node and a leader or, on a leader, a
        quorum (rule M5)."""
        self.wall_ms = wall_ms
        """The wall clock, as last passed in by the driver. Log time does not follow its jumps (rule S6)."""
        self.steady_ms: Millis = wall_ms
        """The monotonic clock, as last passed in by the driver."""
        self.heard_time = HeardTime()
        self.ahead_ms = 0
        """Log time minus the voters' median wall clock, as recorded in the applied log (rule S6)."""
        self.clients_wait = False
        """True while this node has subscribers, tracking clients or blocked clients (rule P7)."""
        self.promise = Promise(options.promise_ms, self.term > 0)
        self.outbox: list[Message] = []
        self.reads_ready: list[ReadState] = []
        self.reads_dropped: list[int] = []
        self.fetches: list[Fetch] = []
        self.snapshots: list[tuple[NodeId, Index]] = []
        """Followers that need a snapshot, each with the minimum index that it must cover."""
        self.answers: list[ChangeResponse] = []
        """Responses to the membership change requests made on this node."""
        self.read_counter = 0
        """Counter of this node's ReadIndex requests; a value is never reused within a boot (rule R3)."""
        self.handed_index: Index = self.log.applied_index
        """Index of the last committed entry that was handed to the driver to be applied."""
        self.wanted_index: Index = 0
        """Minimum index of the snapshot that this node wants to replace its faulty state; 0 for none."""
        self.apply_fetch: Fetch | None = None
        """The WAL read in flight for entries that are to be applied."""
        self.apply_fetched: tuple[Entry, ...] = ()
        """Entries read back from the WAL and not yet handed out."""
        if self.term < self.log.last_term:
            raise InvariantError(f"recovered term {self.term} is below the log's last {self.log.last_term}")
        for entry in recovered.memberships:
            self.configurations.append(entry.index, decode_configuration(payload_of(entry)))
        self.configurations.committed(self.log.commit_index)
        # A starting node knows no leader, so it campaigns after about half an election timeout (rule M3).
        # That is long enough to get a heartbeat from a live leader, or to be rejected by peers that have
        # formed a new cluster without this node after losing their majority (rule M4).
        # A standby that has taken over is far away, so its rejection takes longer (rule M7).
        patience = options.election_ticks // 2 + self.short_ticks()
        if self.configurations.current.standbys:
            patience += STANDBY_TIMEOUTS * options.election_ticks
        self.state: RoleState = Follower(NO_NODE, self.log.commit_index, patience, options.election_ticks)
        self.adopt_configuration()

    # ------------------------------------------------------------------- small

    def tell_time(self, wall_ms: Millis, steady_ms: Millis | None) -> None:
        """Set the wall clock and the monotonic clock. If `steady_ms` is None, `wall_ms` is used for both."""
        self.wall_ms = wall_ms
        self.steady_ms = wall_ms if steady_ms is None else steady_ms

    def random_ticks(self) -> int:
        """Return the random part of an election timeout, which avoids split votes (Raft paper, 5.2)."""
        return self.random.randrange(self.options.election_ticks)

    def short_ticks(self) -> int:
        """Return a short random election delay, used after the leader's connection is lost (rule M3)."""
        return self.random.randint(1, self.options.lost_ticks_max)

    @property
    def removed(self) -> bool:
        """Tell whether this node's removal is committed. A removed id is never reused (rule P5)."""
        return self.told_removed or self.id in self.configurations.gone

    def may_campaign(self) -> bool:
        """Tell whether this node may campaign. Learners, ineligible and removed nodes can't (M1, M3, W5)."""
        busy = self.installing or self.stateless
        return self.eligible and not busy and not self.removed and self.configurations.may_vote(self.id)

    def may_grant(self) -> bool:
        """Tell whether this node may grant votes (rules M1, W5)."""
        return self.eligible and not self.removed

    def may_acknowledge(self) -> bool:
        """Tell whether this node may send acknowledgements: its term is durable, and it has lost no data.

        A voter that is not `eligible` may have forgotten a vote for a newer leader. Its acknowledgement could
        complete an old leader's majority, so it sends none (rule W5). A learner may acknowledge even then,
        since it counts toward no majority.

        After a snapshot install that discarded the log, nothing is acknowledged until the new log start is
        durable. Otherwise, if the snapshot were then lost, the node could restart from its old log, which
        looks complete, and not notice that it lacks acknowledged entries.
        """
        disk = self.disk
        return (
            disk.term == self.term
            and not disk.restarting
            and (self.eligible or not self.configurations.may_vote(self.id))
        )

    def hold(self, message: Message) -> None:
        """Send a message once the current term, vote and log are durable on this node."""
        if not self.disk.hold(message, self.term, self.vote):
            self.outbox.append(message)

    # --------------------------------------------------------------------- log

    def append(self, entry: Entry) -> None:
        """Append an entry to the log. The configuration of a MEMBERSHIP entry takes effect at once."""
        self.log.append(entry)
        if entry.kind is EntryKind.MEMBERSHIP:
            self.configurations.append(entry.index, decode_configuration(payload_of(entry)))
            self.adopt_configuration()

    def truncate(self, first: Index) -> None:
        """Remove a suffix that conflicts with the leader's log."""
        self.log.truncate(first)
        self.disk.truncated()
        if self.configurations.truncate(first):
            self.adopt_configuration()

    def compact(self, index: Index) -> None:
        """Compact the log up to `index`, which a durable checkpoint covers (thesis 5.1)."""
        term = self.log.term_at(index)
        self.log.compact(index)
        self.disk.start_at(LogStart(index, term, True))

    def restore(self, index: Index, term: Term, time_ms: Millis, configuration: Configuration) -> None:
        """Continue from an installed snapshot (rule C4).

        If the log contains the snapshot's last entry, the entries after it stay (Raft paper, figure 13).
        Otherwise the whole log is discarded: it is shorter than the snapshot, or conflicts with it.
        """
        log = self.log
        if log.term_at(index) == term:
            if index > log.commit_index:
                self.commit_to(index)
            log.applied_index = index
            self.configurations.rebase(index, configuration)
            self.adopt_configuration()
            if log.base_index < index <= log.durable_index:
                self.compact(index)
        else:
            log.restart(index, term, time_ms)
            self.configurations = ConfigurationLog(index, configuration)
            self.adopt_configuration()
            self.disk.start_at(LogStart(index, term, False))
        self.handed_index = index
        self.apply_fetch, self.apply_fetched = None, ()
        self.installing = self.stateless = False
        self.wanted_index = 0

    def wants(self, index: Index) -> bool:
        """Tell whether this node should install a snapshot at `index`."""
        if self.wanted_index:
            return index >= max(self.wanted_index, self.log.applied_index)
        return index >= self.log.base_index if self.stateless else index > self.log.applied_index

    def adopt_configuration(self) -> None:
        """Update the quorum sets and, on a leader, the tracked followers to the configuration in force."""
        self.configuration = self.configurations.current
        self.halves = halves_of(self.configuration)
        if isinstance(self.state, Leader):
            self.state.adopt(self.configuration, self.log.last_index + 1, self.now)

    def commit_to(self, index: Index) -> None:
        """Advance the commit index."""
        log = self.log
        if not log.commit_index < index <= log.last_index:
            raise InvariantError(
                f"commit index can't move from {log.commit_index} to {index}; last index {log.last_index}"
            )
        log.commit_index = index
        self.configurations.committed(index)
