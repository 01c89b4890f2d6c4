"""The real state machine, and clients of both fronts that reach it over a network with outages."""

import asyncio
import random
from math import inf
from typing import NamedTuple

from balsadb.client import ClerkOptions
from balsadb.client.protocol.encoding import Kind
from balsadb.client.recipes import Recipes
from balsadb.client.recipes.tasks import AsyncSteps
from balsadb.client.recipes.threads import BlockingSteps
from balsadb.errors import CommandError, NotApplied, OutcomeUnknown
from balsadb.kv.apply.machine import StateMachine
from balsadb.protocol.reply import Blocked, ErrorReply
from client.recipes.oracle.scheduler import Loop, settle, simulated
from kv.conftest import at_level, words
from kv.old_batches import encode_batch

LIMITS = {
    "maxmemory": ("CONFIG.SET maxmemory 1", "CONFIG.SET maxmemory 0"),
    "maxmemory-db0": ("CONFIG.SET maxmemory-db0 1", "CONFIG.SET maxmemory-db0 0"),
    "disks": ("RAFT.FULL 1", "RAFT.FULL 0"),
}
"""The commands that take all room away, and give it back."""

REFUSED = "refused"
"""Calls fail at once, and are not applied."""
STALLED = "stalled"
"""Requests are applied when the outage ends, in any order, also if their callers have given up."""
MUTE = "mute"
"""Requests are applied, and their replies come when the outage ends."""
LOST = "lost"
"""Requests are applied, and their callers learn only that the outcome is unknown."""
OUTAGES = REFUSED, STALLED, MUTE, LOST


class Outage(NamedTuple):
    kind: str
    begin: float
    end: float


class World:
    """One run. `latency` bounds the time that a message takes without an outage."""

    def __init__(self, seed=0, latency=0.002):
        self.chance = random.Random(seed)
        self.loop = Loop()
        self.latency = latency
        self.machine = at_level(StateMachine([1, 2, 3]))
        self.calls = 0
        self.trace = []
        self._blocked = []
        self._limit = None
        self._full_times = []
        self.apply(words("SET ballast x"))

    @property
    def now(self):
        return self.loop.now

    def note(self, *what):
        self.trace.append((self.now, what))

    def run(self, main):
        """Run a coroutine, and raise what it or anything in the background has raised."""
        with simulated(self.loop, self.chance):
            try:
                result = self.loop.run_until_complete(main)
                failures = self.loop.failures.copy()
            finally:
                self._end()
        if failures:
            raise failures[0]
        return result

    def _end(self):
        self.loop.turns = 0
        self.loop.set_exception_handler(lambda *_: None)
        while tasks := asyncio.all_tasks(self.loop):
            for task in tasks:
                task.cancel()
            self.loop.run_until_complete(asyncio.wait(tasks, timeout=0.001))
        for thread in self.loop.threads:
            while thread:
                thread.throw()
        self.loop.close()

    # ------------------------------------------------------------------ the servers

    def apply(self, argv):
        index = self.machine.applied_index + 1
        payload = encode_batch(1, 1, index, [argv], (), self.machine.level)
        [reply] = self.machine.apply_commands(index, 1, int(self.now * 1000), payload).replies
        return reply

    def serve(self, argv, answer):
        reply = self.apply(argv)
        if isinstance(reply, Blocked):
            assert reply.timeout_ms, "a recipe waits without a timeout"
            waiter = argv, answer
            self._blocked.append(waiter)
            self.loop.call_later(reply.timeout_ms / 1000, self._time_out, waiter, reply.otherwise)
            return
        answer(reply)
        for waiter in self._blocked.copy():
            if self.machine.read([b"LLEN", waiter[0][1]]) and not isinstance(
                popped := self.apply(waiter[0]), Blocked
            ):
                self._blocked.remove(waiter)
                waiter[1](popped)

    def _time_out(self, waiter, reply):
        if waiter in self._blocked:
            self._blocked.remove(waiter)
            waiter[1](reply)

    def set_limit(self, limit):
        """Make the database full by one of `LIMITS`, or give it room with None."""
        self.note("limit", limit)
        if self._limit is not None:
            self.apply(words(LIMITS[self._limit][1]))
            self._full_times[-1][1] = self.now
        if limit is not None:
            self.apply(words(LIMITS[limit][0]))
            self._full_times.append([self.now, inf])
        self._limit = limit
        assert isinstance(self.apply(words("SET ballast x")), ErrorReply) == (limit is not None)

    def was_full(self, since):
        return any(end >= since for _, end in self._full_times)

    def was_always_full(self, since):
        return self._limit is not None and self._full_times[-1][0] < since


