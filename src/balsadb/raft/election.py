"""Leader election: pre-votes, votes, timeouts, and fast failover when the leader's connection closes.

A node that stops hearing its leader first asks whether it *would* be elected (pre-vote, thesis 9.6), and
raises its term only if a quorum says yes. So a node that returns from a partition does not depose a healthy
leader. A voter rejects pre-votes while it hears a leader, or if the candidate's log is less up to date. Every
rejection carries the voter's term, which the candidate adopts. Otherwise a node with a longer log but a lower
term, and a node with a shorter log but a higher term, could reject each other forever.
"""

from __future__ import annotations

from balsadb.raft import replication
from balsadb.raft.core import STANDBY_TIMEOUTS, Core
from balsadb.raft.messages import VoteRequest, VoteResponse
from balsadb.raft.quorum import is_quorum_of
from balsadb.raft.roles import Candidate, Follower, Leader, PreCandidate
from balsadb.raft.transitions import become_candidate, become_follower, become_leader, become_pre_candidate
from balsadb.raft.types import NO_NODE, EntryKind, NodeId, Term

# ------------------------------------------------------------------------- time


def tick(core: Core, state: Follower | PreCandidate | Candidate) -> None:
    """Advance a non-leader by one tick, and campaign when its election timeout expires."""
    state.elapsed += 1
    if core.promise.binds(core.steady_ms) or state.elapsed < state.deadline:
        return
    if core.may_campaign():
        campaign(core, state.hurry_until)
    elif (
        core.id not in core.configuration.standbys
        or state.elapsed >= state.deadline + STANDBY_TIMEOUTS * core.options.election_ticks
    ):
        state.elapsed = 0
        if isinstance(state, Follower) and state.leader != NO_NODE:
            become_follower(core, core.term, NO_NODE)


def leader_lost(core: Core, follower: Follower) -> None:
    """Forget a leader that has resigned or whose connection closed, and campaign soon (rule M3).

    A node that still hears the leader refuses the pre-vote, so a single cut link disturbs nothing.
    """
    if core.may_campaign():
        hurried = become_follower(core, core.term, NO_NODE, core.now + core.options.election_ticks)
        hurried.deadline = core.short_ticks()
    else:
        become_follower(core, core.term, NO_NODE)


def hears_leader(core: Core) -> bool:
    """Tell whether this node is the leader, or has heard from one within an election timeout."""
    state = core.state
    if isinstance(state, Follower):
        return state.leader != NO_NODE and state.elapsed < core.options.election_ticks
    return isinstance(state, Leader)


def _is_bound(core: Core, message: VoteRequest) -> bool:
    """Tell whether a promise forbids a vote. In a transfer, the leader has given up its lease (rule R7)."""
    return core.promise.binds(core.steady_ms) and not message.transfer


def _hurry(core: Core, state: Follower | PreCandidate | Candidate, patience: int) -> None:
    """Shorten the election timer to a few ticks, if a fast failover is in progress (rule M3)."""
    if core.now < state.hurry_until:
        state.deadline = min(state.deadline, state.elapsed + patience + core.short_ticks())


def _hurry_of(core: Core) -> int:
    return 0 if isinstance(core.state, Leader) else core.state.hurry_until


# -------------------------------------------------------------------- campaigns


def campaign(core: Core, hurry_until: int) -> None:
    """Ask all voters whether they would vote for this node."""
    state = become_pre_candidate(core, hurry_until)
    state.votes[core.id] = True
    if is_quorum_of(core.halves, (core.id,)):
        _request_votes(core, hurry_until)
    else:
        # A pre-vote depends on no durable state, so it is sent at once.
        core.outbox += _requests(core, core.term + 1, pre=True)


def campaign_for_transfer(core: Core) -> None:
    """Campaign without a pre-vote, for a leadership transfer (thesis 3.10, rule M3)."""
    become_pre_candidate(core, 0)
    _request_votes(core, 0, transfer=True)


def _request_votes(core: Core, hurry_until: int, *, transfer: bool = False) -> None:
    """Ask all voters for their votes in a new term."""
    become_candidate(core, hurry_until)
    # The vote requests and the candidate's own vote wait until that vote is durable. Otherwise the candidate
    # could crash, restart, be elected again in the same term, and so lead that term twice.
    core.hold(VoteResponse(core.id, core.id, core.term, True))
    for request in _requests(core, core.term, pre=False, transfer=transfer):
        core.hold(request)


