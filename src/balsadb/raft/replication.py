"""The leader's side of log replication (Raft paper, 5.3 and 5.4).

Proposals and acknowledgements trigger no append directly. `flush` sends once per `ready`, so that all
proposals and reads of a turn share one append per follower. Followers are served independently: a slow one
fills its own window and does not delay the others.
"""

from __future__ import annotations

from balsadb.errors import InvariantError, ProtocolError
from balsadb.raft import reads, thrifty
from balsadb.raft.clock import LogClock, median_offset
from balsadb.raft.configuration import change_fault, decode_configuration
from balsadb.raft.core import Core
from balsadb.raft.entry import PAYLOAD_BYTES_MAX, encode_entry
from balsadb.raft.log import NO_TERM, bounded
from balsadb.raft.messages import (
    Append,
    AppendResponse,
    CommitAdvance,
    Heartbeat,
    Propose,
    ProposeRejected,
    Removed,
    RoundAck,
    StateRequest,
)
from balsadb.raft.progress import Pace, Progress
from balsadb.raft.quorum import agreed_number, is_quorum
from balsadb.raft.ready import Fetch
from balsadb.raft.roles import Leader
from balsadb.raft.transitions import become_follower
from balsadb.raft.types import NO_NODE, Configuration, Entry, EntryKind, Index, Millis, NodeId

# -------------------------------------------------------------------- proposals


def stamp_now(core: Core, leader: Leader) -> Millis:
    """Return the log time for a new entry, which is never below that of the previous entry (rule S6)."""
    return max(core.log.last_time_ms, leader.clock.now_ms(core.steady_ms))


def append_own(core: Core, leader: Leader, kind: EntryKind, payload: bytes) -> Entry:
    """Append an entry of this term to the leader's own log."""
    entry = encode_entry(core.term, core.log.last_index + 1, stamp_now(core, leader), kind, payload)
    core.append(entry)
    leader.dirty = True
    return entry


def admit(core: Core, leader: Leader, payload: bytes, source: NodeId) -> bool:
    """Append a proposal unless the bound on uncommitted bytes is reached (rule B1)."""
    if leader.transfer_to != NO_NODE:
        return False  # the log must not grow while the transfer's target catches up
    outstanding = leader.outstanding_bytes
    if outstanding and outstanding + len(payload) > core.options.uncommitted_bytes_max:
        return False
    entry = append_own(core, leader, EntryKind.COMMANDS, payload)
    size = len(entry.encoded)
    leader.outstanding.append((entry.index, size))
    leader.outstanding_bytes = outstanding + size
    if source != core.id:
        leader.origins.append((entry.index, source))
        thrifty.note_need(core, leader, source)
    return True


def propose_membership(core: Core, leader: Leader, payload: bytes) -> Index | None:
    """Append a configuration: one at a time, and only after a commit in this term (rule M2)."""
    commit = core.log.commit_index
    if commit < leader.first_index or core.configurations.index > commit:
        return None
    new: Configuration = decode_configuration(payload)
    fault = change_fault(core.configuration, new)
    if fault is not None:
        raise InvariantError(fault)
    return append_own(core, leader, EntryKind.MEMBERSHIP, payload).index


def handle_propose(core: Core, message: Propose) -> None:
    """Append a follower's forwarded payloads, if this node leads the message's term (rule P1)."""
    leader = core.state
    if not isinstance(leader, Leader):
        core.outbox.append(ProposeRejected(core.id, message.source, core.term, False))
        return
    for payload in message.payloads:
        if len(payload) > PAYLOAD_BYTES_MAX:
            raise ProtocolError(f"node {message.source} proposes {len(payload)} bytes in one payload")
    peer = leader.progress.get(message.source)
    if peer is not None:
        peer.heard = core.now  # on a busy link, its acknowledgements queue behind its proposals
    for payload in message.payloads:
        if not admit(core, leader, payload, message.source):
            core.outbox.append(ProposeRejected(core.id, message.source, core.term, True))
            return


# --------------------------------------------------------------------------- time


def tick(core: Core, leader: Leader) -> None:
    """Send heartbeats, and step down when no quorum was heard for an election timeout (check-quorum)."""
    thrifty.tick(core, leader)
    leader.elapsed += 1
    if leader.elapsed < core.options.heartbeat_ticks:
        return
    leader.elapsed = 0
    recent = core.now - core.options.election_ticks
    progress = leader.progress

    def live(voter: NodeId) -> bool:
        return voter == core.id or (voter in progress and progress[voter].heard > recent)

    if not is_quorum(core.halves, live):
        # No quorum has answered for an election timeout. Another node may be leader by now, so step down.
        # Followers that still hear this node would wait for another election timeout, unless it tells them.
        for peer in leader.peers:
            _send_heartbeat(core, leader, peer, resigns=True)
        become_follower(core, core.term, NO_NODE)
        return
    answered = {peer.id: peer.answered for peer in leader.peers}
    answered[core.id] = core.now
    core.contact = max(core.contact, agreed_number(core.halves, answered))
    leader.clock.steer(_true_offset(core, leader), core.steady_ms)
    thrifty.begin_race(core, leader)
    options = core.options
    matches = (core.id, core.log.durable_index), *[(peer.id, peer.match) for peer in leader.peers]
    for peer in leader.peers:
        _send_heartbeat(core, leader, peer, matches)
        peer.delivered_bytes -= peer.delivered_bytes * options.heartbeat_ticks // options.election_ticks


