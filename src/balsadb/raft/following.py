"""The follower's side of log replication (Raft paper, 5.3).

A follower's *verified* prefix is the part of its log known to equal the leader's, because an append from this
leader passed the consistency check there. The follower commits only within that prefix, and acknowledges only
the durable part of it (rule W1). Stale, duplicated and reordered appends either match or are rejected, and
never remove an entry that does not conflict.
"""

from __future__ import annotations

from balsadb.errors import EntriesLost, InvariantError, ProtocolError
from balsadb.raft import election, reads
from balsadb.raft.configuration import decode_configuration
from balsadb.raft.core import Core
from balsadb.raft.entry import decode_entry, payload_of
from balsadb.raft.messages import Append, AppendResponse, CommitAdvance, Heartbeat, RoundAck
from balsadb.raft.roles import Follower, Leader
from balsadb.raft.transitions import become_follower
from balsadb.raft.types import NO_NODE, Entry, EntryKind, Index, NodeId, Round


def follow(core: Core, source: NodeId) -> Follower:
    """Accept `source` as the leader of this term, and reset the election timer."""
    state = core.state
    if isinstance(state, Follower) and state.leader == source:
        state.elapsed = 0
        return state
    if isinstance(state, Leader) or state.leader:
        raise InvariantError(f"nodes {state.leader} and {source} both lead term {core.term}")
    return become_follower(core, core.term, source)


def handle_append(core: Core, message: Append) -> None:
    """Append the entries if the consistency check passes; otherwise reject with a conflict hint."""
    state = core.state
    # Inline `follow` for the common case of an already known leader, for speed.
    if isinstance(state, Follower) and state.leader == message.source:
        state.elapsed = 0
        follower = state
    else:
        follower = follow(core, message.source)
    log = core.log
    prev = message.prev_index
    # Validate all entries before changing the log, so that a malformed message appends nothing.
    entries = _checked(message) if message.entries else ()
    _see_round(follower, message.round)
    if prev >= log.base_index and log.term_at(prev) != message.prev_term:
        _reject(core, follower, message)
        return
    if prev == log.last_index:
        for entry in entries:
            core.append(entry)
    elif entries:
        _merge(core, entries)
    end = prev + len(entries)
    if end > follower.verified:
        follower.verified = end
    if end <= log.durable_index:
        follower.ack_due = True  # entries that are not yet durable are acknowledged after their write
    if message.commit > follower.leader_commit:
        follower.leader_commit = message.commit
    _take_commit(core, follower)


def _checked(message: Append) -> list[Entry]:
    """Decode an append's entries, and validate their checksums, indexes and terms (rule W4)."""
    entries: list[Entry] = []
    index, term = message.prev_index, message.prev_term
    for encoded in message.entries:
        entry = decode_entry(encoded)
        index += 1
        if entry.index != index or not term <= entry.term <= message.term:
            raise ProtocolError(
                f"node {message.source} sent entry ({entry.term}, {entry.index}) "
                f"where index {index} and a term in {term}..{message.term} belong"
            )
        if entry.kind is EntryKind.MEMBERSHIP:
            decode_configuration(payload_of(entry))
        term = entry.term
        entries.append(entry)
    return entries


def _merge(core: Core, entries: list[Entry]) -> None:
    """Append the entries that the log lacks, first truncating it at any entry whose term conflicts."""
    log = core.log
    for entry in entries:
        if entry.index <= log.base_index:
            continue
        if entry.index <= log.last_index:
            here = log.term_at(entry.index)
            if here == entry.term:
                continue
            if entry.index <= log.commit_index:
                # Raft never replaces a committed entry. Fail rather than lose one silently.
                raise InvariantError(
                    f"the leader's entry ({entry.term}, {entry.index}) conflicts with the committed one of "
                    f"term {here} (commit index {log.commit_index})"
                )
            core.truncate(entry.index)
        core.append(entry)


def _reject(core: Core, follower: Follower, message: Append) -> None:
    log = core.log
    prev = message.prev_index
    if prev <= follower.verified:
        raise InvariantError(
            f"the leader's entry {prev} has term {message.prev_term} and this log has {log.term_at(prev)}, "
            f"but they agreed up to {follower.verified} (commit index {log.commit_index})"
        )
    # This log is known to match the leader's up to `verified`, so the conflict hint is never below that
    # index.
    hint = max(log.agreement_at_most(prev, message.prev_term), follower.verified)
    core.outbox.append(
        AppendResponse(
            core.id,
            message.source,
            core.term,
            0,
            True,
            prev,
            hint,
            max(log.term_at(hint), 0),
            core.wall_ms,
        )
    )