def _requests(core: Core, term: Term, pre: bool, *, transfer: bool = False) -> list[VoteRequest]:
    log = core.log
    voters = sorted({voter for half in core.halves for voter in half} - {core.id})
    last = log.last_index, log.last_term
    return [VoteRequest(core.id, voter, term, *last, pre, transfer) for voter in voters]


def _count(core: Core, state: PreCandidate | Candidate) -> None:
    if not is_quorum_of(core.halves, [voter for voter, granted in state.votes.items() if granted]):
        return
    if isinstance(state, PreCandidate):
        _request_votes(core, state.hurry_until)
    else:
        leader = become_leader(core)
        replication.begin_clock(core, leader)
        # Entries of earlier terms are never committed by counting replicas (Raft paper, Figure 8). Committing
        # this no-op commits them too. The no-op is exempt from the limit on uncommitted bytes (rule B1).
        replication.append_own(core, leader, EntryKind.NOOP, b"")


# --------------------------------------------------------------------- messages


def handle_vote_request(core: Core, message: VoteRequest) -> None:
    """Answer a vote or pre-vote request, even from a node outside this node's configuration (rule M1)."""
    if _is_bound(core, message):
        _refuse(core, message)
        return
    if message.pre:
        _handle_pre_vote_request(core, message)
        return
    if message.term > core.term:
        if hears_leader(core) and not message.transfer:
            _refuse(core, message)  # a candidate must not depose a leader that this node hears
            return
        become_follower(core, message.term, NO_NODE, _hurry_of(core))
    state = core.state
    if (
        message.term < core.term
        or not core.may_grant()
        or core.vote not in (NO_NODE, message.source)  # a candidate or leader has voted for itself
        or state.leader not in (NO_NODE, message.source)
        or not core.log.up_to_date(message.last_index, message.last_term)
    ):
        _refuse(core, message)
        return
    core.vote = message.source
    # Reset the election timer, but keep the short retry delays of a fast failover (rule M3).
    become_follower(core, core.term, state.leader, _hurry_of(core))
    # One vote per term, also across a crash: the vote is durable before it is given.
    core.hold(_response(core, message, core.term, True))


def _handle_pre_vote_request(core: Core, message: VoteRequest) -> None:
    log = core.log
    if (
        message.term <= core.term
        or not core.may_grant()
        or hears_leader(core)
        or not log.up_to_date(message.last_index, message.last_term)
    ):
        _refuse(core, message)
        return
    core.outbox.append(_response(core, message, message.term, True))
    state = core.state
    if isinstance(state, PreCandidate):
        # Two nodes that pre-vote at the same moment would both succeed and split the vote. So the one with
        # the lower (last log term, last log index, node id) backs off, and tries again later if the other
        # fails.
        theirs = (message.last_term, message.last_index, message.source)
        if theirs > (log.last_term, log.last_index, core.id):
            follower = become_follower(core, core.term, NO_NODE, state.hurry_until)
            _hurry(core, follower, 2 * core.options.lost_ticks_max)


def _refuse(core: Core, message: VoteRequest) -> None:
    core.outbox.append(_response(core, message, core.term, False))


def _response(core: Core, message: VoteRequest, term: Term, granted: bool) -> VoteResponse:
    time_ms = core.heard_time.now_ms(core.steady_ms)
    return VoteResponse(core.id, message.source, term, granted, message.pre, core.wall_ms, time_ms)


def handle_vote_response(core: Core, message: VoteResponse) -> None:
    """Count a vote or pre-vote response. A rejection with a higher term moves this node to that term."""
    if message.time_ms and core.heard_time.offset is None:
        core.heard_time.hear(message.time_ms, core.steady_ms)
    if message.pre and message.granted:
        state = core.state
        if isinstance(state, PreCandidate) and message.term == core.term + 1:
            state.votes[message.source] = True
            _count(core, state)
    elif message.term > core.term:
        follower = become_follower(core, message.term, NO_NODE, _hurry_of(core))
        _hurry(core, follower, 0)
    elif message.pre:
        _handle_refusal(core, message.source)
    elif message.term == core.term and isinstance(core.state, Candidate):
        state = core.state
        if not message.granted:
            # The vote may be split. In a fast failover, retry soon, but leave time for votes in flight.
            state.votes.setdefault(message.source, False)
            _hurry(core, state, core.options.lost_ticks_max)
            return
        state.votes[message.source] = True
        if message.source != core.id:
            state.offsets[message.source] = message.clock_ms - core.steady_ms
        _count(core, state)


def _handle_refusal(core: Core, source: NodeId) -> None:
    state = core.state
    if isinstance(state, PreCandidate):
        state.votes.setdefault(source, False)
        _hurry(core, state, 0)
