"""The steps of a seed that only changes documents and searches them."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import replace

from balsadb.kv.apply.background import STEP
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.search.indexes.upkeep import BACKFILL
from balsadb.sim.search.queries import ADD_GUEST, Queries
from balsadb.sim.search.vocabulary import Vocabulary, to_argv
from balsadb.sim.search.writes import Writes, in_script, in_transaction
from fuzz.commands.steps import START_MS, Do, Step

ROUNDS = 100
FAULTS = Do.FREEZE, Do.WRITE, Do.WRITE, Do.WRITE, Do.RESTART, Do.ROLL_BACK, Do.SNAPSHOT, Do.SHRINK


class Plan:
    """Odd seeds begin at feature level 5. One in ten has enough documents for trees of several pages."""

    def __init__(self, seed: int) -> None:
        self._rng = rng = random.Random(f"searches {seed}")
        vocabulary = Vocabulary(rng, 100 if seed % 20 >= 18 else rng.choice((6, 15, 40)))
        self._key = vocabulary.key
        self._writes = Writes(vocabulary)
        self._queries = Queries(vocabulary)
        self._level = 5 if seed % 2 else NEWEST
        self._time_ms = START_MS

    def __iter__(self) -> Iterator[Step]:
        rng = self._rng
        yield self._step(Do.ENTRY, to_argv(RAISE_LEVEL, self._level), ADD_GUEST)
        yield self._step(Do.ENTRY, *in_transaction(self._writes.setup()))
        upgrade = rng.randrange(ROUNDS // 2)
        pace = rng.choice((0.3, 0.9))
        for number in range(ROUNDS):
            self._time_ms += rng.choice((0, 1, 20, 100))
            if number == upgrade:
                self._level = NEWEST
                yield self._step(Do.ENTRY, to_argv(RAISE_LEVEL, NEWEST))
            yield self._write()
            if rng.random() < 0.1:
                yield from self._through_another_database()
            if rng.random() < pace:
                yield self._step(Do.ENTRY, *self._background())
            if rng.random() < 0.2:
                yield self._step(rng.choice(FAULTS))
            for do in rng.choices((Do.SEARCH, Do.SUSPEND, Do.ABORT), (4, 1, 1), k=3):
                yield replace(self._step(do), question=self._queries.draw(has_guest=True))
            yield self._step(Do.RESUME)
        yield from (Step(Do.WRITE), Step(Do.RESTART), Step(Do.AUDIT, ([],)), Step(Do.RECOUNT))
        yield Step(Do.SETTLE)

    def _write(self) -> Step:
        if self._rng.random() < 0.85:
            return self._step(Do.ENTRY, *self._writes.request(self._time_ms))
        question = self._queries.draw(is_logged=True)
        script = in_script([self._writes.command(), question.argv])
        return replace(self._step(Do.ENTRY, script), question=question)

    def _through_another_database(self) -> Iterator[Step]:
        """Take a document, or the whole database, away and back, with background work in between."""
        key = self._key()
        away, back = self._rng.choice(
            (
                (to_argv("MOVE", key, 1), to_argv("MOVE", key, 0)),
                (to_argv("MOVE", key, 1), to_argv("COPY", key, self._key(), "DB", 0, "REPLACE")),
                (to_argv("SWAPDB", 0, 1),) * 2,
            )
        )
        yield self._step(Do.ENTRY, away, *self._background())
        yield replace(self._step(Do.ENTRY, back), database=1)

    def _background(self) -> list[list[bytes]]:
        if self._level < NEWEST:
            return [[BACKFILL]] * 3
        jobs = self._rng.choices(("INDEX", "COMPACT", "EXPIRE"), k=4)
        return [to_argv(STEP, job, self._rng.choice((1, 1, 16, 1_024))) for job in jobs]

    def _step(self, do: Do, *commands: list[bytes]) -> Step:
        return Step(do, commands, 0, self._time_ms, amount=int(2 ** self._rng.uniform(0, 8)))
