"""Tells this node's clients what an applied entry or an installed snapshot means for them."""

from __future__ import annotations

from balsadb.errors import DataError
from balsadb.kv.apply.machine import Outcome, StateMachine
from balsadb.protocol.errors import HALTING
from balsadb.raft.types import Index, NodeId
from balsadb.replica.applying.message_history import MessageHistory
from balsadb.replica.applying.touched import Touched, note_reads, touched_by
from balsadb.replica.applying.turn import Turn
from balsadb.replica.cluster.identity import OLD_META, later_start
from balsadb.replica.reads.long_reads import LongReads
from balsadb.replica.recovery.gate import ApplyGate
from balsadb.replica.requests.queues import Queues
from balsadb.replica.requests.refusals import BEHIND_REFUSAL, UNKNOWN
from balsadb.replica.writes.proposals import Payload


class Responder:
    """Answers the writes that this node has proposed, and wakes blocked and tracking clients."""

    def __init__(
        self,
        node: NodeId,
        boot: int,
        machine: StateMachine,
        turn: Turn,
        queues: Queues,
        long_reads: LongReads,
        gate: ApplyGate,
    ) -> None:
        self._gate = gate
        self._queues = queues
        self._shards = queues.shards
        self._node = node
        self._boot = boot
        self._machine = machine
        self._observed = machine.observed
        self._turn = turn
        self._requests = queues.requests
        self.proposals = queues.proposals
        self._levels = queues.levels
        self.blocked = queues.blocked
        self.long_reads = long_reads
        self._interleaved = long_reads.interleaved
        self.touched: list[Touched] = []
        """The keys changed in this turn, for CLIENT TRACKING; recorded only while a client tracks keys."""
        self.messages = MessageHistory(gate)

    def answer(self, index: Index, outcome: Outcome, own: Payload | None) -> bool:
        """Handle an applied COMMANDS entry. If this process proposed it, answer it and return True."""
        self._levels.follow_log()
        if self._machine.state.shards is not self._shards.ownership:
            self._follow_shards()
        if self._observed.changes or self._observed.database_replaced:
            self.tell_changes(own)
        if self._machine.state.digests.in_background:
            self.long_reads.digests.add()
        if self._observed.reads:
            if own is not None:
                note_reads(self._observed.reads, own)
            self._observed.reads = []
        if not outcome.ran or outcome.node != self._node or outcome.boot < self._boot:
            return False
        if own is None:
            # The payload has this node's id and the current or a later boot, but was not proposed here.
            raise DataError("META", None, later_start(outcome.boot, self._boot), OLD_META)
        # This process is the entry's origin, so it answers the clients, with the replies it just computed.
        sequence, now_ms = outcome.sequence, self._turn.now_ms
        for request, replies in (
            self.proposals.ran_partly(sequence, outcome.replies, outcome.stop, now_ms, self._turn.deadline_ms)
            if outcome.stop
            else self.proposals.ran(sequence, outcome.replies, now_ms)
        ):
            request.order.written = index
            # For CLIENT TRACKING: later commands of this same entry may change keys that the request read.
            request.seen_index = index - 1
            if request.waits:
                self.blocked.answer(request, replies, now_ms)
            elif self._shards.ownership.behind and self._shards.holds_replies(request, replies):
                pass
            elif self.long_reads.jobs or self._interleaved.begun:
                self._interleaved.finish(request, replies)
            else:
                self._requests.finish(request, replies)
        if self.blocked.waiters.passed:
            self.blocked.wake_passed()
        if outcome.stop:
            _note_begun(own, index)
            self._refuse_halted(own)
        if self._interleaved.begun:
            self._interleaved.end_entry(own.requests)
        return True

    def _follow_shards(self) -> None:
        """Act on a new shard map. A newcomer stops at its fence (rule D2)."""
        self._queues.follow_shards()
        fence = self._machine.state.shards.map.fence
        if fence is not None and fence.index == self._machine.applied_index and self._node in fence.nodes:
            self._gate.hold(fence.index)

    def _refuse_halted(self, payload: Payload) -> None:
        """Refuse the rest of a request that was refused for now, rather than spend an entry on each of its
        commands."""
        for request in payload.requests:
            if request.replies is None and request.progress is not None:
                replies = request.progress.replies
                if any(reply is one for reply in replies for one in HALTING):
                    self._requests.refuse(request, BEHIND_REFUSAL)

    def tell_changes(self, payload: Payload | None = None) -> None:
        """Notify blocked clients and tracking clients of the keys that the latest entry changed."""
        observed, blocked = self._observed, self.blocked
        changes, database_replaced = observed.changes, observed.database_replaced
        if observed.following and (changes or database_replaced):
            blocked.wake_following(self._machine.awaited.keep_changes())
        if observed.tracking:
            index = self._machine.applied_index
            if database_replaced:
                self.touched.append(Touched(None, index, None))
            self.touched += touched_by(changes, index, payload)
        if database_replaced:
            observed.changes, observed.database_replaced = {}, False
            blocked.wake_all()
        elif changes:
            observed.changes = {}
            blocked.wake(changes)

    def installed(self) -> None:
        """Handle a snapshot that has replaced the state."""
        proposals = self.proposals
        self._levels.follow_log()
        self._gate.hold(0)
        self._follow_shards()
        self.blocked.wake_all()
        if self._observed.tracking:
            self.touched.append(Touched(None, self._machine.applied_index, None))
        self.messages.skip()
        # Rule P4: this node's payloads that the snapshot covers have run, but their replies are unknown here.
        origin = self._machine.origins.get(self._node)
        if origin is not None and origin.boot >= self._boot:
            if origin.boot > self._boot or not proposals.could_reach(origin.last):
                raise DataError("META", None, later_start(origin.boot, self._boot), OLD_META)
            for request in proposals.passed(origin.last):
                self._requests.refuse(request, UNKNOWN)
        proposals.discard_dead(self._machine.applied_term)


def _note_begun(payload: Payload, index: Index) -> None:
    """Note the state that was read by a request that goes on in a later entry."""
    for request in payload.requests:
        progress = request.progress
        if request.replies is None and progress is not None and progress.replies and not progress.first_index:
            progress.first_index = index - 1
