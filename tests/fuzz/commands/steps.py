"""What the fuzzer does to its two machines, and how a seed draws it."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from enum import Enum

from balsadb.kv.apply.eviction import EVICT, MEASURE
from balsadb.kv.commands.node.config import CONFIG_SET
from balsadb.kv.commands.node.raft import RAISE_LEVEL
from balsadb.kv.commands.sessions import LAST
from balsadb.kv.commands.spec import Kind
from balsadb.kv.commands.table import lookup
from balsadb.kv.protocol.batch import EXEC
from balsadb.kv.protocol.features import NEWEST
from balsadb.kv.search.indexes.upkeep import BACKFILL
from balsadb.kv.state.memory_limits import LIMIT, POLICIES, POLICY, of_database
from balsadb.kv.store.database_view import CHECKSUM_ITEMS_MAX
from balsadb.kv.store.key_encoding import key_prefix
from balsadb.protocol.wrappers import ONCE
from balsadb.sim.commands import CommandGenerator
from balsadb.sim.commands.values import EDGES
from balsadb.sim.search.queries import Queries, Question
from balsadb.sim.search.vocabulary import Vocabulary
from balsadb.sim.search.writes import Writes

START_MS = 1_700_000_000_000
DATABASES = (0, 1)
STEPS = 400
"""Of a seed, about."""
LARGE_KEYS = [b"large%d" % number for number in range(64)]
LARGE_BYTES = 20_000
"""Of the one element in each of them."""
CALL = b"return redis.call(unpack(ARGV))"
ADD_ELEMENT = {
    b"string": b"SET %b",
    b"hash": b"HSET %b field",
    b"list": b"RPUSH %b",
    b"set": b"SADD %b",
    b"sorted-set": b"ZADD %b 1",
    b"stream": b"XADD %b * field",
}


class Do(Enum):
    ENTRY = "entry"
    """Commands in one entry of the log; without any, time passes."""
    READ = "read"
    """A command between entries."""
    FREEZE = "freeze"
    """The cold machine makes a checkpoint, and does not write it yet."""
    WRITE = "checkpoint"
    """It makes one and writes all."""
    RESTART = "restart"
    """It starts from what is written, and applies the rest of the log again."""
    RECOUNT = "recount"
    """The databases' sizes and counts of keys with a TTL are compared with their records."""
    SEARCH = "search"
    """The search in `question` is compared with the documents."""
    AUDIT = "audit"
    """Digests are compared, and MEMORY USAGE of the keys in the one command."""
    SETTLE = "settle"
    """The background jobs run until none has work. No expiry index entry may then be stale."""
    SUSPEND = "suspended search"
    """The cold machine opens a read view for `question`. This and the next steps are of `fuzz.searches`."""
    RESUME = "resume"
    """Each suspended search goes on until it has counted work `amount` times."""
    ABORT = "aborted search"
    """A search is aborted after that many times, and runs again."""
    ROLL_BACK = "rollback"
    """The cold machine reverts to what is written, and applies the rest of the log again."""
    SNAPSHOT = "snapshot"
    """It takes the state of the warm machine."""
    SHRINK = "shrink"
    """Its search cache frees memory and gets another limit, both by `amount`."""


@dataclass(frozen=True)
class Step:
    do: Do
    commands: tuple[list[bytes], ...] = ()
    database: int = 0
    time_ms: int = START_MS
    prefetch: bool = False
    """Whether the cold machine reads records before it needs them, as a node does."""
    measured: bool = False
    """Whether its commands are on `LARGE_KEYS`, which the cold machine must not hold all at once."""
    lone_reads: tuple[tuple[int, list[bytes]], ...] = ()
    """Reads that only the cold machine runs, each at its position in the entry, and again after the entry."""
    question: Question | None = field(default=None, compare=False)
    amount: int = 0

    def __str__(self) -> str:
        if self.question is not None and self.do is not Do.ENTRY:
            return f"{self.do.value} in database {self.database}: {shown(self.question.argv)}"
        if self.do not in (Do.ENTRY, Do.READ):
            return self.do.value
        notes = f"at {self.time_ms - START_MS} ms, database {self.database}" + ", prefetched" * self.prefetch
        reads = [f"only one machine, at {position}: {shown(argv)}" for position, argv in self.lone_reads]
        return "\n    ".join([f"{self.do.value} ({notes})", *map(shown, self.commands[:100]), *reads])


