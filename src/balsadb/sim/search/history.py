"""The recent states of a database. A search must be right for one that existed during its request."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from balsadb.kv.apply.machine import Outcome
from balsadb.sim.search.checker import SearchChecker
from balsadb.sim.search.model.corpus import State
from balsadb.sim.watched import Reference


class History:
    """Follows the reference of whichever shard serves the database."""

    def __init__(
        self, references: Callable[[], list[Reference]], database: int, checker: SearchChecker
    ) -> None:
        self.checker = checker
        self._references = references
        self._database = database
        self._followed = 0
        self._states: list[State] = []
        self._marks: dict[object, State] = {}
        self._follow_new_shards()

    @property
    def newest(self) -> State:
        """The present state."""
        return self._states[-1]

    def mark(self, client: object) -> None:
        """Note that a client sends a request, and forget the states that no request can see."""
        self._marks[client] = self.newest
        while self._states[0] not in self._marks.values():
            self._states.pop(0).close()

    def since(self, client: object) -> list[State]:
        """Return the states since a client's mark, the oldest first."""
        return self._states[self._states.index(self._marks[client]) :]

    def _follow_new_shards(self) -> None:
        for reference in self._references()[self._followed :]:
            self._followed += 1
            reference.on_applied = partial(self._record, reference, reference.on_applied)
            self._record(reference, None, None)

    def _record(
        self,
        reference: Reference,
        earlier_hook: Callable[[Outcome | None], None] | None,
        outcome: Outcome | None,
    ) -> None:
        if earlier_hook is not None:
            earlier_hook(outcome)
        state = State(reference, self._database)
        if state.is_served:
            self._states.append(state)
            self.checker.observe(state, outcome.replies if outcome else ())
        else:
            state.close()
        self._follow_new_shards()
