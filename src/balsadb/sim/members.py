"""Counts the membership changes and leadership transfers of a run.

A passing run says little about membership changes if hardly any happened in it. The counts come from the
configurations that servers have applied, and from the terms started by a TimeoutNow. Servers are observed
only between turns, so a configuration is missed if every server applies the next one in the same turn.
"""

from __future__ import annotations

import msgspec

from balsadb.raft.messages import TimeoutNow
from balsadb.raft.node import Role
from balsadb.raft.types import Configuration, NodeId, Term
from balsadb.replica.messages import PeerMessage
from balsadb.replica.replica import Replica


class MemberCounts(msgspec.Struct, frozen=True):
    """Counts of membership operations. One that adds or removes several nodes counts once."""

    asked: int = 0
    """Requests sent to servers, successful or not. A removed leader's automatic transfer is not included."""
    begun: int = 0
    """Membership changes that have begun: their first configuration entry was committed."""
    added: int = 0
    """Completed additions: the new members are voters."""
    removed: int = 0
    """Completed removals, of voters or of learners whose addition was abandoned."""
    replaced: int = 0
    """Completed replacements, which add and remove members in one step."""
    handed_over: int = 0
    """Completed leadership transfers."""

    @property
    def completed(self) -> int:
        """The number of completed membership changes and leadership transfers."""
        return self.added + self.removed + self.replaced + self.handed_over

    def __add__(self, other: MemberCounts) -> MemberCounts:
        mine, theirs = msgspec.structs.astuple(self), msgspec.structs.astuple(other)
        return MemberCounts(*(a + b for a, b in zip(mine, theirs, strict=True)))

    def __str__(self) -> str:
        return (
            f"{self.asked} changes of the members and the leader asked for, {self.begun} of the members "
            f"begun; completed {self.completed}: {self.added} additions, {self.removed} removals, "
            f"{self.replaced} replacements, {self.handed_over} hand-overs"
        )


class MemberWatch:
    """Observes all servers of a run, and counts membership changes and leadership transfers."""

    def __init__(self, configuration: Configuration) -> None:
        self.asked = 0
        self._newest: dict[NodeId, Configuration] = {}
        """The latest configuration that each server was seen to have applied."""
        self._seen: set[Configuration] = {configuration}
        """All committed configurations seen so far. None recurs: the list of removed members only grows."""
        self._ordered: set[tuple[Term, NodeId]] = set()
        """For each leadership transfer that was started, the term that its target would lead, and its id."""
        self._led: set[Term] = set()
        self._begun = self._added = self._removed = self._replaced = self._handed_over = 0

    @property
    def counts(self) -> MemberCounts:
        """The counts of membership changes and leadership transfers so far in this run."""
        return MemberCounts(
            self.asked, self._begun, self._added, self._removed, self._replaced, self._handed_over
        )

    def delivered(self, message: PeerMessage) -> None:
        """Record a message if it is a TimeoutNow, which starts a leadership transfer."""
        if isinstance(message, TimeoutNow):
            self._ordered.add((message.term + 1, message.target))

    def look(self, replica: Replica) -> None:
        """Observe a server after a turn. This is cheap if nothing has changed."""
        node, configuration = replica.node, replica.configuration
        if node.role is Role.LEADER and node.term not in self._led:
            self._led.add(node.term)
            self._handed_over += (node.term, node.id) in self._ordered
        before = self._newest.get(node.id)
        if configuration is not before:
            self._newest[node.id] = configuration
            if configuration not in self._seen:
                self._seen.add(configuration)
                self._count(before, configuration)

    def _count(self, before: Configuration | None, now: Configuration) -> None:
        """Count a membership change that begins or completes with the step from `before` to `now`."""
        if before is None:
            return
        if now.changing and not before.changing:
            self._begun += 1
        if before.outgoing and not now.outgoing:
            came, left = set(before.voters) - set(before.outgoing), set(before.outgoing) - set(before.voters)
            self._replaced += bool(came and left)
            self._added += bool(came and not left)
            self._removed += bool(left and not came)
        elif not now.changing and set(now.removed) > set(before.removed):
            self._removed += 1  # a learner was removed before its promotion
