"""Linearizable reads by ReadIndex (rules R1-R4), and a bound on the staleness of the local state.

    waiting (requests) -> asked (context) -> confirmed (index) -> applied >= index: run

`batching/reads.py` decides how many reads share one ReadIndex request.

A ReadIndex request is never resent. If its response may be lost, its reads return to `waiting` and join a new
request with a new context, so that a late response to the old one confirms nothing (rule R3).

ReadIndex also bounds staleness: once the read index is applied, this node has every write that was
acknowledged before the request was sent. Other messages from the leader prove no such thing, since they may
have been delayed and their sender deposed. So a node sends ReadIndex requests periodically even without
reads.

If `read-leases` is off, a lease confirms only reads of connections that allow it (rule R7). So it confirms no
batch with another read in it, no batch that was asked earlier, and no bound on staleness. The same holds
for a client that confirms its read itself (rule R10).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from typing import Final

from balsadb.protocol.reply import Reply
from balsadb.raft.node import Node
from balsadb.raft.reads import read_unconfirmed, want_lease
from balsadb.raft.ready import ReadState
from balsadb.raft.types import Index, Term
from balsadb.replica.batching.reads import ReadBatching
from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.reads.confirmation import ClientConfirmation
from balsadb.replica.requests.interface import Answers, Ending, RequestQueue
from balsadb.replica.requests.refusals import NO_LEADER, NOT_CONFIRMED
from balsadb.replica.requests.request import Request, RequestKind

_CLOCK: Final = RequestKind.CLOCK
_NOT: Final = Wait.NOT
LOST_RESENDS: Final = 3
"""A ReadIndex request is abandoned after this multiple of `resend_ms`. Raft retries it much sooner."""


class ReadIndexBatch:
    """Requests that wait for one read index."""

    __slots__ = ("asked_ms", "is_private", "requests")

    def __init__(self, requests: list[Request], asked_ms: int, is_private: bool) -> None:
        self.requests = requests
        self.asked_ms = asked_ms
        self.is_private = is_private
        """True if a lease or the client confirms them, which proves nothing to others."""


class Reads(RequestQueue):
    """This node's linearizable reads, from their arrival until their read index is applied."""

    def __init__(self, node: Node, options: ReplicaOptions) -> None:
        self._node = node
        self._options = options
        self.confirmation = ClientConfirmation(node)
        self._probe_ms, self._idle_probe_ms = options.probe_ms, options.idle_probe_ms
        self._waiting: list[Request] = []
        self._asked: dict[int, ReadIndexBatch] = {}
        """ReadIndex requests in flight, keyed by their id (`context`), in the order sent."""
        self.confirmed: deque[tuple[Index, Term, ReadIndexBatch]] = deque()
        """Confirmed reads that wait for their index to be applied, as (index, leader's term, reads)."""
        self._context = 0
        self._asked_last_ms: int | None = None
        """When the newest ReadIndex request was sent."""
        self._batching = ReadBatching(options)
        self.wait = Wait.NOT
        """How long the queued reads wait for more reads to share their ReadIndex request."""
        self.watched = False
        """True if a READONLY read arrived since the last ReadIndex request, so the next is sent sooner."""
        self._fresh_ms: int | None = None
        """Everything committed before this time has been applied here; None until the first confirmation."""

    def add(self, request: Request) -> None:
        """Queue a read for the next ReadIndex request; it must not join one already sent (rule R3)."""
        self._waiting.append(request)

    def is_idle(self) -> bool:
        """Tell whether no read is waiting for a read index, or for that index to be applied."""
        return next(self.everything(), None) is None

    def has_work(self) -> bool:
        """Tell whether reads are queued for the next ReadIndex request, or have lost their leader."""
        if self.confirmed and self.confirmed[0][1] != self._node.term:
            return True
        return len(self._waiting) > 0

    def stale_ms(self, now_ms: int) -> int | None:
        """Return an upper bound on the staleness of the applied state, in milliseconds.

        Returns None if nothing was confirmed since startup. The bound is measured on this node's monotonic
        clock alone, and rounded up to a whole millisecond.
        """
        return None if self._fresh_ms is None else max(0, now_ms - self._fresh_ms) + 1

    @property
    def due_ms(self) -> int:
        """When the next probe is sent, one counts as lost, or the state becomes too stale for any read."""
        if self._asked_last_ms is None or self._fresh_ms is None:
            return 0
        probe_ms = self._asked_last_ms + (self._probe_ms if self.watched else self._idle_probe_ms)
        due_ms = min(probe_ms, self._fresh_ms + self._options.stale_read_ms)
        for batch in self._asked.values():
            due_ms = min(due_ms, batch.asked_ms + LOST_RESENDS * self._options.resend_ms)
        return due_ms

    def flush(self, now_ms: int) -> None:
        """Send one ReadIndex request for all queued reads, or as a periodic staleness probe."""
        if self.confirmed and self.confirmed[0][1] != self._node.term:
            self._requeue_confirmed()
        last, self.wait = self._asked_last_ms, _NOT
        is_due = last is None or now_ms - last >= (self._probe_ms if self.watched else self._idle_probe_ms)
        if self._waiting or is_due:
            self._ask(now_ms, is_due)

    def _ask(self, now_ms: int, is_probe: bool) -> None:
        asked = self._asked
        if not self._node.leader or len(asked) >= self._options.read_questions_max:
            return
        in_flight = sum(len(batch.requests) for batch in asked.values()) if asked else 0
        self.wait = self._batching.wait(
            len(self._waiting), in_flight, self._asked_last_ms if asked else None, now_ms
        )
        if self.wait is not _NOT:
            return
        requests = [request for request in self._waiting if request.replies is None]
        self._waiting.clear()
        if not (requests or is_probe):
            return
        self._context += 1
        header = requests[0].confirmed_by if len(requests) == 1 and not (asked or is_probe) else None
        if header is not None and self.confirmation.suffices(header):
            read_unconfirmed(self._node.core, self._context)
            asked[self._context] = ReadIndexBatch(requests, now_ms, True)
            return
        allowing = 0
        for request in requests:
            if request.order.allows_leases:
                allowing += 1
        has_lease = allowing > 0 and want_lease(self._node.core)
        is_leased = has_lease and allowing == len(requests) and not (asked or is_probe)
        if is_leased and self._node.read_index(self._context, by_lease=True):
            asked[self._context] = ReadIndexBatch(requests, now_ms, True)
        elif self._node.read_index(self._context):
            asked[self._context] = ReadIndexBatch(requests, now_ms, False)
            self._asked_last_ms, self.watched = now_ms, False
        else:
            self._waiting = requests

    def confirm(self, states: Iterable[ReadState]) -> list[tuple[Request, Reply]]:
        """Handle ReadIndex responses, ignoring those to abandoned requests.

        A response also confirms all older requests, since its index was taken after their reads began. So the
        reads of one connection never run out of order (rule P6).

        Returns the confirmed CLOCK requests, each with its reply.
        """
        answered: list[tuple[Request, Reply]] = []
        for state in states:
            newest, clock_ms = state.context, state.clock_ms
            if newest not in self._asked:
                continue
            asked_ms = self._asked[newest].asked_ms
            for context in list(self._asked):
                if context > newest:
                    break
                batch = self._asked.pop(context)
                for request in batch.requests:
                    request.clock_ms = clock_ms
                    if request.kind is _CLOCK and request.replies is None:
                        answered.append((request, [state.index, clock_ms - asked_ms]))
                self.confirmed.append((state.index, state.term, batch))
                self._batching.answered(len(batch.requests), len(self._waiting))
        return answered

    def drop(self, contexts: Iterable[int]) -> None:
        """Requeue the reads of lost ReadIndex requests, and of all later requests to keep order (rule P6)."""
        first = min((context for context in contexts if context in self._asked), default=None)
        if first is None:
            return
        back: list[Request] = []
        for context in [c for c in self._asked if c >= first]:
            back += self._asked.pop(context).requests
        self._waiting[:0] = back

    def _requeue_confirmed(self) -> None:
        """Requeue the confirmed reads, because the leader that confirmed them is gone.

        A read index may be that of the leader's uncommitted no-op (rule R1). If the no-op was lost with the
        leader, the log may not reach that index until a client writes. Until then the confirmed reads, and
        all reads behind them, would be blocked.
        """
        back = [request for _, _, batch in self.confirmed for request in batch.requests]
        back += [request for batch in self._asked.values() for request in batch.requests]
        self.confirmed.clear()
        self._asked.clear()
        self._waiting[:0] = back

    def runnable(self, applied: Index) -> list[Request]:
        """Remove and return the unanswered reads whose read index is applied, in the order confirmed."""
        confirmed = self.confirmed
        requests: list[Request] = []
        while confirmed and confirmed[0][0] <= applied:
            batch = confirmed.popleft()[2]
            if not batch.is_private:
                self._fresh_ms = max(self._fresh_ms or 0, batch.asked_ms)
            requests += [request for request in batch.requests if request.replies is None]
        return requests

    def tick(self, now_ms: int, late_ms: int, has_leader: bool) -> Answers:
        """Abandon unanswered ReadIndex requests, and return the reads that have timed out."""
        lost = [
            context
            for context, batch in self._asked.items()
            if now_ms - batch.asked_ms >= LOST_RESENDS * self._options.resend_ms
        ]
        if lost:
            self.drop(lost)
        # Drop timed-out reads: without a leader, which may last for days, nothing else shrinks the queue.
        self._waiting = [request for request in self._waiting if request.replies is None]
        refusal = NOT_CONFIRMED if has_leader else NO_LEADER
        return [(request, refusal) for request in self.everything() if request.deadline_ms <= late_ms]

    def end(self, ending: Ending) -> Answers:
        """Return the affected reads. They stay where they are, and are skipped once they are answered."""
        return ending.refuse(list(self.everything()))

    def everything(self) -> Iterator[Request]:
        """Yield all unanswered reads."""
        groups = [batch.requests for _, _, batch in self.confirmed]
        groups += [batch.requests for batch in self._asked.values()]
        groups.append(self._waiting)
        for group in groups:
            yield from [request for request in group if request.replies is None]
