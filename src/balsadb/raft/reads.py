"""Linearizable reads without log entries (thesis 6.4; rules R1-R4).

The leader fixes the read index when a read arrives, and confirms the read once it knows that it still led
afterwards: a quorum has acknowledged a heartbeat *round* that began later. A round begins only when reads are
waiting, and only when the next messages are built. So all reads of a turn share one round, which piggybacks
on appends.

A follower sends the leader a ReadIndex request, which counts as that follower's acknowledgement. With three
nodes the leader can therefore answer at once. So can a leader with a lease (`lease.py`).
"""

from __future__ import annotations

from typing import Final

from balsadb.raft import thrifty
from balsadb.raft.core import Core
from balsadb.raft.messages import ReadIndexRequest, ReadIndexResponse
from balsadb.raft.quorum import agreed_number, is_quorum, is_quorum_of
from balsadb.raft.ready import ReadState
from balsadb.raft.roles import Follower, Leader, PendingRead
from balsadb.raft.types import NO_NODE, NodeId, Round

RETRY_FACTOR_MAX: Final = 16
"""A follower waits for a response for at most this multiple of `read_retry_ticks`."""


def waiting_contexts(core: Core) -> list[int]:
    """Return the ids given to `read_index` for this node's reads that are not yet confirmed."""
    state = core.state
    if isinstance(state, Follower):
        sent = [context for _, contexts in state.reads_sent.values() for context in contexts]
        return sent + state.reads_unsent
    if isinstance(state, Leader):
        pending = [read for _, reads in state.reads_pending for read in reads]
        return [read.counter for read in pending + state.reads_unsent if read.source == core.id]
    return []


def want_lease(core: Core) -> bool:
    """Have a leader ask for promises in its next round, and tell whether it has a lease now."""
    leader = core.state
    if not isinstance(leader, Leader):
        return False
    lease = leader.lease
    if is_quorum_of(core.halves, (core.id,)):
        lease.until_ms = core.steady_ms + core.options.lease_ms  # nobody else can be elected
    lease.is_wanted = not lease.is_fresh(core.steady_ms, core.options.lease_ms)
    return core.steady_ms < lease.until_ms


def read_index(core: Core, context: int, by_lease: bool) -> bool:
    """Start a ReadIndex request for a local read. Return False if it can't be made now."""
    state = core.state
    if isinstance(state, Leader):
        read = PendingRead(core.id, core.boot, context, _fixed_index(core, state))
        return _arrive(core, state, read, by_lease)
    if not isinstance(state, Follower) or state.leader == NO_NODE:
        return False
    sent = sum(len(contexts) for _, contexts in state.reads_sent.values()) if state.reads_sent else 0
    if len(state.reads_unsent) + sent >= core.options.reads_max:
        return False
    state.reads_unsent.append(context)
    return True


def read_unconfirmed(core: Core, context: int) -> None:
    """Give a leader's read its index at once, because its client confirms it (rule R10)."""
    leader = core.state
    assert isinstance(leader, Leader)
    _answer(core, leader, PendingRead(core.id, core.boot, context, _fixed_index(core, leader)))


# ------------------------------------------------------------------------ leader


def _fixed_index(core: Core, leader: Leader) -> int:
    # Rule R1: a new leader's commit index may be below writes that its predecessor acknowledged. The no-op
    # that begins its term comes after all of them.
    return max(core.log.commit_index, leader.first_index)


def _arrive(core: Core, leader: Leader, read: PendingRead, by_lease: bool) -> bool:
    """Confirm a read at once under a lease, or if leader and requester form a quorum; else queue it."""
    if (by_lease or core.promise.leases_on) and core.steady_ms < leader.lease.until_ms:
        _answer(core, leader, read)
        if not (leader.reads_count or leader.lease.is_fresh(core.steady_ms, core.options.lease_ms)):
            _queue(core, leader, PendingRead(NO_NODE, 0, 0, 0))  # nobody's read, whose round renews the lease
        return True
    if is_quorum_of(core.halves, (core.id, read.source)):
        _answer(core, leader, read)
        return True
    return _queue(core, leader, read)


def _queue(core: Core, leader: Leader, read: PendingRead) -> bool:
    """Let a read wait for the next round, unless too many wait."""
    if leader.reads_count >= core.options.reads_max:
        return False
    leader.reads_unsent.append(read)
    leader.reads_count += 1
    leader.dirty = True
    return True


def handle_request(core: Core, message: ReadIndexRequest) -> None:
    """Handle a follower's ReadIndex request. If `reads_max` reads wait, drop it; the follower retries."""
    leader = core.state
    if not isinstance(leader, Leader):
        return  # not the leader: the follower will find the leader and repeat its request there
    progress = leader.progress.get(message.source)
    if progress is None:
        return
    progress.heard = core.now
    thrifty.note_need(core, leader, message.source)
    index = _fixed_index(core, leader)
    _arrive(core, leader, PendingRead(message.source, message.boot, message.counter, index), False)


