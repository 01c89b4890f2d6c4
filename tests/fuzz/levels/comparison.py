"""Sends the requests of a seed to two feature levels. The newer must repeat each success of the older."""

from __future__ import annotations

import random
from collections.abc import Iterator

from balsadb.kv.apply.machine import StateMachine
from balsadb.kv.commands.node.config import CONFIG_SET
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.batch import EXEC, ONCE_EXEC
from balsadb.lua.runtime.limits import SCRIPT_MEMORY, SCRIPT_STEPS
from balsadb.protocol.limits import CURRENT, Limits
from balsadb.protocol.reply import Blocked, ErrorReply, Reply
from balsadb.resp.encode import encode_reply
from balsadb.sim.commands import CommandGenerator
from fuzz.commands.machines import LIMITS
from fuzz.commands.steps import START_MS, shown
from fuzz.levels.corrections import is_corrected
from fuzz.levels.large import GARBAGE, garbage_script, large_commands
from kv.old_batches import encode_batch
from lua.programs import program

DRAWS = 300
"""The random requests of a seed."""
SMALL_STEPS = 1_000_000
"""For random scripts, some of which are endless."""
SMALL_MEMORY = 1024 * 1024
"""A limit that any kind of garbage reaches in a moment."""
_FORGET = [b"FLUSHALL"], [b"SCRIPT", b"FLUSH"], [b"FUNCTION", b"FLUSH"]
Request = list[list[bytes]]
"""A command, or a transaction with its header."""


class Regression(Exception):
    """The newer level does not repeat a success of the older one."""


class Levels:
    """Two state machines that get the same log, except for their levels."""

    def __init__(self, older: int, newer: int) -> None:
        self._levels = older, newer
        self._machines = StateMachine([1]), StateMachine([1])
        self.requests = 0
        for machine, level in zip(self._machines, self._levels, strict=True):
            _apply(machine, [[RAISE_LEVEL, b"%d" % level]])

    def send(self, request: Request) -> Reply:
        """Return the older level's reply. Raises Regression."""
        self.requests += 1
        old, new = self._both(request)
        if _encoded(old) == _encoded(new) or (isinstance(old, ErrorReply) and isinstance(new, ErrorReply)):
            return old
        if not _failed_first(request, old, new) and not is_corrected(request, _encoded(old), *self._levels):
            replies = zip(self._levels, (old, new), strict=True)
            lines = [f"level {level}: {_encoded(reply)[:300]!r}" for level, reply in replies]
            raise Regression("\n".join([*map(shown, request), *lines]))
        for argv in _FORGET:  # only one of them may have written
            self._both([argv])
        return old

    def _both(self, request: Request) -> list[Reply]:
        return [_apply(machine, request) for machine in self._machines]

    def run_seed(self, seed: int) -> None:
        """Raises Regression."""
        rng = random.Random(f"levels {seed}")
        self.send_random(rng)
        self._limit(CURRENT, SCRIPT_STEPS)
        for argv in large_commands(rng):
            self.send([argv])
        for name in rng.sample(list(GARBAGE), 3):
            self.send_garbage(name, SMALL_MEMORY, rng)
        self.send_garbage(rng.choice(("appending", "replies", "dropped replies")), SCRIPT_MEMORY, rng)

    def send_random(self, rng: random.Random) -> None:
        """Send random requests under small limits."""
        generator = CommandGenerator(rng, (0, 1))
        self._limit(LIMITS, SMALL_STEPS)
        for request in _random_requests(rng, generator):
            if all(self._is_known(word) for argv in request for word in argv if len(word) < 64):
                generator.learn(request[0], self.send(request))

    def _limit(self, limits: Limits, steps: int) -> None:
        self._both([[CONFIG_SET, b"script-max-steps", b"%d" % steps]])
        for machine in self._machines:
            machine.scale_limits(limits)

    def send_garbage(self, name: str, memory: int, rng: random.Random) -> None:
        """Run a script whose garbage is near or above a limit on memory, which level 4 ignores."""
        self._both([[CONFIG_SET, b"script-max-memory", b"%d" % memory]])
        # A script holds its notifications until it ends, so they are no garbage.
        self._both([[CONFIG_SET, b"notify-keyspace-events", b""]])
        argv = [b"EVAL", garbage_script(name, int(memory * rng.choice((0.7, 1.2, 2)))), b"0"]
        self.send(rng.choice(([argv], [[EXEC, b"1"], argv])))

    def _is_known(self, word: bytes) -> bool:
        """Tell whether a word is anything but a command that the older level lacks."""
        command = lookup(word)
        return command is None or command.level <= self._levels[0]


def _random_requests(rng: random.Random, generator: CommandGenerator) -> Iterator[Request]:
    for _ in range(DRAWS):
        dice = rng.random()
        if dice < 0.03:
            yield [generator.stress()]
        elif dice < 0.06:
            yield [[b"EVAL", program(rng.randrange(10**9)).encode("latin-1"), b"0"]]
        elif dice < 0.25:
            yield [generator.in_script(generator.call())]
        elif dice < 0.35:
            yield [generator.once(generator.call())]
        elif dice < 0.50:
            yield generator.transaction()
        else:
            yield [generator.call()]
        yield from ([argv] for argv in generator.remedies())


def _apply(machine: StateMachine, request: Request) -> Reply:
    index = machine.applied_index + 1
    payload = encode_batch(1, 1, index, request, [], machine.level)
    [reply] = machine.apply_commands(index, 1, START_MS + 20 * index, payload).replies
    machine.observed.messages.clear()
    return reply


def _encoded(reply: Reply) -> bytes:
    if isinstance(reply, Blocked):
        return b"waits %d ms, or: %b" % (reply.timeout_ms, _encoded(reply.otherwise))
    return encode_reply(reply, True) + encode_reply(reply, False)


def _failed_first(request: Request, old: Reply, new: Reply) -> bool:
    """Tell whether the first difference is a command that has failed at the older level."""
    if request[0][0] in (EXEC, ONCE_EXEC) and isinstance(old, list) and isinstance(new, list):
        for one, other in zip(old, new, strict=True):
            if isinstance(one, ErrorReply) != isinstance(other, ErrorReply):
                return isinstance(one, ErrorReply)
            if not isinstance(one, ErrorReply) and _encoded(one) != _encoded(other):
                return False
        return True
    return isinstance(old, ErrorReply)
