"""The steps of a seed whose keys grow and shrink, among commands on two keys, expiry and rollbacks."""

from __future__ import annotations

import random
from collections.abc import Iterator

from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.protocol.batch import EXEC
from balsadb.kv.protocol.features import NEWEST
from fuzz.commands.steps import Do, Step, is_read
from fuzz.sizes.values import KINDS, Values

ROUNDS = 32
CHANGE_BYTES = 16 * 1024 * 1024
"""The write budget."""
OVER_BUDGET = [b"SETRANGE", b"too long", b"%d" % CHANGE_BYTES, b"x"]
"""Undoes its transaction."""
CALL_ALL = b"""
local at, failures = 1, {}
while ARGV[at] do
    local reply = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
    table.insert(failures, type(reply) == 'table' and reply.err and 1 or 0)
    at = at + ARGV[at] + 1
end
"""
KEPT = CALL_ALL + b"return failures"
UNDONE = CALL_ALL + b"error('undone')"


class Plan:
    """A seed has two kinds of keys, so `len(KINDS) // 2` seeds in a row have all.

    A third of the seeds begin at feature level 6, where COPY may pass on a collection's id. So their first
    COPY comes right before the upgrade.
    """

    def __init__(self, seed: int) -> None:
        self._rng = rng = random.Random(f"sizes {seed}")
        kinds = random.Random(seed // (len(KINDS) // 2)).sample(list(KINDS), len(KINDS))
        at = 2 * seed % len(KINDS)
        self._kinds = kinds[at : at + 2]
        self._values = Values(rng, self._kinds[0])
        self._upgrade = rng.randrange(1, ROUNDS // 2) if seed % 3 == 2 else 0

    def __iter__(self) -> Iterator[Step]:
        values = self._values
        yield self._step(Do.ENTRY, [RAISE_LEVEL, b"%d" % 6])
        for number in range(ROUNDS):
            if number == self._upgrade:
                yield from self._resize(grows=False)
                copy = values.words("COPY this that REPLACE")
                yield self._step(Do.ENTRY, copy, [RAISE_LEVEL, b"%d" % NEWEST])
                values.may_copy = True
            values.turn_to(self._kinds[number % 2])
            yield from self._resize(grows=False)
            yield from self._resize(grows=True)
        yield from (Step(Do.WRITE), Step(Do.RESTART), Step(Do.AUDIT, ([],)), Step(Do.RECOUNT))
        yield Step(Do.SETTLE)

    def _resize(self, grows: bool) -> Iterator[Step]:
        """Resize one key of the kind or both, and use them."""
        rng, values = self._rng, self._values
        for _ in range(rng.choice((1, 2, 2, 2))):
            values.swap_keys()
            yield from self._send(values.resize(grows))
        for _ in range(rng.choice((0, 1, 1, 2))):
            yield from self._send([values.transfer()])
        yield from self._send([values.command() for _ in range(rng.randrange(1, 6))])
        if rng.random() < 0.3:
            yield self._undone([*values.resize(not grows), values.transfer(), *values.resize(grows)])
        yield from (self._step(Do.READ, argv) for argv in values.reads())

    def _send(self, commands: list[list[bytes]]) -> Iterator[Step]:
        """Send commands one by one, or in one entry, transaction or script. A restart may follow."""
        rng = self._rng
        self._values.now_ms += rng.choice((0, 1, 20))
        match rng.randrange(6 if len(commands) < 10 else 3):
            case 0:
                yield self._step(Do.ENTRY, *commands)
            case 1:
                yield self._step(Do.ENTRY, *_in_transaction(commands))
            case 2:
                yield self._step(Do.ENTRY, _in_script(KEPT, commands))
            case _:
                yield from (self._step(Do.READ if is_read(argv) else Do.ENTRY, argv) for argv in commands)
        if rng.random() < 0.25:
            yield Step(rng.choice((Do.FREEZE, Do.WRITE, Do.WRITE)))
            if rng.random() < 0.5:
                yield Step(Do.RESTART)

    def _undone(self, commands: list[list[bytes]]) -> Step:
        if self._rng.random() < 0.5:
            return self._step(Do.ENTRY, _in_script(UNDONE, commands))
        return self._step(Do.ENTRY, *_in_transaction([*commands, OVER_BUDGET]))

    def _step(self, do: Do, *commands: list[bytes]) -> Step:
        values = self._values
        return Step(do, commands, values.database, values.now_ms, self._rng.random() < 0.5)


def _in_transaction(commands: list[list[bytes]]) -> list[list[bytes]]:
    return [[EXEC, b"%d" % len(commands)], *commands]


def _in_script(script: bytes, commands: list[list[bytes]]) -> list[bytes]:
    return [b"EVAL", script, b"0", *(word for argv in commands for word in (b"%d" % len(argv), *argv))]
