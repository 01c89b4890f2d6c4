"""All that one node does for shards, besides applying the log."""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.shard_map import HOME_KEY
from balsadb.kv.store.metadata import StateMetadata
from balsadb.replica.replica import Replica
from balsadb.shards.balancing import Balancer
from balsadb.shards.forwarding import Forwarding
from balsadb.shards.gossip import Gossip
from balsadb.shards.newcomer import Newcomer
from balsadb.shards.parent import FENCE_MS_MAX, Parent
from balsadb.shards.standing import StandingWatch
from balsadb.shards.surroundings import Surroundings

BUSY_SECONDS: Final = 0.01
IDLE_SECONDS: Final = 0.2
"""A node at rest wakes up this often anyway."""
REPORT_MS: Final = 100


class Agent:
    """Call `step` at the start, soon after `ShardRequests.on_change`, and when `step` asks for it."""

    def __init__(
        self,
        replica: Replica,
        surroundings: Surroundings,
        prepared: StateMetadata | None,
        fence_ms: int = FENCE_MS_MAX,
    ) -> None:
        """`prepared` is the metadata of the copy that an earlier process has made for a split."""
        self._replica = replica
        self._surroundings = surroundings
        self._report_ms = 0
        self._dropped = replica.view.shards.dropped
        self._restarts = replica.view.shards.restarts
        self._newcomer = Newcomer(replica, surroundings, prepared, fence_ms)
        self._parent = Parent(replica, surroundings, fence_ms)
        self._gossip = Gossip(replica, surroundings)
        self._forwarding = Forwarding(replica, surroundings)
        self._balancer = Balancer(surroundings)
        self.standing = StandingWatch(replica)

    @property
    def is_prepared(self) -> bool:
        """Tell whether this node has a copy for a split. If so, it may be a member of the new shard."""
        return self._newcomer.child is not None

    def step(self, now_ms: int) -> float | None:
        """Do what is due, and return the seconds until the next step; None in a cluster without shards."""
        replica = self._replica
        shards = replica.view.shards
        self._newcomer.step(now_ms)
        if not shards.map.shards:
            return IDLE_SECONDS if self.is_prepared else None
        if shards.fenced and now_ms >= self._report_ms:  # the newcomers wait for this node's checksum
            self._report_ms = now_ms + REPORT_MS
            replica.repair.reports.wanted = replica.repair.due = True
            self._surroundings.wake()
        if shards.dropped not in (None, self._dropped) and not self.is_prepared:
            self._dropped = shards.dropped
            replica.take_snapshot()  # so that compaction can free their disk space
            self._surroundings.wake()
        if shards.restarts != self._restarts:
            self._restarts = shards.restarts
            replica.take_snapshot()  # so that this node tells old ones even before it has replayed its log
            self._surroundings.wake()
        self._forwarding.step(shards.map, now_ms)
        self.standing.look(now_ms)
        is_current = replica.machine.applied_term == replica.node.term and not replica.is_broken
        if replica.view.is_leader and is_current:
            self._parent.lead(shards.map, now_ms)
            self._gossip.lead(shards.map, now_ms)
            if shards.map.own == HOME_KEY:
                self._balancer.lead(shards.map, replica.node.term, now_ms)
        is_busy = shards.holds_others or self.is_prepared or not replica.queues.shards.is_idle()
        return BUSY_SECONDS if is_busy else IDLE_SECONDS
