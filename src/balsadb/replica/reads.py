"""Reads of this node: one read-index question for many (rules R1-R4), and how old its state may be.

    waiting (requests) -> asked (context) -> confirmed (index) -> applied >= index: run

`batching/reads.py` decides how many share a question.

A question is never asked twice: when its answer may be lost, its requests go back to `waiting` and join a
new question with a new context, so that a late answer to the old one confirms nothing (rule R3).

A question says more than its reads need: when its answer is applied, this node has everything that any client
was told to be done before the question was asked. That is the only proof of it. A message of the leader
proves nothing of the kind: it may have been under way for long, and its sender may have been deposed
meanwhile. So a node asks now and then even without reads, and always knows how old its own state is at most.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator

from balsadb.raft.node import Node
from balsadb.raft.ready import ReadState
from balsadb.raft.types import Index, Term
from balsadb.replica.batching.reads import ReadBatching
from balsadb.replica.batching.wait import Wait
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.request import Request


class Question:
    """Requests that wait for one read index."""

    __slots__ = ("asked_ms", "requests")

    def __init__(self, requests: list[Request], asked_ms: int) -> None:
        self.requests = requests
        self.asked_ms = asked_ms


class Reads:
    """All reads of one node that have no answer yet."""

    def __init__(self, node: Node, options: ReplicaOptions) -> None:
        self._node = node
        self._options = options
        self._probe_ms, self._idle_probe_ms = options.probe_ms, options.idle_probe_ms
        self._waiting: list[Request] = []
        self._asked: dict[int, Question] = {}
        """By context; in the order asked."""
        self._confirmed: deque[tuple[Index, Term, Question]] = deque()
        """Waiting for the applied index; in the order confirmed, with the term of the leader."""
        self._context = 0
        self._asked_last_ms: int | None = None
        """When the newest question was asked."""
        self._batching = ReadBatching(options)
        self.wait = Wait.NOT
        """Until when reads wait for others."""
        self.watched = False
        """Whether a READONLY read was answered since the last question: clients see how old the state is."""
        self._fresh_ms: int | None = None
        """Everything committed until then has been applied here; None before the first proof."""

    def add(self, request: Request) -> None:
        """Let a request join the next question; never one that has left already (rule R3)."""
        self._waiting.append(request)

    @property
    def idle(self) -> bool:
        """Tell whether no read waits for anything."""
        return next(self.everything(), None) is None

    @property
    def waiting(self) -> bool:
        """Tell whether requests wait for a question."""
        return bool(self._waiting)

    def stale_ms(self, now_ms: int) -> int | None:
        """Return how old the applied state is at most: what was committed earlier than that is in it.

        None: that is not known, because nothing was confirmed since the start. Both ends are moments of this
        node's own monotonic clock, which counts whole milliseconds, and the one begun counts as well.
        """
        return None if self._fresh_ms is None else max(0, now_ms - self._fresh_ms) + 1

    def flush(self, now_ms: int) -> None:
        """Ask for a read index for all waiting requests together, or because the last question was long
        ago."""
        if self._confirmed and self._confirmed[0][1] != self._node.term:
            self._confirm_anew()
        last = self._asked_last_ms
        pause_ms = self._probe_ms if self.watched else self._idle_probe_ms
        due = last is None or now_ms - last >= pause_ms
        self.wait = Wait.NOT
        if not (self._waiting or due):
            return
        if not self._node.leader or len(self._asked) >= self._options.read_questions_max:
            return
        under_way = sum(len(question.requests) for question in self._asked.values())
        self.wait = self._batching.wait(len(self._waiting), under_way, last if self._asked else None, now_ms)
        if self.wait is not Wait.NOT:
            return
        requests = [request for request in self._waiting if request.replies is None]
        self._waiting.clear()
        if not (requests or due):
            return
        self._context += 1
        if self._node.read_index(self._context):
            self._asked[self._context] = Question(requests, now_ms)
            self._asked_last_ms, self.watched = now_ms, False
        else:
            self._waiting = requests

    def confirm(self, states: Iterable[ReadState]) -> None:
        """Take the answers of Raft; an unknown context belongs to a question that was given up.

        An answer serves every older question too: its index was taken after their reads began. So the
        reads of one connection never run in another order than asked (rule P6).
        """
        for state in states:
            newest, clock_ms = state.context, state.clock_ms
            if newest not in self._asked:
                continue
            for context in [c for c in self._asked if c <= newest]:
                question = self._asked.pop(context)
                for request in question.requests:
                    request.clock_ms = clock_ms
                self._confirmed.append((state.index, state.term, question))
                self._batching.answered(len(question.requests), len(self._waiting))

    def drop(self, contexts: Iterable[int]) -> None:
        """Let the requests of lost questions, and of all asked after them, join the next one (rule P6)."""
        first = min((context for context in contexts if context in self._asked), default=None)
        if first is None:
            return
        back: list[Request] = []
        for context in [c for c in self._asked if c >= first]:
            back += self._asked.pop(context).requests
        self._waiting[:0] = back

    def _confirm_anew(self) -> None:
        """Let confirmed requests ask again, since the leader that confirmed them is gone.

        A new leader confirms at its own first entry (rule R1). If that entry is lost with its leader, the log
        may not get that far as long as no client writes, and all later reads would wait behind.
        """
        back = [request for _, _, question in self._confirmed for request in question.requests]
        back += [request for question in self._asked.values() for request in question.requests]
        self._confirmed.clear()
        self._asked.clear()
        self._waiting[:0] = back

    def runnable(self, applied: Index) -> list[Request]:
        """Return the open requests that the applied state may answer, in the order confirmed."""
        confirmed = self._confirmed
        requests: list[Request] = []
        while confirmed and confirmed[0][0] <= applied:
            question = confirmed.popleft()[2]
            self._fresh_ms = max(self._fresh_ms or 0, question.asked_ms)
            requests += [request for request in question.requests if request.replies is None]
        return requests

    def tick(self, now_ms: int) -> Iterator[Request]:
        """Give up questions without an answer, and yield the open requests whose deadline has passed."""
        lost = [
            context
            for context, question in self._asked.items()
            if now_ms - question.asked_ms >= self._options.resend_ms
        ]
        if lost:
            self.drop(lost)
        # Without a leader nothing leaves `waiting` but by its deadline, and that may last for days.
        self._waiting = [request for request in self._waiting if request.replies is None]
        for request in self.everything():
            if request.deadline_ms <= now_ms:
                yield request

    def everything(self) -> Iterator[Request]:
        """Yield all open requests."""
        groups = [question.requests for _, _, question in self._confirmed]
        groups += [question.requests for question in self._asked.values()]
        groups.append(self._waiting)
        for group in groups:
            yield from [request for request in group if request.replies is None]
