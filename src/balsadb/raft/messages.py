"""The messages that Raft nodes exchange.

Every message names its sender, its receiver and the sender's term (for pre-votes: the term it would campaign
in). They are plain values: `wire` turns them into bytes, the simulator passes them as they are. The type
`Number` limits integer fields, so the decoder rejects values that are out of range.
"""

from __future__ import annotations

from typing import Annotated

import msgspec
from msgspec import Meta

from balsadb.raft.types import NUMBER_MAX, Member

type Number = Annotated[int, Meta(ge=0, le=NUMBER_MAX)]
"""A term, index, round, time or node id that came over the network."""


class Addressed(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The fields with which every message between nodes begins. Tags 17 to 19 are in `replica.messages`."""

    source: Number
    """Node id of the sender."""
    target: Number
    """Node id of the receiver."""
    term: Number
    """Term of the sender."""


class VoteRequest(Addressed, frozen=True, tag=1):
    """Asks for a vote, or asks whether one would be given (pre-vote, thesis 9.6).

    In a pre-vote `term` is the term that the sender would campaign in; no node changes its term for it.
    """

    last_index: Number
    last_term: Number
    pre: bool = False
    transfer: bool = False
    """True in a leadership transfer: voters grant the vote even though they hear a leader (rule M3)."""


class VoteResponse(Addressed, frozen=True, tag=2):
    """Answers a `VoteRequest`.

    A refusal carries the voter's own term, so that the candidate can adopt it; a granted pre-vote carries the
    term that was asked about.
    """

    granted: bool
    pre: bool = False
    clock_ms: Number = 0
    """Sender's wall clock (rule S6)."""
    time_ms: Number = 0
    """The sender's estimate of log time, for a candidate that has none (rule S6); 0 if unknown."""


class Append(Addressed, frozen=True, tag=3):
    """Raft's AppendEntries request. With no entries, it only probes whether the follower's log matches."""

    prev_index: Number
    """Index right before the first entry."""
    prev_term: Number
    commit: Number
    """The leader's commit index. The follower commits only as far as its log is known to match."""
    round: Number
    """The leader's newest ReadIndex round when the message was built (rule R2)."""
    entries: tuple[bytes, ...] = ()
    """Encoded entries (`raft/entry.py`), consecutive from `prev_index` + 1."""


class AppendResponse(Addressed, frozen=True, tag=4):
    """Rejects an `Append`, or acknowledges entries that match the leader's log and are durable (rule W1)."""

    match: Number
    """All entries up to here equal the leader's and are on the follower's disk. 0 in a rejection."""
    rejected: bool = False
    """True when the entry at `prev_index` did not match."""
    prev_index: Number = 0
    """In a rejection: the `prev_index` of the rejected `Append`, so the leader can spot stale rejections."""
    hint_index: Number = 0
    """In a rejection: the last index at which the logs may still match, skipping conflicting terms."""
    hint_term: Number = 0
    """In a rejection: the follower's term at `hint_index`."""
    clock_ms: Number = 0
    """Sender's wall clock (rule S6)."""


class Heartbeat(Addressed, frozen=True, tag=5):
    """The leader's heartbeat, with its ReadIndex round. A full append window never delays it (rule R4)."""

    commit: Number
    """The leader's commit index. The follower commits only as far as its log is known to match."""
    round: Number
    """The leader's newest ReadIndex round when the message was built (rule R2)."""
    sent: Number = 0
    """Index of the last entry sent to this follower before this heartbeat, whether or not it arrived."""
    match: Number = 0
    """The leader's match index for this follower. A follower with a shorter log has lost entries (rule
    W5)."""
    time_ms: Number = 0
    """Log time, from which the next leader continues (rule S6)."""
    matches: tuple[tuple[Number, Number], ...] = ()
    """The match index of each member, so that any node can answer WAIT; may be empty."""
    unheard: Number = 0
    """For how many ticks longer than the quorum this follower has not answered (rule M5)."""
    resigns: bool = False
    """True in the last message of a leader that hears no quorum, so that followers campaign at once (rule
    M3)."""
    asks_promise: bool = False
    """True if the leader wants a lease (rule R7). Versions before 0.7.0 ignore it."""


class RoundAck(Addressed, frozen=True, tag=6):
    """Confirms that the sender still followed this leader when it got `round` (rules R2, R4).

    It also reports how far the follower's log matches, so that a lost append or a lost acknowledgement is
    noticed by the next heartbeat at the latest.
    """

    round: Number
    """The newest ReadIndex round that the sender has received; 0 confirms no round."""
    verified: Number = 0
    """The sender's log matches the leader's up to this index, but may not be durable that far."""
    match: Number = 0
    """The sender's log matches the leader's and is durable up to this index."""
    sent: Number = 0
    """Echo of `Heartbeat.sent`; 0 in response to an `Append`. If `verified` is lower, an append was lost."""
    clock_ms: Number = 0
    """Sender's wall clock (rule S6)."""
    waits: bool = False
    """True if the sender has subscribed, tracking or blocked clients, and so must be told of each commit at
    once (rule P7)."""
    promises: bool = False
    """True if the sender will help to elect no other leader for `Options.promise_ms` (rule R7)."""


class Propose(Addressed, frozen=True, tag=7):
    """Payloads forwarded to the leader, which may append them only in this message's term (rule P1)."""

    payloads: tuple[bytes, ...]


class ProposeRejected(Addressed, frozen=True, tag=8):
    """A hint that a `Propose` was not appended. An earlier copy of it may still be in the log (rule P1)."""

    busy: bool = False
    """True if the leader is at `uncommitted_bytes_max` or is transferring leadership; False if the `Propose`
    reached a node that does not lead its term."""


class ReadIndexRequest(Addressed, frozen=True, tag=9):
    """A follower asks for an index at which it may serve linearizable reads (thesis 6.4)."""

    boot: Number
    counter: Number
    """(source, boot, counter) names the request and is never used again (rule R3)."""


class ReadIndexResponse(Addressed, frozen=True, tag=10):
    """Answers a `ReadIndexRequest` once a majority has confirmed that the sender is still the leader."""

    boot: Number
    counter: Number
    index: Number
    clock_ms: Number = 0
    """The leader's log time, for computing TTLs (rule S6)."""


class CommitAdvance(Addressed, frozen=True, tag=11):
    """Tells the origin of an entry at once that the commit index moved (rule P7). Not answered."""

    commit: Number


class StateRequest(Addressed, frozen=True, tag=12):
    """Requests a snapshot, for a follower whose log is intact but whose state is lost (rule W5)."""

    index: Number
    """The last compacted index of the follower's log. The snapshot must cover at least this index."""


class TimeoutNow(Addressed, frozen=True, tag=13):
    """Tells the target of a leadership transfer to campaign at once (thesis 3.10)."""


class Removed(Addressed, frozen=True, tag=14):
    """Tells the receiver that its removal is committed, so that it stops participating (rule M1)."""


class ChangeRequest(Addressed, frozen=True, tag=15):
    """An operator's request for a membership change or a leadership transfer."""

    number: Number
    """Identifies the request; echoed in the response."""
    based_on: Number
    """`fingerprint` of the configuration to be changed. The leader denies the request if its current
    configuration has another fingerprint (rule M2)."""
    add: tuple[Member, ...] = ()
    """Nodes that are to become voters."""
    remove: tuple[Number, ...] = ()
    """Members to remove."""
    transfer: bool = False
    """True for a leadership transfer to `successor`; a `successor` of 0 means the most up-to-date voter."""
    successor: Number = 0
    as_standbys: bool = False
    """True if the nodes in `add` are to stay learners."""


class ChangeResponse(Addressed, frozen=True, tag=16):
    """Answers a `ChangeRequest`: begun, retry later, or refused."""

    number: Number
    status: Number
    """A `balsadb.raft.membership.ChangeStatus`."""
    reason: str = ""
    """Why the change did not start, as a message for the operator."""


type Message = (
    VoteRequest
    | VoteResponse
    | Append
    | AppendResponse
    | Heartbeat
    | RoundAck
    | Propose
    | ProposeRejected
    | ReadIndexRequest
    | ReadIndexResponse
    | CommitAdvance
    | StateRequest
    | TimeoutNow
    | Removed
    | ChangeRequest
    | ChangeResponse
)