def begin_clock(core: Core, leader: Leader) -> None:
    """Resume log time from the previous leader, before the first entry of a term (rule S6).

    After an outage of all nodes, neither this node nor its voters know the current log time. It is then
    derived from the wall clocks that were sent with the votes.
    """
    true_offset = _true_offset(core, leader)
    offset = core.heard_time.offset
    if offset is None:
        offset = true_offset + core.ahead_ms
    leader.clock = LogClock(max(offset, core.log.last_time_ms - core.steady_ms), true_offset, core.steady_ms)


def _true_offset(core: Core, leader: Leader) -> int:
    """Return the median wall clock of the live voters, as an offset from the monotonic clock."""
    recent = core.now - core.options.election_ticks
    offsets = [peer.clock_offset for peer in leader.peers if peer.votes and peer.heard > recent]
    return median_offset(core.configuration.is_voter(core.id), offsets, core.wall_ms - core.steady_ms)


def _send_heartbeat(
    core: Core,
    leader: Leader,
    peer: Progress,
    matches: tuple[tuple[NodeId, Index], ...] = (),
    resigns: bool = False,
) -> None:
    commit = core.log.commit_index
    time_ms = leader.clock.now_ms(core.steady_ms)
    # A follower that waits for a snapshot can serve no client, just like one that is not heard.
    unheard = max(0, core.contact - (0 if peer.pace is Pace.SNAPSHOT else peer.answered))
    core.outbox.append(
        Heartbeat(
            core.id,
            peer.id,
            core.term,
            commit,
            leader.round,
            peer.sent,
            peer.match,
            time_ms,
            matches,
            unheard,
            resigns,
            core.steady_ms < leader.lease.asks_until_ms,
        )
    )
    peer.round_sent = leader.round
    peer.commit_sent = commit


# ------------------------------------------------------------------------ sending


def flush(core: Core, leader: Leader) -> None:
    """Send the pending appends, the heartbeats that reads wait for, and the `CommitAdvance` messages."""
    to_spared, leader.to_spared, leader.dirty = leader.to_spared, False, False
    asks_promises = reads.begin_round(core, leader) if leader.reads_unsent else False
    log = core.log
    last, commit, round_ = log.last_index, log.commit_index, leader.round
    # Followers with the same next index share one tuple of entries.
    shared: dict[Index, tuple[tuple[bytes, ...], int]] = {}
    races = last >= leader.race_index
    for peer in leader.peers:
        if peer.spared and not (
            to_spared
            or (races and peer.votes)
            or peer.id in leader.notify
            or (peer.next <= leader.late_index and peer.id in core.configuration.standbys)
        ):
            continue
        if peer.next <= last or (peer.pace is Pace.PROBE and not peer.probe_sent):
            _send_appends(core, leader, peer, shared)
        if (asks_promises or peer.round_sent < round_) and peer.votes and leader.reads_pending:
            # Rule R4: if no append has carried the ReadIndex round to this follower (for example, because its
            # window is full), send the round in a heartbeat.
            _send_heartbeat(core, leader, peer)
        if peer.commit_sent < commit and (peer.waits or peer.id in leader.notify):
            core.outbox.append(CommitAdvance(core.id, peer.id, core.term, commit))
            peer.commit_sent = commit
    if leader.notify:
        leader.notify.clear()


def _send_appends(
    core: Core, leader: Leader, peer: Progress, shared: dict[Index, tuple[tuple[bytes, ...], int]]
) -> None:
    log, options = core.log, core.options
    if peer.pace is Pace.SNAPSHOT:
        return
    if peer.next <= log.base_index:
        # The follower's next entry is compacted. Probe at the log's start first; a snapshot is needed only if
        # the follower rejects that probe.
        peer.become_probe(log.first_index)
    while peer.window_open(options, log.commit_index) if peer.pace is Pace.REPLICATE else not peer.probe_sent:
        first = peer.next
        if first >= log.cache_first:
            chunk = shared.get(first)
            if chunk is None:
                entries = log.cached(first, log.last_index, options.append_bytes_max)
                encoded = tuple([entry.encoded for entry in entries])
                chunk = shared[first] = (encoded, sum(map(len, encoded)))
        else:
            found = _from_disk(core, peer, first)
            if found is None:
                return
            chunk = found
        _send_append(core, leader, peer, chunk[0], chunk[1])
        if peer.next > log.last_index:
            return


