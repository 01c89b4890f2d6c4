"""A Clerk that changes documents and indexes during a split, and checks its searches (rules X1 to X3)."""

from __future__ import annotations

from balsadb.client.core.call import Call
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import transaction
from balsadb.sim.env.client_sockets import Reachable
from balsadb.sim.search.history import History
from balsadb.sim.search.queries import Queries, Question
from balsadb.sim.search.vocabulary import Vocabulary
from balsadb.sim.search.writes import Writes
from balsadb.sim.shards.mover import Mover

_QUESTIONS = 6


class Searcher(Mover):
    """Sends a transaction of writes, followed by searches."""

    think_us_max = 30_000

    def __init__(self, world: Reachable, vocabulary: Vocabulary, states: History) -> None:
        super().__init__(world, vocabulary.rng)
        self._states = states
        self._writes = Writes(vocabulary)
        self._queries = Queries(vocabulary)

    def go(self) -> None:
        """Send the writes and the searches."""
        self._states.mark(self)
        has_index = self._states.newest.indexes()
        writes = [self._writes.command() for _ in range(4)] if has_index else self._writes.setup()
        self.submit(transaction([operations.execute(*argv).command for argv in writes]), None)
        for question in [self._queries.draw() for _ in range(_QUESTIONS)]:
            self.submit(operations.execute(*question.argv).command, question)

    def take(self, call: Call) -> None:
        """Check the reply to a search."""
        if isinstance(call.owner, Question) and call.error is None:
            self._states.checker.check(call.owner, call.reply, self._states.since(self)[::-1])