def handle_heartbeat(core: Core, message: Heartbeat) -> None:
    """Reset the election timer, and schedule a `RoundAck`.

    Raises EntriesLost if this node lacks entries that it has acknowledged (rule W5). The match index in a
    heartbeat proves such a loss even if the heartbeat is delayed or duplicated, since entries acknowledged in
    a term are never truncated in that term.
    """
    if message.match > core.log.last_index:
        raise EntriesLost(message.match, core.log.last_index, message.source)
    follower = follow(core, message.source)
    core.heard_time.hear(message.time_ms, core.steady_ms)
    if message.matches:
        follower.matches = dict(message.matches)
    _see_round(follower, message.round)
    if message.asks_promise:
        follower.is_promise_asked = True
    follower.unheard = message.unheard
    follower.round_due = True
    follower.round_echo = max(follower.round_echo, message.sent)
    if message.commit > follower.leader_commit:
        follower.leader_commit = message.commit
        _take_commit(core, follower)
    if message.resigns:
        # The leader has had no quorum for an election timeout, so hearing it since then was no contact.
        core.contact = min(core.contact, core.now - core.options.election_ticks)
        election.leader_lost(core, follower)


def note_contact(core: Core, follower: Follower) -> None:
    """Record when this node last heard a leader that also heard it (rule M5)."""
    if follower.unheard >= 0:
        core.contact = max(core.contact, core.now - follower.elapsed - follower.unheard)


def handle_commit_advance(core: Core, message: CommitAdvance) -> None:
    """Handle the commit index that the leader sends straight to an entry's origin (rule P7)."""
    follower = follow(core, message.source)
    if message.commit > follower.leader_commit:
        follower.leader_commit = message.commit
        _take_commit(core, follower)


def _take_commit(core: Core, follower: Follower) -> None:
    # Commit only up to `verified`, the last index known to match the leader's log: later entries may come
    # from another leader.
    commit = min(follower.leader_commit, follower.verified)
    if commit > core.log.commit_index:
        core.commit_to(commit)


def _see_round(follower: Follower, number: Round) -> None:
    if number > follower.round_seen:
        follower.round_seen = number
        follower.round_due = True


def durable_moved(core: Core, follower: Follower) -> None:
    """Schedule an acknowledgement if more entries that match the leader's log have become durable."""
    if follower.leader and _match(core, follower) > follower.acked:
        follower.ack_due = True


def restored(core: Core, follower: Follower) -> None:
    """Acknowledge an installed snapshot, which is durable and, being committed, matches the leader's log."""
    follower.verified = min(max(follower.verified, core.log.commit_index), core.log.last_index)
    follower.ack_due = follower.leader != NO_NODE


def _match(core: Core, follower: Follower) -> Index:
    # Acknowledge only entries that both match the leader's log and are durable here (rule W1).
    return min(follower.verified, core.log.durable_index)


def flush(core: Core, follower: Follower) -> None:
    """Send the pending responses to the leader, once per `ready`. Call only if `Core.may_acknowledge`.

    A ReadIndex round is acknowledged on receipt, without waiting for the disk (rule R4): the acknowledgement
    only says that this node still follows the leader.
    """
    leader = follower.leader
    if follower.ack_due:
        follower.ack_due = False
        follower.acked = match = _match(core, follower)
        core.outbox.append(AppendResponse(core.id, leader, core.term, match, False, 0, 0, 0, core.wall_ms))
    if follower.round_due:
        follower.round_due = False
        promises = follower.is_promise_asked or (
            core.promise.leases_on and follower.round_seen > follower.round_acked
        )
        if promises:
            follower.is_promise_asked = False
            core.promise.make(core.steady_ms)
        follower.round_acked = number = follower.round_seen
        match = _match(core, follower)
        core.outbox.append(
            RoundAck(
                core.id,
                leader,
                core.term,
                number,
                follower.verified,
                match,
                follower.round_echo,
                core.wall_ms,
                core.clients_wait,
                promises,
            )
        )
        follower.round_echo = 0
    if follower.reads_unsent:
        reads.flush_requests(core, follower)


def owes(follower: Follower) -> bool:
    """Tell whether `flush` would send something."""
    return bool(follower.ack_due or follower.round_due or follower.reads_unsent)