def _send_append(core: Core, leader: Leader, peer: Progress, encoded: tuple[bytes, ...], size: int) -> None:
    log = core.log
    prev = peer.next - 1
    prev_term = log.term_at(prev)
    if prev_term == NO_TERM:
        raise InvariantError(f"term of entry {prev} is not known (log {log.first_index}..{log.last_index})")
    commit, round_ = log.commit_index, leader.round
    core.outbox.append(Append(core.id, peer.id, core.term, prev, prev_term, commit, round_, encoded))
    peer.round_sent = round_
    peer.commit_sent = commit
    peer.appended(prev + len(encoded), size)


def _from_disk(core: Core, peer: Progress, first: Index) -> tuple[tuple[bytes, ...], int] | None:
    """Return uncached entries for a lagging follower, or None while they are read from the WAL (rule B2)."""
    fetched = peer.fetched
    if fetched and fetched[0].index <= first <= fetched[-1].index:
        entries = bounded(fetched[first - fetched[0].index :], core.options.append_bytes_max)
        peer.fetched = fetched[entries[-1].index + 1 - fetched[0].index :]
        encoded = tuple([entry.encoded for entry in entries])
        return encoded, sum(map(len, encoded))
    peer.fetched = ()
    if peer.fetching is None:
        peer.fetching = Fetch(peer.id, first, core.log.cache_first - 1)
        core.fetches.append(peer.fetching)
    return None


def fetched(core: Core, leader: Leader, fetch: Fetch, entries: tuple[Entry, ...]) -> None:
    """Accept entries read from the WAL for a follower. Drop them if the log no longer has them all."""
    peer = leader.progress.get(fetch.reader)
    if peer is None or peer.fetching != fetch:
        return
    peer.fetching = None
    leader.dirty = True
    if all(core.log.term_at(entry.index) == entry.term for entry in entries):
        peer.fetched = entries


# ----------------------------------------------------------------- acknowledgements


def handle_append_response(core: Core, message: AppendResponse) -> None:
    """Handle a follower's acknowledgement or rejection of an append."""
    leader = core.state
    if not isinstance(leader, Leader):
        return
    peer = leader.progress.get(message.source)
    if peer is None:
        return
    peer.heard = peer.answered = core.now
    peer.clock_offset = message.clock_ms - core.steady_ms
    if message.rejected:
        _handle_rejection(core, leader, peer, message)
    else:
        _note_match(core, leader, peer, message.match)


def _note_match(core: Core, leader: Leader, peer: Progress, match: Index) -> None:
    last = core.log.last_index
    if match > last:
        raise ProtocolError(f"node {peer.id} acknowledges entry {match} and the log ends at {last}")
    if peer.acknowledged(match):
        leader.matches[peer.id] = match
        commit = core.log.commit_index
        maybe_commit(core, leader)
        if peer.spared and core.log.commit_index > commit:
            thrifty.begin_race(core, leader)
    if peer.next <= last or leader.transfer_to == peer.id:
        leader.dirty = True


def _handle_rejection(core: Core, leader: Leader, peer: Progress, message: AppendResponse) -> None:
    """Move the follower's next index back to where the logs may match, by whole terms (Raft paper, 5.3)."""
    refused = message.prev_index
    if refused <= peer.match:
        # The follower has already acknowledged the rejected index, so the rejection is usually stale.
        # Otherwise the follower has lost acknowledged entries. No probe can fix such a loss, and the follower
        # detects it from the next heartbeat.
        return
    if peer.pace is Pace.SNAPSHOT or (peer.pace is Pace.PROBE and refused != peer.next - 1):
        return  # the rejection is for an earlier probe, so it is stale
    if refused == core.log.base_index:
        # The follower needs compacted entries, so it must get a snapshot (Raft paper, 7).
        peer.become_snapshot()
        core.snapshots.append((peer.id, core.log.base_index))
        return
    agreement = core.log.agreement_at_most(message.hint_index, message.hint_term)
    peer.become_probe(max(min(refused - 1, agreement), core.log.base_index) + 1)
    leader.dirty = True


def handle_state_request(core: Core, message: StateRequest) -> None:
    """Have a snapshot sent to a follower that lost its state. Its log is intact, so appends continue."""
    if isinstance(core.state, Leader) and message.source in core.state.progress:
        core.snapshots.append((message.source, message.index))


