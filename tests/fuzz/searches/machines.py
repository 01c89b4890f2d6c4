"""The two machines, of which the cold one also suspends and aborts searches, and replaces its state."""

from __future__ import annotations

import itertools
import sys
from contextlib import closing
from unittest.mock import patch

from greenlet import getcurrent, greenlet

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.apply.read_view import ReadIsLong
from balsadb.kv.store.metadata import decode_metadata
from balsadb.protocol.limits import Limits
from balsadb.protocol.reply import ErrorReply, Reply
from balsadb.sim.search.model.corpus import State
from balsadb.sim.search.queries import Question
from fuzz.commands.machines import Machines, encoded, no_cycles, raise_failed_read, require, write_all
from fuzz.commands.steps import Do, Step


class Suspended:
    """A search on a read view, which stops whenever it counts work."""

    def __init__(self, machine: StateMachine, question: Question, state: State) -> None:
        self.question = question
        self.state = state
        self.view = view = machine.open_view()
        view.store.may_warm = True
        view.space.meter.interval = view.space.meter.left = 0
        view.space.meter.on_interval = getcurrent().switch
        argv = question.signed(machine)
        self.task = greenlet(lambda: view.read(argv))

    def advance(self, stops: int) -> Reply:
        """Return the reply, or None if the search is not done yet."""
        for _ in range(stops):
            reply = self.task.switch()
            if self.task.dead:
                raise_failed_read(self.view.space.observed)
                return reply
        return None


class Files(dict):
    """The saved codes of vectors, which outlive restarts, rollbacks and snapshots."""

    def read(self, root, field):
        return list(self.get((root, field), ()))

    def write(self, root, field, size, records):
        self[root, field] = list(records)


class SearchMachines(Machines):
    def __init__(self, limits: Limits) -> None:
        super().__init__(limits)
        self._suspended: list[Suspended] = []
        self._files = Files()
        self._orders: dict[int, list[bytes]] = {}

    def run(self, step: Step) -> list[Reply]:
        self.cold.state.search_cache.files = self._files
        if step.do is Do.RESTART:
            self._resume(sys.maxsize)  # no search outlives its process
        replies = super().run(step)
        counts = self.checker.counts
        match step.do:
            case Do.ENTRY:
                self._check_entry(step, replies)
            case Do.RESTART:
                counts["restarts"] += 1
            case Do.ROLL_BACK if not self.cold.store.checkpoints:
                self.cold.roll_back()
                self._catch_up()
                counts["rollbacks"] += 1
            case Do.SNAPSHOT:
                write_all(self.warm)
                self._base = self.warm.store.base.copy()
                self.cold.restore(self._base, decode_metadata(self._base.data))
                counts["snapshots"] += 1
            case Do.SHRINK:
                self.cold.state.search_cache.shrink(step.amount**2)
                self.cold.state.search_cache.bytes_max = step.amount**2
            case Do.SUSPEND:
                self._suspended.append(Suspended(self.cold, step.question, State(self.warm)))
            case Do.RESUME:
                self._resume(step.amount)
            case Do.ABORT:
                self._abort(step)
                self._check_search(step)
        return replies

    def close(self) -> None:
        """End the searches that a failure has left suspended."""
        for search in self._suspended:
            search.view.space.meter.on_interval = None
            search.task.throw()

    def _check_search(self, step: Step) -> bytes:
        """Also require the very same reply from a node that can't import numpy, if it can answer."""
        expected = super()._check_search(step)
        argv = step.question.signed(self.cold, step.database)
        cache = self.cold.state.search_cache
        with patch.multiple(cache, has_numpy=False, numpy_problem=b"refused"), no_cycles():
            reply = self.cold.read(argv)
        raise_failed_read(self.cold.observed)
        if isinstance(reply, ErrorReply) and b"needs numpy" in reply.text:
            return expected
        if step.question.argv[0] == b"FT.AGGREGATE":  # whose order is not specified
            self.checker.check(step.question, reply, [self._state])
        else:
            require(encoded(reply) == expected, "equal without numpy", encoded(reply), expected)
        self.checker.counts["searches without numpy"] += 1
        return expected

    def _check_entry(self, step: Step, replies: list[Reply]) -> None:
        """The model trusts the order in which documents were indexed, so check that others keep theirs."""
        with closing(State(self.warm)) as state:
            self.checker.observe(state, replies)
            if step.question is not None:
                self.checker.check(step.question, replies[0], [state])
            orders = {index.id: [row.key for row in index.rows()] for index in state.indexes()}
        words = {word for argv in step.commands for word in argv}
        for id, after in orders.items():
            kept = [key for key in self._orders.get(id, ()) if key in after and key not in words]
            require(kept == [key for key in after if key in kept], "stable order", kept, after)
        self._orders = orders

    def _resume(self, stops: int) -> None:
        for search in list(self._suspended):
            if (reply := search.advance(stops)) is not None:
                is_overtaken = search.view.space.index < self.cold.applied_index
                self.checker.check(search.question, reply, [search.state], is_overtaken)
                search.state.close()
                search.view.store.close()
                self._suspended.remove(search)

    def _abort(self, step: Step) -> None:
        stops = itertools.count(1)

        def stop() -> None:
            if next(stops) == step.amount:
                raise ReadIsLong

        meter = self.cold.meter
        interval = meter.interval
        meter.interval = meter.left = 0
        meter.on_interval = stop
        try:
            self.cold.read(step.question.signed(self.cold))
        except ReadIsLong:
            self.cold.abort_read()
            self.checker.counts["aborted searches"] += 1
        meter.interval = interval
        meter.on_interval = None