class Client(Recipes):
    """What the recipes need of a Clerk. As in a session, a request is applied once at most."""

    _options = ClerkOptions()
    _is_closed = False

    def __init__(self, world, timeout=10.0):
        self.world = world
        self.timeout = timeout
        self.outages = []

    def suffer(self, kind, seconds, after=0.0):
        begin = self.world.now + after
        self.outages.append(Outage(kind, begin, begin + seconds))

    def trouble(self, since):
        """Return the length of the longest outage between `since` and now; a little above 0 if it touches."""
        now = self.world.now
        near = [outage for outage in self.outages if outage.begin <= now and outage.end >= since]
        return max((min(outage.end, now) - max(outage.begin, since) + 1e-9 for outage in near), default=0.0)

    def _send(self, operation):
        world, loop = self.world, self.world.loop
        world.calls += 1
        future = loop.create_future()
        outage = self._outage()

        def later(at, *call):
            loop.call_at(at + world.chance.uniform(0.05, 1) * world.latency, *call)

        def answer(reply):
            outage = self._outage()
            if isinstance(reply, ErrorReply):
                outcome = CommandError(reply.text.decode())
            else:
                outcome = operation.read(reply)
            if outage.kind == LOST:
                outcome = (NotApplied if operation.command.kind is Kind.READ else OutcomeUnknown)("lost")
            later(outage.end if outage.kind == MUTE else world.now, settle, future, outcome)

        if outage.kind == REFUSED:
            later(world.now, settle, future, NotApplied("refused"))
            return future
        later(outage.end if outage.kind == STALLED else world.now, world.serve, _argv(operation), answer)
        patience = min(operation.patience, self.timeout + (operation.wait.seconds if operation.wait else 0))
        timer = loop.call_later(patience, settle, future, OutcomeUnknown("no reply in time"))
        future.add_done_callback(lambda _: timer.cancel())
        return future

    def _outage(self):
        now = self.world.now
        return next((outage for outage in self.outages if outage.begin <= now < outage.end), Outage("", 0, 0))


def _argv(operation):
    body, argv = operation.command.body, []
    while body:
        header, _, body = body.partition(b"\r\n")
        size = int(header[1:])
        argv.append(body[:size])
        body = body[size + 2 :]
    return argv


class AsyncClient(Client, AsyncSteps):
    """Programs are coroutines for both fronts. These four methods are all that differs between them."""

    async def _run(self, operation):
        return await self._send(operation)

    def start(self, program):
        return self.world.loop.create_task(program)

    async def sleep(self, seconds):
        await asyncio.sleep(seconds)

    async def call(self, method, *arguments, **options):
        return await method(*arguments, **options)

    async def within(self, recipe, body):
        async with recipe:
            await body()


class BlockingClient(Client, BlockingSteps):
    """Its programs never suspend as coroutines: they block their threads."""

    def _run(self, operation):
        return self.world.loop.block_on(self._send(operation))

    def start(self, program):
        def run():
            try:
                program.send(None)
            except StopIteration as end:
                return end.value
            raise AssertionError("a blocking program has awaited something")

        return self.world.loop.start_thread(run)

    async def sleep(self, seconds):
        self.world.loop.block_on(self.world.loop.timer(seconds))

    async def call(self, method, *arguments, **options):
        return method(*arguments, **options)

    async def within(self, recipe, body):
        with recipe:
            await body()


FRONTS = AsyncClient, BlockingClient