def snapshot_ended(core: Core, leader: Leader, peer_id: NodeId, index: Index) -> None:
    """Resume replication to a follower after a snapshot transfer.

    `index` is the snapshot's index, or 0 if the transfer failed.
    """
    peer = leader.progress.get(peer_id)
    if peer is None or peer.pace is not Pace.SNAPSHOT:
        return
    # `index` may be beyond the end of this log, if this leader was deposed and does not know it yet.
    peer.become_probe(max(min(index, core.log.last_index), core.log.base_index) + 1)
    leader.dirty = True


def handle_round_ack(core: Core, message: RoundAck) -> None:
    """Handle a `RoundAck`: confirm reads, and detect lost appends or acknowledgements from its indexes."""
    leader = core.state
    if not isinstance(leader, Leader):
        return
    peer = leader.progress.get(message.source)
    if peer is None:
        return
    peer.heard = peer.answered = core.now
    peer.clock_offset = message.clock_ms - core.steady_ms
    peer.waits = message.waits
    if message.round > leader.round or message.verified > core.log.last_index:
        raise ProtocolError(
            f"node {peer.id} acknowledges round {message.round} and entry {message.verified}; "
            f"the newest are {leader.round} and {core.log.last_index}"
        )
    if message.match > peer.match:
        _note_match(core, leader, peer, message.match)
        if core.state is not leader:
            return  # this node stepped down, having committed its own removal
    if message.sent:
        _notice_loss(leader, peer, message.verified, message.sent)
    if message.promises:
        leader.lease.take_promise(message.source, message.round, core.halves, core.options.lease_ms)
    if message.round:
        reads.acknowledge_round(core, leader, message.source, message.round)


def _notice_loss(leader: Leader, peer: Progress, verified: Index, sent: Index) -> None:
    """Detect lost appends from a follower's reply to a heartbeat.

    `sent` is the last index sent before the heartbeat; the follower's log matches up to `verified`.
    Reordering can look like a loss. Some entries are then sent twice, which is harmless.
    """
    if peer.pace is Pace.SNAPSHOT:
        return
    if peer.pace is Pace.PROBE:
        if not peer.probe_sent:
            return
        if verified >= peer.next - 1:
            peer.become_replicate(verified + 1)  # the logs match; the probe's acknowledgement awaits a sync
        elif sent == peer.sent:
            peer.become_probe(peer.next)  # the probe or its rejection was lost
        leader.dirty = True
    elif verified < sent <= peer.sent:
        # Either appends were lost, or the follower restarted and forgot how far its log matches, so that it
        # can't advance its commit index. A probe after `verified` fixes both cases.
        peer.become_probe(verified + 1)
        leader.dirty = True


# ------------------------------------------------------------------------- commit


def maybe_commit(core: Core, leader: Leader) -> None:
    """Commit up to the last entry that a quorum has on disk, if it is of this term (Raft paper, 5.4.2)."""
    log = core.log
    agreed = agreed_number(core.halves, leader.matches)
    if agreed <= log.commit_index or log.term_at(agreed) != core.term:
        return
    gone = core.configurations.gone
    core.commit_to(agreed)
    if agreed >= leader.race_index:
        thrifty.end_race(core, leader)
    if core.configurations.gone != gone:
        # Rule M1: tell the removed nodes now, because they will get no more appends or heartbeats.
        for node in sorted(set(core.configurations.gone) - {*gone, core.id}):
            core.outbox.append(Removed(core.id, node, core.term))
    leader.release(min(agreed, log.durable_index, log.applied_index))
    origins = leader.origins
    while origins and origins[0][0] <= agreed:
        # Rule P7: an origin replies to its clients when it applies the entry, so it must learn of the commit
        # now, not with the next heartbeat.
        leader.notify.add(origins.popleft()[1])
        leader.dirty = True
    for peer in leader.peers:
        if peer.waits:
            leader.dirty = True
    if core.configurations.index <= agreed and not core.configuration.is_voter(core.id):
        _step_down_removed(core, leader)


def _step_down_removed(core: Core, leader: Leader) -> None:
    """Step down after the commit of a configuration in which this node does not vote (thesis 4.2.2)."""
    for peer in leader.peers:
        _send_heartbeat(core, leader, peer)
    become_follower(core, core.term, NO_NODE)


def durable_moved(core: Core, leader: Leader) -> None:
    """Raise the leader's own match index to its durable index, and commit what that allows."""
    durable = core.log.durable_index
    if durable > leader.matches[core.id]:
        leader.matches[core.id] = durable
        maybe_commit(core, leader)
        leader.release(min(core.log.commit_index, durable, core.log.applied_index))


def peer_changed(leader: Leader, peer_id: NodeId) -> None:
    """Probe a follower whose connection closed or opened, since appends in flight may be lost."""
    peer = leader.progress.get(peer_id)
    # A snapshot transfer uses a separate connection, and `snapshot_ended` reports its end.
    if peer is not None and peer.pace is not Pace.SNAPSHOT:
        peer.become_probe(peer.match + 1)
        leader.dirty = True
