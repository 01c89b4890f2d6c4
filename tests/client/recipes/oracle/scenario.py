"""What the models of all recipes share: clients with random outages, workers, and a database that fills."""

import asyncio
from math import inf
from typing import NamedTuple

from balsadb.errors import CommandError, LeaseLost, NotApplied, OutcomeUnknown, UsageError
from client.recipes.oracle.world import FRONTS, LIMITS, MUTE, OUTAGES, STALLED, AsyncClient

HARMLESS = 0.45
"""A renewed lease must survive every outage that is shorter than this part of its TTL."""
SLACK = 0.02
"""A part of the TTL that covers a few round trips, and the rounding of log time."""
LENGTHS = 0.1, 0.4, 0.4, 0.6, 0.75, 0.9, 0.99, 0.996, 1.3
GAP = 0.3
"""The lengths of outages, and the least time between two of one client, in TTLs."""
UNITS = 14
"""For how many TTLs the workers begin new calls."""


class Boom(Exception):
    """A program's own error."""


class Result(NamedTuple):
    began: float
    value: object = None
    error: Exception | None = None

    @property
    def is_unreachable(self):
        return isinstance(self.error, NotApplied | OutcomeUnknown)

    @property
    def may_have_run(self):
        return self.error is None or isinstance(self.error, OutcomeUnknown)


class Scenario:
    """A model sees only what programs see: calls, their results and the time. `unit` is the TTL."""

    def __init__(self, world):
        self.world = world
        self.chance = chance = world.chance
        self.unit = chance.choice([0.3, 2.0, 10.0])
        world.latency = self.unit / 1000
        self.slack = SLACK * self.unit
        self.end = world.now + UNITS * self.unit
        self.clients = [
            chance.choice(FRONTS)(world, self.unit * chance.choice([0.3, 1, 4]))
            for _ in range(chance.randint(2, 3))
        ]
        self.calm = AsyncClient(world)
        for client in self.clients:
            self._plan_outages(client)
        at = world.now
        while (at := at + chance.expovariate(0.25 / self.unit)) < self.end:
            world.loop.call_at(at, world.set_limit, chance.choice([None, None, None, *LIMITS]))

    def _plan_outages(self, client):
        chance, after = self.chance, self.chance.choice([0, UNITS * self.unit])
        while after < UNITS * self.unit:
            seconds = self.unit * chance.choice(LENGTHS)
            client.suffer(chance.choice(OUTAGES), seconds, after)
            self.world.note(self.name_of(client), client.outages[-1])
            after += seconds + self.unit * chance.uniform(GAP, 2.5)

    def maybe_delay(self, client):
        """Sometimes begin an outage now, so that the lease that is asked for next is granted late."""
        now, gap, seconds = self.world.now, GAP * self.unit, self.unit * self.chance.choice(LENGTHS)
        is_free = all(
            now > outage.end + gap or now + seconds + gap < outage.begin for outage in client.outages
        )
        if is_free and self.chance.random() < 0.4:
            client.suffer(self.chance.choice([STALLED, MUTE]), seconds)
            self.world.note(self.name_of(client), client.outages[-1])

    def name_of(self, client):
        return f"{type(client).__name__} {self.clients.index(client) if client in self.clients else 'calm'}"

    async def play(self):
        await asyncio.gather(*(client.start(program) for client, program in self.workers()))
        outages = [outage.end for client in self.clients for outage in client.outages]
        await asyncio.sleep(max([self.end, self.world.now, *outages]) - self.world.now + self.slack)
        await self.finish()

    def workers(self):
        """Yield each worker's client and coroutine."""
        raise NotImplementedError

    async def finish(self):
        """Check what must hold when all workers and outages have ended."""
        raise NotImplementedError

    def some_time(self):
        return self.unit * self.chance.choice([0, 0, 0.05, 0.3, 0.7, 0.95, 1.2, 2.5])

    async def call(self, client, method, *arguments, **options):
        """Call a method, and `observe` it."""
        return await self.observe(
            client, (method.__name__, *arguments), client.call(method, *arguments), **options
        )

    async def observe(self, client, what, running, adds=False, doubted_since=inf):
        """Only a call that `adds` data may lack room. Only an outage during a call leaves it in doubt, or one
        since `doubted_since` if it depends on an earlier call."""
        began = self.world.now
        self.world.note(self.name_of(client), *what)
        try:
            result = Result(began, await running)
        except (NotApplied, OutcomeUnknown, CommandError, LeaseLost, UsageError, Boom) as error:
            result = Result(began, error=error)
        self.world.note(self.name_of(client), *what, "->", result.error or result.value)
        if isinstance(result.error, CommandError):
            assert result.error.code == "OOM", f"an error reply: {result.error}"
            assert adds, f"{what[0]} fails for lack of room"
            assert self.world.was_full(began), "no room in a database that is not full"
        assert client.trouble(min(began, doubted_since)) or not result.is_unreachable, (
            "a call fails without an outage"
        )
        return result
