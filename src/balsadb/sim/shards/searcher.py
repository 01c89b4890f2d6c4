"""A Clerk that changes documents and indexes, and checks searches against the documents (rules X1 to X3)."""

from __future__ import annotations

import random
from typing import Any

from balsadb.client.core.call import Call
from balsadb.client.protocol import operations
from balsadb.client.protocol.encoding import transaction
from balsadb.sim.commands.searches import KEYS, Question, creating, draw_question, draw_write
from balsadb.sim.env.client_sockets import Reachable
from balsadb.sim.failures import SafetyViolation
from balsadb.sim.shards.mover import Mover

_QUESTIONS = 6
_READS = [[name, key] for key in KEYS for name in (b"HGETALL", b"JSON.GET")]


class Searcher(Mover):
    """Repeats three steps: a transaction of writes, searches and reads; searches alone; and the reads.

    The searches alone may be by words and vectors. They are checked if the documents were the same before and
    after them.
    """

    think_us_max = 30_000

    def __init__(self, world: Reachable, rng: random.Random) -> None:
        super().__init__(world, rng)
        self.checked = 0
        self._questions: list[Question] = []
        self._documents: dict[bytes, Any] | None = None
        self._answers: list[tuple[Question, Any]] = []
        self._is_sure = True
        """False once a write may still arrive late."""

    def go(self) -> None:
        """Take the next step."""
        rng = self._rng
        if self._documents is None:
            self._questions = [draw_question(rng, is_logged=True) for _ in range(_QUESTIONS)]
            writes = [draw_write(rng) for _ in range(rng.choice((1, 4, 12)))]
            writes.insert(rng.choice((0, len(writes))), creating(self._questions[0].argv[1]))
            self._transact("write", writes + [one.argv for one in self._questions])
        elif not self._answers:
            for question in [draw_question(rng) for _ in range(_QUESTIONS)]:
                self.submit(operations.execute(*question.argv).command, question)
        else:
            self._transact("read", [])

    def _transact(self, step: str, commands: list[list[bytes]]) -> None:
        self.submit(transaction([operations.execute(*argv).command for argv in commands + _READS]), step)

    def take(self, call: Call) -> None:
        """Check a reply, and choose the next step."""
        if isinstance(call.owner, Question):
            self._answers.append((call.owner, None if call.error is not None else call.reply))
            return
        before, answers, self._documents, self._answers = self._documents, self._answers, None, []
        if call.error is not None:
            self._is_sure = self._is_sure and not call.is_open
        elif call.owner == "write":
            self._documents = _documents_in(call.reply)
            for question, reply in zip(
                self._questions, call.reply[-len(_READS) - _QUESTIONS :], strict=False
            ):
                self._check(question, reply, self._documents)
        elif self._is_sure and before == _documents_in(call.reply):
            for question, reply in answers:
                self._check(question, reply, before)

    def _check(self, question: Question, reply: Any, documents: Any) -> None:
        if isinstance(reply, list):
            self.checked += 1
            if not question.is_answered(reply, documents):
                raise SafetyViolation("search", f"{question.argv} finds {reply} among {documents}")


def _documents_in(replies: Any) -> dict[bytes, Any]:
    reads = replies[-len(_READS) :]
    return {
        key: dict(zip(fields[::2], fields[1::2], strict=True)) if isinstance(fields, list) else text
        for key, fields, text in zip(KEYS, reads[::2], reads[1::2], strict=True)
        if isinstance(fields, list) or isinstance(text, bytes)
    }