def begin_round(core: Core, leader: Leader) -> bool:
    """Start a new ReadIndex round for the waiting reads, so no earlier message can confirm them (rule R2).

    Returns True if the round asks for promises, which only a heartbeat can do.
    """
    leader.round += 1
    leader.reads_pending.append((leader.round, leader.reads_unsent))
    leader.reads_unsent = []
    lease = leader.lease
    is_wanted = lease.is_wanted and not lease.is_given_up
    if is_wanted:
        lease.is_wanted = False
        lease.asks_until_ms = core.steady_ms + core.options.lease_ms
    if is_wanted or core.promise.leases_on:
        lease.ask(core.id, leader.round, core.steady_ms, core.options.lease_ms)
    return is_wanted


def acknowledge_round(core: Core, leader: Leader, source: NodeId, number: Round) -> None:
    """Record a member's acknowledgement of a ReadIndex round, and answer the reads that this confirms."""
    if number > leader.rounds.get(source, 0):
        leader.rounds[source] = number
        if leader.reads_pending:
            count = leader.reads_count
            confirm_reads(core, leader)
            if leader.reads_count < count and leader.progress[source].spared:
                thrifty.begin_race(core, leader)


def confirm_reads(core: Core, leader: Leader) -> None:
    """Answer the reads whose round a quorum of the current configuration has acknowledged (rule R2)."""
    pending = leader.reads_pending
    agreed = agreed_number(core.halves, leader.rounds)
    if agreed >= leader.race_round:
        thrifty.end_race_of_reads(core, leader)
    while pending and pending[0][0] <= agreed:
        for read in pending.popleft()[1]:
            leader.reads_count -= 1
            _answer(core, leader, read)
    for number, reads in pending:
        # A follower's ReadIndex request is itself an acknowledgement, so its read needs one fewer.
        askers = {read.source for read in reads} - {core.id}
        sure = {asker for asker in askers if _confirmed_with(core, leader, number, asker)}
        if sure:
            for read in reads:
                if read.source in sure:
                    leader.reads_count -= 1
                    _answer(core, leader, read)
            reads[:] = [read for read in reads if read.source not in sure]


def _confirmed_with(core: Core, leader: Leader, number: Round, asker: NodeId) -> bool:
    rounds = leader.rounds
    return is_quorum(core.halves, lambda voter: voter == asker or rounds.get(voter, 0) >= number)


def _answer(core: Core, leader: Leader, read: PendingRead) -> None:
    if read.source == NO_NODE:
        return
    time_ms = leader.clock.now_ms(core.steady_ms)
    if read.source == core.id:
        core.reads_ready.append(ReadState(read.counter, read.index, time_ms, core.term))
        return
    core.outbox.append(
        ReadIndexResponse(core.id, read.source, core.term, read.boot, read.counter, read.index, time_ms)
    )
    progress = leader.progress.get(read.source)
    if progress is None or progress.commit_sent >= read.index:
        return
    # The follower can serve its read only after applying the entry at the read index. So tell it as soon as
    # that entry is committed, as if it had proposed the entry (rule P7).
    leader.dirty = True
    if read.index <= core.log.commit_index:
        leader.notify.add(read.source)
    else:
        # Prepending keeps `origins` sorted: an uncommitted read index is always that of the leader's no-op,
        # the first entry of its term.
        leader.origins.appendleft((read.index, read.source))


# ---------------------------------------------------------------------- follower


def flush_requests(core: Core, follower: Follower) -> None:
    """Send the leader one ReadIndex request for all local reads that have none in flight."""
    core.read_counter += 1
    follower.reads_sent[core.read_counter] = (core.now, follower.reads_unsent)
    follower.reads_unsent = []
    core.outbox.append(ReadIndexRequest(core.id, follower.leader, core.term, core.boot, core.read_counter))


def handle_response(core: Core, message: ReadIndexResponse) -> None:
    """Handle a ReadIndex response. An unknown counter belongs to an abandoned request (rule R3)."""
    follower = core.state
    if not isinstance(follower, Follower) or message.boot != core.boot:
        return
    if message.source != follower.leader:
        return
    sent, contexts = follower.reads_sent.pop(message.counter, (-1, []))
    # Responses queue behind entries on a busy link. If retries came sooner, every response would be too late.
    least = core.options.read_retry_ticks
    wait = (
        2 * max(least, follower.read_wait) if sent < 0 else max(3 * (core.now - sent), follower.read_wait - 1)
    )
    follower.read_wait = min(wait, RETRY_FACTOR_MAX * least)
    for context in contexts:
        core.reads_ready.append(ReadState(context, message.index, message.clock_ms, message.term))


def retry_requests(core: Core, follower: Follower) -> None:
    """Abandon overdue ReadIndex requests. Their reads join the next request, with a new counter (rule R3)."""
    overdue = core.now - max(core.options.read_retry_ticks, follower.read_wait)
    lost = [counter for counter, (sent, _) in follower.reads_sent.items() if sent <= overdue]
    for counter in lost:
        follower.reads_unsent[:0] = follower.reads_sent.pop(counter)[1]