def shown(argv: list[bytes]) -> str:
    """Return a command as a line; long words and long lists are cut."""
    words = [
        f"{word[:40]!r}...({len(word)} bytes)"[1:] if len(word) > 600 else repr(word)[1:]
        for word in argv[:30]
    ]
    return " ".join(words) + f" ...({len(argv)} words)" * (len(argv) > 30)


def is_read(argv: list[bytes]) -> bool:
    command = lookup(argv[0])
    return command is not None and command.kind is Kind.READ


class Plan:
    """The steps of one seed. Each is drawn when the one before has run, since replies bring new values."""

    def __init__(self, seed: int) -> None:
        self._rng = rng = random.Random(f"commands {seed}")
        self.generator = CommandGenerator(rng, DATABASES)
        self._lone_rng = random.Random(f"reads {seed}")
        self._reads = CommandGenerator(self._lone_rng, DATABASES)
        self._level = 3 if seed % 3 == 2 else NEWEST
        self._limits_memory = seed % 4 == 3
        self._searches = seed % 2 == 1
        vocabulary = Vocabulary(random.Random(f"searches {seed}"), 6)
        self._writes = Writes(vocabulary)
        self._queries = Queries(vocabulary)
        self._time_ms = START_MS
        self._database = rng.choice(DATABASES)

    def __iter__(self) -> Iterator[Step]:
        rng = self._rng
        yield self._step(Do.ENTRY, [RAISE_LEVEL, b"%d" % self._level])
        if rng.random() < 0.4:
            yield self._step(Do.ENTRY, [b"CONFIG.EVENTS", b"KEAnm"])
        upgrade, large = rng.randrange(2 * STEPS), rng.randrange(STEPS)
        for number in range(STEPS):
            if number == upgrade:
                yield self._step(Do.ENTRY, [RAISE_LEVEL, b"%d" % NEWEST])
            if number == large:
                yield from self._on_large_keys()
                yield from self._on_one_large_key()
                yield self._long_pipeline()
            self._time_ms += rng.choice((0, 0, 1, 20, 20, 1_500))
            self.generator.values.now_ms = self._time_ms
            yield from map(self._with_lone_reads, self._draw())
            if self._limits_memory and rng.random() < 0.15:
                yield from (Step(Do.ENTRY, (self._about_memory(),), 0, self._time_ms), Step(Do.RECOUNT))
            if self._searches and rng.random() < 0.5:
                yield from self._about_indexes()
            if number % 100 == 50:
                yield from self._around_restarts()
            if remedies := self.generator.remedies():
                yield self._step(Do.ENTRY, *remedies)
        yield from (Step(Do.WRITE), Step(Do.RESTART), self._audit(), Step(Do.RECOUNT), Step(Do.SETTLE))

    def _draw(self) -> Iterator[Step]:
        rng, generator = self._rng, self.generator
        dice = rng.random()
        if dice < 0.09:
            yield Step(rng.choice((Do.FREEZE, Do.WRITE, Do.WRITE)))
            if rng.random() < 0.5:
                yield Step(Do.RESTART)
        elif dice < 0.10:
            yield self._audit()
        elif dice < 0.11:
            yield self._step(Do.ENTRY)
        elif dice < 0.15:
            yield self._step(Do.ENTRY, generator.stress())
        elif dice < 0.60:
            yield self._alone(generator.call())
        else:
            yield self._step(
                Do.ENTRY, *[argv for _ in range(rng.choice((1, 1, 3))) for argv in self._logged()]
            )
        if rng.random() < 0.2:
            yield self._alone(generator.blocking())

    def _around_restarts(self) -> Iterator[Step]:
        """Send commands twice: with a wrong word, and after a restart of the cold machine as they are.

        What the warm machine remembers of the first outside its state must not change the second.
        """
        rng, generator = self._rng, self.generator
        for _ in range(20):
            argv = generator.call() if rng.random() < 0.3 else generator.once(generator.call())
            if argv[0] == ONCE and len(argv) > 3:
                argv[3] = rng.choice((argv[2], argv[3])) + rng.choice((b"", LAST))
                if rng.random() < 0.2:
                    argv = [b"SESSION", b"KEEPALIVE", argv[1], argv[3]]
            at = rng.randint(1, 3)
            word = rng.choice([*argv[at - 1 : at], *argv[at + 1 : at + 2], rng.choice(EDGES)])
            yield self._alone([*argv[:at], word, *argv[at + 1 :]])
            yield from (Step(Do.WRITE), Step(Do.RESTART), self._alone(argv))

    def _with_lone_reads(self, step: Step) -> Step:
        rng = self._lone_rng
        if step.do is not Do.ENTRY or rng.random() < 0.8:
            return step
        positions = sorted(rng.randint(0, len(step.commands)) for _ in range(2))
        return replace(step, lone_reads=tuple((position, self._lone_read()) for position in positions))

    def _lone_read(self) -> list[bytes]:
        while not is_read(argv := self._reads.call()):
            pass
        return argv if self._lone_rng.random() < 0.7 else [b"EVAL_RO", CALL, b"0", *argv]

    def _long_pipeline(self) -> Step:
        """Return more writes than the checksum's input holds unfolded, with reads near the end."""
        count = CHECKSUM_ITEMS_MAX + 10
        reads = (count - 2, self._lone_read()), (count - 1, [b"EVAL_RO", CALL, b"0", b"GET", b"pipelined"])
        return Step(Do.ENTRY, ([b"SET", b"pipelined", b"1"],) * count, 0, self._time_ms, lone_reads=reads)

    def _about_memory(self) -> list[bytes]:
        """Return one of the internal commands that limit, measure and evict."""
        rng, dice = self._rng, self._rng.random()
        if dice < 0.2:
            name, limit = (
                rng.choice((LIMIT, of_database(LIMIT, 1))),
                rng.choice((b"0", b"5kb", b"1gb", b"1gb")),
            )
            return [CONFIG_SET, name, limit, POLICY, rng.choice(POLICIES)]
        prefix = rng.choice((b"", key_prefix(1)))
        names = [prefix + key for key in rng.sample(self.generator.keys, 3)]
        return [MEASURE] if dice < 0.8 else [EVICT, b"1000000", *names]

    def _about_indexes(self) -> Iterator[Step]:
        rng = self._rng
        writes = [self._writes.command() for _ in range(rng.choice((1, 3)))]
        header = [EXEC, b"%d" % len(writes)]
        yield self._step(
            Do.ENTRY, *rng.choice((writes, [header, *writes], [[BACKFILL]], [*writes, [BACKFILL]]))
        )
        yield replace(self._step(Do.SEARCH), question=self._queries.draw())

    def _on_large_keys(self) -> Iterator[Step]:
        """Put many large values on the disk, name them all in one command, and let them go."""
        rng, database = self._rng, self._database
        group, add = rng.choice(list(ADD_ELEMENT.items()))
        fill = [[*(add % key).split(), key.ljust(LARGE_BYTES, b".")] for key in LARGE_KEYS]
        expires = rng.random() < 0.3
        fill += [[b"PEXPIRE", key, b"500"] for key in LARGE_KEYS if expires]
        yield Step(Do.ENTRY, tuple(fill), database, self._time_ms)
        for last in (False, True):
            yield from (Step(Do.WRITE), Step(Do.RESTART))
            self._time_ms += 500 * last
            argv = [b"DEL", *LARGE_KEYS] if last else self.generator.wide(group, LARGE_KEYS)
            yield replace(self._step(Do.ENTRY, argv), database=database, measured=True)

    def _on_one_large_key(self) -> Iterator[Step]:
        """Give a large value on the disk a TTL, read it, and flush its database, which no other step uses."""
        key = LARGE_KEYS[0]
        for commands in (
            ([b"SET", key, bytes(LARGE_BYTES)],),
            ([b"EXPIRE", key, b"9"], [b"GETBIT", key, b"0"], [b"TTL", key], [b"FLUSHDB"]),
        ):
            yield Step(Do.ENTRY, commands, len(DATABASES), self._time_ms)
            yield from (Step(Do.WRITE), Step(Do.RESTART))

    def _logged(self) -> list[list[bytes]]:
        generator = self.generator
        match self._rng.randrange(5):
            case 0:
                return [generator.call()]
            case 1:
                return [generator.in_script(generator.call())]
            case 2:
                return [generator.once(generator.call())]
        return generator.transaction()

    def _alone(self, argv: list[bytes]) -> Step:
        return self._step(Do.READ if is_read(argv) else Do.ENTRY, argv)

    def _audit(self) -> Step:
        return Step(Do.AUDIT, (self.generator.keys,), self._database, self._time_ms)

    def _step(self, do: Do, *commands: list[bytes]) -> Step:
        rng = self._rng
        database = self._database if rng.random() < 0.95 else rng.choice(DATABASES)
        return Step(do, commands, database, self._time_ms, rng.random() < 0.5)
