"""The nouns of Raft: identifiers, log entries, the hard state, and a cluster configuration.

Names are those of the Raft thesis (Ongaro 2014). All values are plain and immutable, so that they can be
compared, logged and sent without a second thought.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final, TypeAlias

import msgspec

NodeId: TypeAlias = int
"""A server's id, 1 or greater. Never used again once removed (rule P5)."""
Term: TypeAlias = int
"""Election term; 0 before the first election."""
Index: TypeAlias = int
"""Position in the log; the first entry has index 1, and 0 means "before the log"."""
Round: TypeAlias = int
"""Number of a leader's read round within one term (rule R2)."""
Millis: TypeAlias = int
"""Milliseconds: of log time since the Unix epoch where a point in time is meant, else a duration."""

NO_NODE: Final[NodeId] = 0
"""Stands for "no leader known" and "no vote given"."""

NUMBER_MAX: Final = 2**62
"""No term, index, round or time from outside may be greater (a guard against term inflation)."""


class EntryKind(IntEnum):
    """What an entry carries."""

    NOOP = 0
    """Changes no data. A new leader appends one, whose commit lets it count itself up to date (thesis 6.4).
    One with a payload says who may apply entries (rule S9); it has no kind of its own, so that an older
    version can read the log as far as the batch at which it says that it is too old."""
    COMMANDS = 1
    """One batch of client commands with its origin."""
    CLOCK = 2
    """Only moves log time on."""
    MEMBERSHIP = 3
    """A new `Configuration`, in force from the moment it is appended (thesis 4.1)."""


class Entry(msgspec.Struct, frozen=True, gc=False):
    """One entry of the replicated log. `entry.py` makes and reads the encoded form."""

    term: Term
    index: Index
    time_ms: Millis
    """Log time, stamped by the leader; never decreases along the log (rule S6)."""
    kind: EntryKind
    encoded: bytes
    """The whole encoded form, header and payload."""


class HardState(msgspec.Struct, frozen=True, gc=False):
    """What a node must never forget (Raft paper, Figure 2, "persistent state")."""

    term: Term = 0
    """Latest term seen; never decreases."""
    vote: NodeId = NO_NODE
    """The candidate that has this node's vote in `term`; `NO_NODE` when it has not voted."""
    commit: Index = 0
    """A lower bound of the commit index, and of what the node has applied. Written along with other changes,
    never on its own (rule P7)."""


class Member(msgspec.Struct, frozen=True, array_like=True):
    """One server of a configuration."""

    id: NodeId
    peer_address: str
    """host:port on which other servers reach it."""
    client_address: str = ""
    """host:port that clients are told; empty until the member has said it."""
    store_id: bytes = b""
    """Identity of its data directory as bound by the log; empty until bound (rule W5)."""


class Configuration(msgspec.Struct, frozen=True, array_like=True):
    """The members of the cluster, voters and learners, and the ids that were removed.

    `outgoing` is empty except during a joint configuration (thesis 4.3), when both halves must agree.
    """

    voters: tuple[NodeId, ...]
    """Incoming voters, sorted."""
    outgoing: tuple[NodeId, ...] = ()
    """Voters of the old half while joint, sorted; empty otherwise."""
    learners: tuple[NodeId, ...] = ()
    """Non-voting members, sorted; disjoint from both halves."""
    removed: tuple[NodeId, ...] = ()
    """Ids that were members once (rule P5)."""
    members: tuple[Member, ...] = ()
    """Addresses and identities of all voters and learners, sorted by id."""
    cluster_id: bytes = b""
    """Drawn by the first leader; empty until then (rule W5)."""
    promote: tuple[NodeId, ...] = ()
    """Learners that become voters, all in one step, as soon as all of them have caught up (rule M2)."""
    retire: tuple[NodeId, ...] = ()
    """Voters that leave in the same step, replaced by those in `promote`."""
    former: tuple[bytes, ...] = ()
    """Ids that this cluster had before each recovery from a lost majority, the oldest first (rule M4)."""

    @property
    def changing(self) -> bool:
        """Tell whether a change of the members has begun and is not finished."""
        return bool(self.outgoing or self.promote)

    def everyone(self) -> tuple[NodeId, ...]:
        """Return all current members, voters and learners, sorted."""
        return tuple(sorted({*self.voters, *self.outgoing, *self.learners}))

    def is_voter(self, node: NodeId) -> bool:
        """Tell whether `node` votes in either half."""
        return node in self.voters or node in self.outgoing

    def member(self, node: NodeId) -> Member | None:
        """Return the addresses and identity of `node`, or None when it is unknown."""
        return next((m for m in self.members if m.id == node), None)
