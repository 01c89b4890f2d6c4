"""One Raft node: the public interface of this package.

Methods that take input change only memory. `ready` then says what to write, what to send, what to apply, and
which reads are confirmed. The driver calls `ready` when `has_ready` is true, and reports back with
`persisted`, `applied` and `fetched`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any, Final

from balsadb.errors import InvariantError, ProtocolError
from balsadb.raft import applying, election, following, handover, membership, reads, replication
from balsadb.raft.core import Core
from balsadb.raft.messages import (
    Append,
    AppendResponse,
    ChangeRequest,
    ChangeResponse,
    CommitAdvance,
    Heartbeat,
    Message,
    Propose,
    ProposeRejected,
    ReadIndexRequest,
    ReadIndexResponse,
    Removed,
    RoundAck,
    StateRequest,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from balsadb.raft.options import Options, Recovered
from balsadb.raft.ready import Fetch, Ready
from balsadb.raft.roles import Follower, Leader, Role
from balsadb.raft.transitions import become_follower
from balsadb.raft.types import NO_NODE, Configuration, Entry, EntryKind, Index, Member, Millis, NodeId, Term

__all__ = ["Node", "Options", "Recovered", "Role"]


class Node:
    """One server's Raft instance, which does no I/O itself."""

    def __init__(
        self,
        node_id: NodeId,
        initial: Configuration,
        recovered: Recovered,
        options: Options,
        random: Random,
        wall_ms: Millis,
        applied: Index = 0,
        boot: int = 0,
    ) -> None:
        """Start as a follower from what storage recovered.

        `initial` is the configuration before the first MEMBERSHIP entry. `applied` is the state machine's
        applied index; if it is before the start of the log, the node needs a snapshot (rule W5). `boot` must
        never have been used before with this node id (rule R3).
        """
        self.core = Core(node_id, initial, recovered, options, random, wall_ms, applied, boot)
        """The internal state, read-only, for `invariants.py`, tests, status pages and a turn's hot path."""
        self.id = node_id
        self.log = self.core.log
        """The log; callers must not modify it."""

    # ------------------------------------------------------------------- facts

    @property
    def term(self) -> Term:
        """Latest term seen."""
        return self.core.term

    @property
    def role(self) -> Role:
        """This node's current role."""
        return self.core.state.role

    @property
    def leader(self) -> NodeId:
        """The leader of the term as far as this node knows, or `NO_NODE`."""
        return self.core.state.leader

    @property
    def ticks_without_contact(self) -> int:
        """Ticks since messages passed both ways between this node and a leader or, as leader, a quorum."""
        return self.core.now - self.core.contact

    @property
    def commit_index(self) -> Index:
        """Index of the last entry that this node knows to be committed."""
        return self.log.commit_index

    @property
    def applied_index(self) -> Index:
        """Index of the last entry that the state machine has applied."""
        return self.log.applied_index

    @property
    def first_index(self) -> Index:
        """First index present in the log."""
        return self.log.first_index

    @property
    def last_index(self) -> Index:
        """Last index of the log, durable or not."""
        return self.log.last_index

    @property
    def durable_index(self) -> Index:
        """Index of the last entry that is durable on this node's disk."""
        return self.log.durable_index

    def matches(self) -> Mapping[NodeId, Index]:
        """Return each other member's match index if this node leads; otherwise an empty mapping."""
        state = self.core.state
        return {peer.id: peer.match for peer in state.peers} if isinstance(state, Leader) else {}

    def others_with(self, index: Index) -> int:
        """Return how many other nodes are known to have the log on disk up to `index`."""
        core = self.core
        state = core.state
        if isinstance(state, Leader):
            known = sum([peer.match >= index for peer in state.peers])
        elif isinstance(state, Follower):
            known = sum([match >= index and node != core.id for node, match in state.matches.items()])
        else:
            known = 0
        # A committed entry is durable on a majority, even if this node has not heard on which nodes.
        return max(known, len(core.configuration.voters) // 2) if index <= self.log.commit_index else known

    @property
    def stamp_ms(self) -> Millis:
        """On a leader, the log time that a new entry would get; on other nodes, that of the last entry."""
        core = self.core
        state = core.state
        return replication.stamp_now(core, state) if isinstance(state, Leader) else core.log.last_time_ms

    @property
    def time_ms(self) -> Millis:
        """The current log time: a leader's own, or another node's estimate from the heartbeats."""
        core = self.core
        if isinstance(core.state, Leader):
            return self.stamp_ms
        return core.heard_time.now_ms(core.steady_ms)

    @property
    def ahead_ms(self) -> int:
        """On a leader, log time minus the voters' median wall clock (rule S6); 0 on other nodes."""
        state = self.core.state
        return state.clock.offset - state.clock.true_offset if isinstance(state, Leader) else 0

    def note_ahead(self, ahead_ms: int) -> None:
        """Record how far log time is ahead of the voters' median wall clock, per the last RAFT.AHEAD.

        After an outage of all nodes, the new leader resumes log time at the wall clock plus `ahead_ms`.
        """
        self.core.ahead_ms = ahead_ms

    def note_waiting(self, waiting: bool) -> None:
        """Record whether this node has subscribers, tracking clients or blocked clients (rule P7)."""
        self.core.clients_wait = waiting

    def use_leases(self, is_on: bool) -> None:
        """Turn read leases on or off, at any time (rule R7)."""
        self.core.promise.leases_on = is_on

    def settle_time(self) -> None:
        """On a leader, step log time to the voters' median wall clock, unless that precedes the last entry.

        The step would change every TTL, so the driver calls this only while nothing has an expiry time.
        A step back would shorten the lag of a standby (rule M7).
        """
        core = self.core
        state = self.core.state
        if isinstance(state, Leader):
            least_ms = self.stamp_ms if core.configuration.standbys else core.log.last_time_ms
            if core.steady_ms + state.clock.true_offset >= least_ms:
                state.clock.offset = state.clock.true_offset

    @property
    def configuration(self) -> Configuration:
        """The configuration in force: the newest in the log, committed or not."""
        return self.core.configuration

    @property
    def removed(self) -> bool:
        """True when this node's removal is committed: it neither votes nor campaigns (rule M1)."""
        return self.core.removed

    @property
    def gone(self) -> tuple[NodeId, ...]:
        """Node ids whose removal is committed."""
        return self.core.configurations.gone

    def note_removed(self) -> None:
        """Note that another member has said that this node was removed."""
        self.core.told_removed = True

    @property
    def settled_configuration(self) -> Configuration:
        """The newest configuration that is known to be committed."""
        return self.core.configurations.settled

    @property
    def stateless(self) -> bool:
        """True while this node has lost its state and waits for a snapshot (rule W5)."""
        return self.core.stateless

    @property
    def eligible(self) -> bool:
        """False if the node may have lost data, and so must not vote, campaign or acknowledge (rule W5)."""
        return self.core.eligible

    @eligible.setter
    def eligible(self, eligible: bool) -> None:
        self.core.eligible = eligible

    # ------------------------------------------------------------------ inputs

    def tick(self, wall_ms: Millis, steady_ms: Millis | None = None) -> None:
        """Advance by one tick. The caller must first deliver the messages that have arrived (rule B3).

        `steady_ms` is a monotonic clock with an arbitrary zero. It keeps wall clock jumps out of log time
        (rule S6).
        """
        core = self.core
        core.tell_time(wall_ms, steady_ms)
        core.now += 1
        state = core.state
        if isinstance(state, Leader):
            if state.transfer_to != NO_NODE:
                handover.abort_if_overdue(core, state)
            replication.tick(core, state)
            if core.state is state:
                membership.tick(core, state)
            return
        if isinstance(state, Follower):
            following.note_contact(core, state)
            if state.reads_sent:
                reads.retry_requests(core, state)
            if core.stateless and state.leader != NO_NODE and core.now % core.options.state_retry_ticks == 0:
                base = core.log.base_index
                core.outbox.append(StateRequest(core.id, state.leader, core.term, base))
        election.tick(core, state)

    def tell_time(self, wall_ms: Millis, steady_ms: Millis | None = None) -> None:
        """Update the wall and monotonic clocks between ticks, for timestamping entries and reads."""
        self.core.tell_time(wall_ms, steady_ms)

    def step(self, message: Message, wall_ms: Millis, steady_ms: Millis | None = None) -> None:
        """Take a message from another node. Raises ProtocolError when it is malformed."""
        core = self.core
        core.tell_time(wall_ms, steady_ms)
        handler = _HANDLERS[type(message)]
        if message.target != core.id:
            raise ProtocolError(f"node {core.id} got a message for node {message.target}")
        if message.source in core.configurations.gone:
            # Rule M1: messages are ignored only from nodes whose removal is committed. A node whose removal
            # is uncommitted may be the new leader, whose log overwrites that removal.
            if not isinstance(message, Removed):
                core.outbox.append(Removed(core.id, message.source, core.term))
            return
        if message.term == core.term or _reconcile_term(core, message):
            handler(core, message)

    def propose(self, payload: bytes, term: Term) -> bool:
        """Propose a COMMANDS payload in exactly `term` (rule P1).

        Returns True if the payload was appended here or forwarded to the leader of `term`; False if it was
        dropped.
        """
        core = self.core
        state = core.state
        if term != core.term:
            return False
        if isinstance(state, Leader):
            return replication.admit(core, state, payload, core.id)
        if state.leader == NO_NODE:
            return False
        core.outbox.append(Propose(core.id, state.leader, term, (payload,)))
        return True

    def propose_again(self, payloads: Sequence[bytes], term: Term) -> None:
        """Resend payloads that were forwarded to the leader of `term`, in order (rule P3)."""
        core = self.core
        state = core.state
        if term == core.term and not isinstance(state, Leader) and state.leader != NO_NODE:
            core.outbox.append(Propose(core.id, state.leader, term, tuple(payloads)))

    def propose_entry(self, kind: EntryKind, payload: bytes) -> Index | None:
        """As leader, append an entry without commands and return its index; None when refused.

        A MEMBERSHIP entry is refused while another is uncommitted, and until the leader has committed in its
        term (rule M2). All these entries are exempt from the limit on uncommitted bytes (rule B1).
        """
        core = self.core
        leader = core.state
        if not isinstance(leader, Leader) or leader.transfer_to != NO_NODE:
            return None
        if kind is EntryKind.MEMBERSHIP:
            return replication.propose_membership(core, leader, payload)
        if kind is EntryKind.COMMANDS:
            raise InvariantError(f"entries of kind {kind.name} are not proposed this way")
        return replication.append_own(core, leader, kind, payload).index

    def read_index(self, context: int, by_lease: bool = False) -> bool:
        """Ask for an index at which a linearizable read may be served.

        `context` identifies the read and must be unique per call. If this returns True, `context` later
        appears in `Ready.reads` or `Ready.dropped_reads`. With leases, the last time that this node was told
        must have been read after the read arrived. `by_lease` lets a leader use its lease although
        `use_leases` is off.
        """
        return reads.read_index(self.core, context, by_lease)

    def transfer_leadership(self, to: NodeId = NO_NODE) -> NodeId:
        """Transfer leadership to `to`, or to the most up-to-date follower (thesis 3.10).

        Returns the target, or `NO_NODE` if none can take over or this node does not lead. A transfer that has
        not succeeded after an election timeout is aborted.
        """
        core = self.core
        return handover.begin(core, core.state, to) if isinstance(core.state, Leader) else NO_NODE

    def request_change(
        self,
        number: int,
        based_on: int,
        add: Sequence[Member] = (),
        remove: Sequence[NodeId] = (),
        *,
        transfer: bool = False,
        successor: NodeId = NO_NODE,
        as_standbys: bool = False,
    ) -> bool:
        """Ask the leader for a membership change or a leadership transfer; `number` identifies the request.

        Returns False, sending nothing, if no leader is known. Otherwise a response may come in
        `Ready.answers`; it can be lost, so the caller retries. `based_on` is the `fingerprint` of the
        configuration to be changed, and ensures that the change takes effect at most once (rule M2).
        """
        core = self.core
        leader = core.state.leader
        if leader == NO_NODE:
            return False
        change = tuple(add), tuple(remove), transfer, successor, as_standbys
        message = ChangeRequest(core.id, leader, core.term, number, based_on, *change)
        if leader == core.id:
            membership.handle_request(core, message)
        else:
            core.outbox.append(message)
        return True

    def peer_lost(self, peer: NodeId) -> None:
        """Note that the last connection with `peer` closed (rule M3)."""
        core = self.core
        state = core.state
        if isinstance(state, Leader):
            replication.peer_changed(state, peer)
        elif isinstance(state, Follower) and peer == state.leader != NO_NODE:
            election.leader_lost(core, state)

    def peer_up(self, peer: NodeId) -> None:
        """Note that a connection to `peer` has opened. A leader probes that peer's log at once."""
        state = self.core.state
        if isinstance(state, Leader):
            replication.peer_changed(state, peer)

    # ----------------------------------------------------- the driver's reports

    def persisted(self, number: int) -> None:
        """Note that write `number` is on disk."""
        core = self.core
        for message in core.disk.persisted(number):
            if message.target != core.id:
                core.outbox.append(message)
            elif isinstance(message, VoteResponse):
                election.handle_vote_response(core, message)  # the candidate's vote for itself
        state = core.state
        if isinstance(state, Leader):
            replication.durable_moved(core, state)
        elif isinstance(state, Follower):
            following.durable_moved(core, state)

    def applied(self, index: Index) -> None:
        """Note that the state machine has applied everything up to `index`."""
        applying.applied(self.core, index)

    def rewind(self, index: Index) -> None:
        """Record a rollback of the state machine to `index`, so that later entries are handed out again."""
        applying.rewind(self.core, index)

    def want_state(self, index: Index) -> None:
        """Allow a snapshot at `index` or later to replace this node's faulty state; 0 cancels the repair.

        Such a snapshot is accepted even if its index equals the applied index.
        """
        self.core.wanted_index = index

    def compact(self, index: Index) -> None:
        """Compact the log up to `index`, which a durable checkpoint covers; a no-op if already done."""
        if index > self.log.base_index:
            self.core.compact(index)

    def begin_restore(self, index: Index) -> bool:
        """Stop campaigning until `restore` installs the snapshot at `index`; False if it is declined."""
        core = self.core
        is_only_voter = all(half == (core.id,) for half in core.halves)
        if is_only_voter and core.wanted_index and core.wants(index):
            # No other node can take over, so the cluster has no leader during this repair (rule S9).
            become_follower(core, core.term, NO_NODE)
        core.installing = isinstance(core.state, Follower) and core.wants(index)
        return core.installing

    def restore(self, index: Index, term: Term, time_ms: Millis, configuration: Configuration) -> bool:
        """Continue from a snapshot that was installed durably (rule C4).

        `index`, `term`, `time_ms` and `configuration` come from the snapshot (rule C2). Returns False,
        ignoring the snapshot, if this node leads or has already applied that far.
        """
        core = self.core
        if isinstance(core.state, Leader) or not core.wants(index):
            return False
        if term > core.term:
            # The snapshot's term is higher if this node crashed after rejecting an append in that term,
            # before the term was durable. Adopt it: a node's term must never be below the last term in its
            # log.
            become_follower(core, term, NO_NODE)
        elif self._contradicts_leader(index, term):
            # The current leader has a different entry at `index`, so the snapshot was committed in a later
            # term that this node has not heard of. Move to the next term, because the install discards
            # entries that were acknowledged to the current leader.
            become_follower(core, core.term + 1, NO_NODE)
        core.restore(index, term, time_ms, configuration)
        if isinstance(core.state, Follower):
            following.restored(core, core.state)
        return True

    def _contradicts_leader(self, index: Index, term: Term) -> bool:
        """Tell whether the current leader's entry at `index` is known to have a term other than `term`."""
        core = self.core
        state = self.core.state
        here = core.log.term_at(index)
        if index > core.log.last_index or here == term:
            return False
        return here == core.term or (isinstance(state, Follower) and state.verified >= index)

    def snapshot_ended(self, follower: NodeId, index: Index) -> None:
        """Record that `follower` was sent the snapshot at `index`; 0 means that the transfer failed."""
        core = self.core
        if isinstance(core.state, Leader):
            replication.snapshot_ended(core, core.state, follower, index)

    def fetched(self, fetch: Fetch, entries: tuple[Entry, ...]) -> None:
        """Accept the result of a `Fetch`: at least one entry from the WAL, starting at `fetch.first`."""
        core = self.core
        if fetch.reader == core.id:
            applying.fetched(core, fetch, entries)
        elif isinstance(core.state, Leader):
            replication.fetched(core, core.state, fetch, entries)

    # ------------------------------------------------------------------ output

    def has_ready(self, disk_idle: bool, apply: bool = True) -> bool:
        """Tell cheaply whether `ready` would return anything to do."""
        core = self.core
        log = self.log
        state = core.state
        if isinstance(state, Leader):
            if state.dirty:
                return True
        elif isinstance(state, Follower) and following.owes(state) and core.may_acknowledge():
            return True
        if apply and core.handed_index < log.commit_index and applying.has_work(core):
            return True
        if core.outbox or core.reads_ready or core.reads_dropped or core.fetches or core.snapshots:
            return True
        if core.answers:
            return True
        return disk_idle and not core.disk.inflight and core.disk.has_write(core.term, core.vote)

    def ready(self, disk_idle: bool, apply: bool = True) -> Ready:
        """Return the work that the driver must do now.

        If `disk_idle` is False, the result has no WAL write. If `apply` is False, it has no committed
        entries.
        """
        core = self.core
        state = core.state
        if isinstance(state, Leader):
            if state.dirty:
                replication.flush(core, state)
                if state.transfer_to != NO_NODE:
                    handover.advance(core, state)
        elif isinstance(state, Follower) and following.owes(state) and core.may_acknowledge():
            following.flush(core, state)
        write = core.disk.next_write(core.term, core.vote) if disk_idle else None
        committed = applying.take(core) if apply and core.handed_index < core.log.commit_index else ()
        messages = tuple(core.outbox)
        confirmed = tuple(core.reads_ready)
        core.outbox = []
        core.reads_ready = []
        if not (core.fetches or core.reads_dropped or core.snapshots or core.answers):
            return Ready(write, messages, committed, confirmed)
        rare = tuple(core.fetches), tuple(core.reads_dropped), tuple(core.snapshots), tuple(core.answers)
        core.fetches = []
        core.reads_dropped = []
        core.snapshots = []
        core.answers = []
        return Ready(write, messages, committed, confirmed, *rare)


def _ignore(core: Core, message: Message) -> None:
    """Ignore a message that matters to Raft only for its term."""


def _reconcile_term(core: Core, message: Message) -> bool:
    """Adopt a higher term or reject a stale message. Return True if the message should be handled.

    Vote requests and responses have their own rules for terms, and are always handled.
    """
    kind = type(message)
    if kind is VoteRequest or kind is VoteResponse or kind is Removed:
        return True
    if message.term > core.term:
        # The sender of an `Append`, `Heartbeat` or `CommitAdvance` is the leader of the new term.
        leads = kind is Append or kind is Heartbeat or kind is CommitAdvance
        become_follower(core, message.term, message.source if leads else NO_NODE)
        return True
    if kind is Append or kind is Heartbeat:
        # Make the stale leader step down. Otherwise this node would be stuck forever: it rejects the leader
        # for its lower term, while the nodes that follow that leader reject this node's pre-votes.
        core.outbox.append(AppendResponse(core.id, message.source, core.term, 0, True))
    elif kind is Propose:
        core.outbox.append(ProposeRejected(core.id, message.source, core.term, False))
    return False


_HANDLERS: Final[Mapping[type[Message], Callable[[Core, Any], None]]] = {
    VoteRequest: election.handle_vote_request,
    VoteResponse: election.handle_vote_response,
    Append: following.handle_append,
    AppendResponse: replication.handle_append_response,
    Heartbeat: following.handle_heartbeat,
    RoundAck: replication.handle_round_ack,
    Propose: replication.handle_propose,
    ProposeRejected: _ignore,
    ReadIndexRequest: reads.handle_request,
    ReadIndexResponse: reads.handle_response,
    CommitAdvance: following.handle_commit_advance,
    StateRequest: replication.handle_state_request,
    TimeoutNow: handover.handle_timeout_now,
    Removed: membership.handle_removed,
    ChangeRequest: membership.handle_request,
    ChangeResponse: membership.handle_response,
}
"""The function that handles each kind of message."""
