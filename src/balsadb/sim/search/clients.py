"""The clients of a run that searches."""

from __future__ import annotations

from typing import Final

from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.replica.requests.request import Command, ConnectionOrder, Request, RequestKind
from balsadb.sim.search.history import History
from balsadb.sim.search.queries import ADD_GUEST, GUEST, Queries, Question
from balsadb.sim.search.vocabulary import Vocabulary
from balsadb.sim.search.writes import Writes, in_script, in_transaction
from balsadb.sim.views import WorldView
from balsadb.sim.workloads.clients import DEFINITE
from balsadb.sim.workloads.visitor import Visitor

_PIPELINED: Final = 3


class Reader(Visitor):
    """Sends a few searches at a time."""

    pause_us_max = 70_000

    def __init__(self, world: WorldView, vocabulary: Vocabulary, states: History) -> None:
        super().__init__(world, 0, vocabulary.rng)
        self._queries = Queries(vocabulary)
        self._states = states
        self._questions: list[Question] = []

    def begin(self) -> None:
        """Schedule the next request after a random pause."""
        self._world.scheduler.after(self._rng.randrange(1, self.pause_us_max), self._go)

    def draw(self) -> Request:
        """Return searches."""
        reference = self._world.reference
        self._states.mark(self)
        has_guest = reference.users.get(GUEST) is not None
        self._questions = [self._queries.draw(has_guest=has_guest) for _ in range(_PIPELINED)]
        reads = [one.signed(reference) for one in self._questions]
        return Request(ConnectionOrder(self), RequestKind.READ, reads, (), len(reads), 0)

    def judge(self, request: Request) -> None:
        """Check the replies."""
        replica = self._world.servers[self.server].replica
        assert replica is not None
        is_overtaken = request.progress is not None and replica.machine.applied_index > request.seen_index
        # The server's claim only decides which state is tried first.
        states = sorted(self._states.since(self), key=lambda state: abs(state.index - request.seen_index))
        for question, reply in zip(self._questions, request.replies or (), strict=True):
            if not _is_refused(reply):
                self._states.checker.check(question, reply, states, is_overtaken)


class Writer(Reader):
    """Changes documents and indexes. As the only writer, it can check a search that follows its writes."""

    pause_us_max = 25_000

    def __init__(self, world: WorldView, vocabulary: Vocabulary, states: History) -> None:
        super().__init__(world, vocabulary, states)
        self._writes = Writes(vocabulary)

    def draw(self) -> Request:
        """Return a command, a script or a transaction."""
        self._states.mark(self)
        self._questions = []
        return Request(ConnectionOrder(self), RequestKind.WRITE, self._draw_commands(), (), 1, 0)

    def _draw_commands(self) -> list[Command]:
        reference = self._world.reference
        if reference.users.get(GUEST) is None:
            return [ADD_GUEST]
        if not self._states.newest.indexes():
            return in_transaction(self._writes.setup())
        if self._rng.random() < 0.85:
            return self._writes.request(reference.log_time_ms)
        self._questions = [self._queries.draw(is_logged=True)]
        return [in_script([self._writes.command(), self._questions[0].argv])]

    def judge(self, request: Request) -> None:
        """Check the reply of a script that searches, unless a verdict has skipped it."""
        [reply] = request.replies or [None]
        if self._questions and not isinstance(reply, ErrorReply):
            self._states.checker.check(self._questions[0], reply, self._states.since(self)[:0:-1])


def _is_refused(reply: Reply) -> bool:
    return isinstance(reply, ErrorReply) and reply.text.startswith(DEFINITE)
