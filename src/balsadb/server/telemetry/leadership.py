"""Records the changes of the leader and of this node's role, with their reasons.

The Raft core does not report reasons. They are inferred by comparing its role, term, vote and connections
before and after a turn, so changes that begin and end within one turn are missed.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Set
from typing import Final, NamedTuple

from balsadb.daemon.event_log import event_log
from balsadb.raft.core import Core
from balsadb.raft.roles import Candidate, Follower, Leader, Role
from balsadb.raft.types import NO_NODE, Millis, NodeId, Term

CHANGES_MAX: Final = 32
"""Number of recent leader changes that are kept."""


class LeaderChange(NamedTuple):
    """A change of the leader as this node saw it, including the loss of a leader."""

    time_ms: Millis
    """When the change was noticed, by this node's wall clock."""
    term: Term
    leader: NodeId
    """The new leader; `NO_NODE` if the leader was lost and an election follows."""
    previous: NodeId
    reason: str
    """The reason as this node sees it, as a phrase without a final period. Other nodes may report another
    reason."""


class Leadership:
    """Watches one node's role and leader. It checks once per turn, so it misses shorter-lived changes."""

    def __init__(
        self,
        core: Core,
        connected: Callable[[], Set[NodeId]],
        wall_ms: Callable[[], Millis],
        why_handing_over: Callable[[Leader], str] = lambda _: "",
        say: Callable[..., None] = event_log.say,
    ) -> None:
        """`connected` tells which other nodes this one has a connection to.

        `why_handing_over` returns the reason for a leadership transfer, or an empty string if an operator
        requested the transfer.
        """
        self._core = core
        self._connected = connected
        self._wall_ms = wall_ms
        self._why_handing_over = why_handing_over
        self._say = say
        self._state = core.state
        self._leader = core.state.leader
        self._term = core.term
        self.changes: deque[LeaderChange] = deque(maxlen=CHANGES_MAX)
        """Recent leader changes, oldest first."""
        self.leader_changes = 0
        """Number of times that this node learned of a leader other than the previous one."""
        self.elections = 0
        """How often this node asked for votes, pre-votes not counted."""
        self.wins = 0
        """How often this node was elected."""
        self._last = NO_NODE
        """The last known leader; it stays set during elections."""
        self.on_leader: Callable[[], None] = _ignore
        """Called when this node learns of a leader other than the previous one."""

    def recent(self, since_ms: Millis) -> int:
        """Return how many leaders were elected since `since_ms`. One that is found again does not count."""
        led = [change for change in self.changes if change.leader != NO_NODE]
        return len({one.term for one in led} - {one.term for one in led if one.time_ms < since_ms})

    def look(self) -> None:
        """Record what has changed since the last call."""
        state = self._core.state
        if state is not self._state or state.leader != self._leader:
            self._changed()

    def _changed(self) -> None:
        state, before = self._core.state, self._state
        if state is not before:
            self.elections += state.role is Role.CANDIDATE
            self.wins += state.role is Role.LEADER
        previous, leader = self._leader, state.leader
        reason = self._why(previous, leader)
        switched = leader not in (NO_NODE, self._last)
        if leader != previous:
            self.leader_changes += switched
            self.changes.append(LeaderChange(self._wall_ms(), self._core.term, leader, previous, reason))
            if leader != NO_NODE:
                self._last = leader
        if state.role is not before.role:
            self._tell_role(reason)
        elif leader != previous:
            self._say("leader", leader=leader, previous=previous, term=self._core.term, reason=reason)
        self._state, self._leader, self._term = state, leader, self._core.term
        if switched:
            self.on_leader()

    def _tell_role(self, reason: str) -> None:
        state, before = self._core.state, self._state
        votes = None
        if isinstance(before, Candidate) and isinstance(state, Leader):
            votes = sorted(node for node, granted in before.votes.items() if granted)
        self._say(
            "role",
            role=state.role.value,
            previous=before.role.value,
            term=self._core.term,
            leader=state.leader,
            votes=votes,
            reason=reason,
        )

    def _why(self, previous: NodeId, leader: NodeId) -> str:
        term, before, state = self._core.term, self._state, self._core.state
        if isinstance(before, Leader):
            return self._why_not_leading(before)
        if isinstance(state, Leader):
            return f"this node was elected in term {term}"
        if leader != NO_NODE:
            if previous != NO_NODE:
                return f"node {leader} was elected in term {term} instead of node {previous}"
            return f"node {leader} made itself known as the leader of term {term}"
        if previous != NO_NODE:
            return self._why_without_leader(previous)
        if isinstance(state, Follower):
            return self._why_stepping_back()
        if state.role is Role.CANDIDATE and before.role is Role.PRE_CANDIDATE:
            return "a majority would vote for this node"
        if before.role is Role.CANDIDATE:
            return "no majority voted for this node in time"
        if isinstance(before, Follower) and before.hurry_until:
            # `hurry_until` is the tick at which a fast failover ends (rule M3). If it lies within the first
            # election timeout, it was set at startup and not by the loss of a leader.
            if before.hurry_until <= self._core.options.election_ticks:
                return "no leader was heard since this node started"
            return "the leader is gone, and no other node has taken over yet"
        return "no leader was heard for an election timeout"

    def _why_not_leading(self, before: Leader) -> str:
        term = self._core.term
        if before.transfer_to != NO_NODE:
            why = "it leaves the cluster" if before.handovers else self._why_handing_over(before)
            return f"this node handed over to node {before.transfer_to}{why and f'; {why}'}"
        if term != self._term:
            return f"this node led and was told of term {term}"
        if not self._core.configuration.is_voter(self._core.id):
            return "this node led and is no voter any more"
        if not self._heard_majority(before):
            return "this node had not heard a majority for an election timeout and stepped down"
        return f"this node led and stepped down in term {term}"

    def _why_without_leader(self, previous: NodeId) -> str:
        term, before, state = self._core.term, self._state, self._core.state
        if self._core.told_removed:
            return "this node was removed from the cluster"
        if state.role is Role.CANDIDATE and before.role is Role.FOLLOWER:
            # Only a leadership transfer turns a follower into a candidate without a pre-vote.
            return f"node {previous} told this node to take over"
        if state.role is Role.FOLLOWER and term != self._term:
            return f"another node asked for votes in term {term}"
        # Check both connections to the leader. A fast failover (nonzero `hurry_until`) shows that the inbound
        # one has closed (rule M3). The outbound one, which `_connected` reports, may close a moment later.
        if (not isinstance(state, Leader) and state.hurry_until) or previous not in self._connected():
            return f"the connection to node {previous} is gone"
        return f"node {previous} was silent for an election timeout"

    def _why_stepping_back(self) -> str:
        """Say why a candidate became a follower again without having learned of a leader."""
        core = self._core
        if core.told_removed:
            return "this node was removed from the cluster"
        if core.vote not in (NO_NODE, core.id):
            return f"this node voted for node {core.vote} in term {core.term}"
        if core.term != self._term:
            return f"another node was in a later term: {core.term}"
        return "another node has the better claim to lead"

    def _heard_majority(self, leader: Leader) -> bool:
        recent = self._core.now - self._core.options.election_ticks
        heard = {peer.id for peer in leader.peers if peer.heard > recent} | {self._core.id}
        configuration = self._core.configuration
        halves = [half for half in (configuration.voters, configuration.outgoing) if half]
        return all(2 * sum(node in heard for node in half) > len(half) for half in halves)


def _ignore() -> None:
    """Do nothing; the default for `on_leader`."""
