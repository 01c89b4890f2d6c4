"""A new node's part in a split: it copies its state at the fence, says so, and waits for the decision.

    learner --fence--> prepared --the log has the new shard--> member of that shard
       ^                   |
       +----- aborted -----+

A prepared node never decides alone, and keeps its copy through restarts until it knows (rules D2, D3).
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.protocol.shard_map import ShardMap, decode_map
from balsadb.kv.store.metadata import StateMetadata
from balsadb.protocol.reply import Reply
from balsadb.replica.replica import Replica
from balsadb.shards.birth import make_child
from balsadb.shards.reports import ASK_FOR_REPORT, read_report
from balsadb.shards.surroundings import Proposer, Surroundings

ASK_MS: Final = 250
"""How often a prepared node asks others for the decision. Once it is removed, it gets no more entries."""
ASK_SECONDS: Final = 1.0


class Newcomer:
    """Does nothing on a node that is no newcomer."""

    def __init__(
        self, replica: Replica, surroundings: Surroundings, prepared: StateMetadata | None, fence_ms: int
    ) -> None:
        """`prepared` is the metadata of the copy that an earlier process has made."""
        self._replica = replica
        self._surroundings = surroundings
        self._proposer = Proposer(replica, surroundings)
        self.child: ShardMap | None = None if prepared is None else decode_map(prepared.shards)
        """The shard map in the copy, while there is one."""
        self._is_busy = False
        """True while the copy is being made, deleted or adopted."""
        self._fence_ms = fence_ms
        self._ask_ms = self._asked = self._give_up_ms = 0
        fence, view = replica.view.shards.map.fence, replica.view
        if fence is not None and fence.index == view.applied_index and view.id in fence.nodes:
            replica.gate.hold(fence.index)

    def step(self, now_ms: int) -> None:
        """Take the next step, if one is due."""
        if self._is_busy:
            return
        if self.child is None:
            self._ask_ms = now_ms + 2 * ASK_MS
            self._prepare(now_ms)
            return
        view, born = self._replica.view, self.child.itself.born
        if self._replica.gate.held <= born:
            self._release()
        if self._replica.is_broken or self._replica.gate.diverged:
            pass
        elif self._judge(view.shards.map, view.applied_index):
            return
        elif (fence := view.shards.map.fence) and fence.index == born and view.id not in fence.prepared:
            self._proposer.propose(b"PREPARED", b"%d" % born, b"%d" % view.id)
        if now_ms >= self._ask_ms:
            self._ask_ms = now_ms + ASK_MS
            self._ask(self.child)

    def _prepare(self, now_ms: int) -> None:
        replica = self._replica
        index = replica.gate.held
        if not index:
            self._give_up_ms = 0
            return
        self._give_up_ms = self._give_up_ms or now_ms + self._fence_ms
        if now_ms >= self._give_up_ms:
            self._release()  # the leader aborts the split
        elif replica.snapshot_index < index:
            if all(checkpoint.index < index for checkpoint in replica.store.checkpoints):
                replica.take_snapshot()
                self._surroundings.wake()
        elif replica.repair.is_confirmed(index):  # a diverged copy would become the child's truth (rule S10)
            self._is_busy = True
            self._surroundings.prepare(make_child, self._prepared)

    def _prepared(self, child: StateMetadata | None) -> None:
        self._is_busy = False
        self._release()
        if child is not None:
            self.child = decode_map(child.shards)
            self.step(0)

    def _release(self) -> None:
        self._give_up_ms = 0
        if self._replica.gate.held:
            self._replica.gate.hold(0)
            self._surroundings.wake()

    def _ask(self, child: ShardMap) -> None:
        """Ask the next of the parent's members, which include the siblings."""
        members = self._replica.configuration.members
        others = [one.client_address for one in members if one.id != self._replica.view.id]
        addresses = list(
            dict.fromkeys([*filter(None, others), *[s for one in child.shards for s in one.servers]])
        )
        self._asked += 1
        self._surroundings.ask(
            addresses[self._asked % len(addresses)], ASK_FOR_REPORT, ASK_SECONDS, self._told
        )

    def _told(self, reply: Reply) -> None:
        report = read_report(reply)
        if report is not None and not self._is_busy:
            is_parent = report.cluster_id == self._replica.configuration.cluster_id.hex()
            self._judge(report.map, report.applied_index if is_parent else 0)

    def _judge(self, shards: ShardMap, parent_index: int) -> bool:
        """Act on the decision if a committed map shows it. Only the parent's can show an abort."""
        child = self.child
        if child is None or shards.family != child.family:
            return False
        own = child.itself
        is_aborted = parent_index >= own.born and (shards.fence is None or shards.fence.index != own.born)
        if shards.find(own.key) is not None:
            self._is_busy = True
            self._surroundings.decided(own.name, True)
            self._surroundings.adopt()
        elif is_aborted or child.is_outdated_by(shards):
            self._is_busy = True
            self._surroundings.decided(own.name, False)
            self._surroundings.discard(self._discarded)
        return self._is_busy

    def _discarded(self) -> None:
        self._is_busy, self.child = False, None
