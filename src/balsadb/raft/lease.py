"""Read leases: for a short time after a ReadIndex round, the leader confirms reads without another (rule R7).

A follower that acknowledges a new round may *promise* to help elect no other leader for `Options.promise_ms`.
Once a quorum has promised, nobody can be elected before the first of those promises ends. The leader relies
on that for the shorter `Options.lease_ms`, counted from before it sent the round. No two clocks are compared,
so only their rates matter.

* A follower promises if `read-leases` is on, or if the leader asks for it, because a client allows leases.
* A promise is kept whatever happens later, so the setting may change at any time, and differ between nodes.
* Promises are not stored. A node that starts assumes that it has just made one.
* A leadership transfer overrides promises, so the leader gives up leases before it sends `TimeoutNow`.
"""

from __future__ import annotations

from balsadb.raft.quorum import Halves, is_quorum_of
from balsadb.raft.types import Millis, NodeId, Round


class Lease:
    """A leader's lease, and the round with which it asks for the next one."""

    __slots__ = ("_began_ms", "_promised", "_round", "asks_until_ms", "is_given_up", "is_wanted", "until_ms")

    def __init__(self) -> None:
        self.until_ms: Millis = 0
        """The lease holds while the leader's monotonic clock is below this."""
        self.is_given_up = False
        """True for the rest of a term in which `TimeoutNow` was sent, since that may arrive at any time."""
        self.is_wanted = False
        """True if a client allows leases, so that the next round asks for promises."""
        self.asks_until_ms: Millis = 0
        """Until then, heartbeats ask for promises."""
        self._round: Round = 0
        """The round whose promises are being counted; 0 for none."""
        self._began_ms: Millis = 0
        self._promised: set[NodeId] = set()

    def is_fresh(self, now_ms: Millis, lease_ms: int) -> bool:
        """Tell whether at least half of the lease is left, so that no read has to renew it."""
        return now_ms < self.until_ms and 2 * (self.until_ms - now_ms) >= lease_ms

    def ask(self, leader: NodeId, number: Round, now_ms: Millis, lease_ms: int) -> None:
        """Count the promises for a round that begins now, unless an earlier one may still give a lease."""
        if not self._round or now_ms >= self._began_ms + lease_ms:
            self._round, self._began_ms, self._promised = number, now_ms, {leader}

    def take_promise(self, source: NodeId, number: Round, halves: Halves, lease_ms: int) -> None:
        """Count a follower's promise, which came with its acknowledgement of round `number`."""
        if 0 < self._round <= number and not self.is_given_up:
            self._promised.add(source)
            if is_quorum_of(halves, self._promised):
                self.until_ms, self._round = self._began_ms + lease_ms, 0

    def give_up(self) -> None:
        """End the lease, and take no other."""
        self.until_ms, self.is_given_up = 0, True


class Promise:
    """A node's promise neither to vote nor to campaign."""

    __slots__ = ("_is_due", "_promise_ms", "_until_ms", "leases_on")

    def __init__(self, promise_ms: int, may_be_forgotten: bool) -> None:
        """`may_be_forgotten` is True if an earlier process may have promised."""
        self.leases_on = False
        """The setting `read-leases`, which the replica passes on. Without it, a follower promises only when
        asked, and a leader uses a lease only for the clients that allow it."""
        self._promise_ms = promise_ms
        self._until_ms: Millis = 0
        self._is_due = may_be_forgotten
        """True until the start is timed. The monotonic clock is not known before the first tick or
        message."""

    def make(self, now_ms: Millis) -> None:
        """Promise from now on."""
        self._until_ms, self._is_due = now_ms + self._promise_ms, False

    def binds(self, now_ms: Millis) -> bool:
        """Tell whether a leader may still rely on this node's promise."""
        if self._is_due:
            self.make(now_ms)
        return now_ms < self._until_ms
