"""The model of the job queue."""

import asyncio
from dataclasses import dataclass
from math import inf

from balsadb.errors import LeaseLost, UsageError
from client.recipes.oracle.scenario import HARMLESS, Boom, Scenario

MANY = 1000


@dataclass
class Record:
    """What is known of one job."""

    not_before: float
    due: float = inf
    """From when a consumer must find it, if nobody has taken it since."""
    is_stored: bool = False
    may_be_acked: bool = False
    is_acked: bool = False
    delivery: Delivery | None = None


class Jobs(Scenario):
    def __init__(self, world):
        super().__init__(world)
        self.attempts = self.chance.choice([2, MANY])
        self.records = {}
        self.getting = 0
        self.last_get = -inf
        """When a `get` may last have taken a job without the model's knowledge."""
        world.note("queue: visibility", self.unit, "attempts", self.attempts)

    def queue(self, client, name="q"):
        return client.queue(name, visibility=self.unit, attempts=self.attempts)

    def workers(self):
        yield self.clients[0], self.produce(self.clients[0])
        for client in self.clients:
            yield client, self.consume(client)

    async def produce(self, client):
        while self.world.now < self.end:
            value, delay = b"%d" % len(self.records), self.chance.choice([0, 0, self.unit])
            record = self.records[value] = Record(self.world.now + delay)
            putting = client.call(self.queue(client).put, value, delay=delay)
            result = await self.observe(client, ("put", value, delay), putting, adds=True)
            if result.error is None:
                assert not self.world.was_always_full(result.began), "a full database takes a job"
                record.is_stored = True
                record.due = inf if record.delivery else self.world.now + delay
            elif not result.may_have_run:
                assert record.delivery is None, "a refused job is delivered"
                record.not_before = inf
            await client.sleep(self.some_time() + self.slack)

    async def consume(self, client):
        while self.world.now < self.end:
            await client.sleep(self.slack)
            self.maybe_delay(client)
            self.getting += 1
            result = await self.call(client, self.queue(client).get, self.some_time())
            self.getting -= 1
            assert result.error is None or result.is_unreachable, result.error
            if client.trouble(result.began):
                self.last_get = max(outage.end for outage in client.outages if outage.begin <= self.world.now)
            if result.value:
                await self.deliver(client, result.value).handle()
            elif result.error is not None:
                await client.sleep(self.unit / 5)
            elif not self.getting:
                self.check_empty()

    def check_empty(self):
        now = self.world.now
        # Takes whose replies were lost hide a job, and may use up a few attempts.
        if self.attempts == MANY and now > self.last_get + self.unit + self.slack:
            late = [value for value, record in self.records.items() if record.due < now - self.slack]
            assert not late, f"a job that is due is not delivered: {late}"

    def deliver(self, client, job):
        self.world.note("job", job.value, "attempt", job.attempt)
        record, now = self.records[job.value], self.world.now
        former, delivery = record.delivery, Delivery(self, client, job, record)
        assert job.attempt <= self.attempts, "too many attempts"
        assert now > record.not_before - self.slack, "a job is delivered early"
        if former is not None:
            assert job.id == former.job.id, "a job changes its id"
            assert job.attempt > former.job.attempt, "a job that another consumer has is handed out"
            assert not record.is_acked, "an acknowledged job comes again"
            assert not former.is_promised(), "a second consumer gets the job"
        record.delivery, record.due = delivery, inf
        return delivery

    async def finish(self):
        self.world.set_limit(self.chance.choice([None, "maxmemory", "maxmemory-db0", "disks"]))
        await asyncio.sleep(3 * self.unit)
        found = []
        for queue in self.queue(self.calm), self.queue(self.calm, "q:dead"):
            while job := (await self.call(self.calm, queue.get, 0)).value:
                found.append(job.value)
                await job.ack()
            assert await queue.qsize() == 0, "a job stays hidden"
        assert len(found) == len(set(found)), "a job is doubled"
        for value, record in self.records.items():
            if value in found:
                assert not record.is_acked, f"job {value} is acknowledged and still there"
                assert record.not_before < inf, f"job {value} is refused and still there"
            else:
                assert record.may_be_acked or not record.is_stored, f"job {value} is lost"


class Delivery:
    """One consumer with one job."""

    def __init__(self, model, client, job, record):
        self.model = model
        self.client = client
        self.job = job
        self.record = record
        self.promised = model.world.now + model.unit / 2
        """Until when it is hidden without renewal."""
        self.renewed_since = None
        self.in_block = False
        self.is_in_doubt = False
        """Whether a call that shortens the lease may still be on its way."""
        self.tried = set()
        self.first_ack = inf
        self.outcome = None

    def is_promised(self):
        model = self.model
        if self.tried or self.is_in_doubt:
            return False
        if model.world.now < self.promised - model.slack:
            return True
        since = self.renewed_since
        return since is not None and self.client.trouble(since) < HARMLESS * model.unit

    async def handle(self):
        chance = self.model.chance
        await self.steps(chance.choice([0, 0, 1, 2]))
        for _ in range(chance.choice([0, 1, 1, 1, 2])):
            await self.block()
        await self.steps(chance.choice([0, 0, 1, 2]))

    async def steps(self, count):
        for _ in range(count):
            await self.model.chance.choice([self.pause] * 3 + [self.extend, self.ack, self.retry])()

    async def call(self, method, *arguments):
        return await self.model.call(self.client, method, *arguments, doubted_since=self.first_ack)

    async def pause(self):
        await self.client.sleep(self.model.some_time())

    async def block(self):
        model, fails, began, left = self.model, self.model.chance.random() < 0.25, self.model.world.now, []

        async def body():
            if not self.client.trouble(began):
                self.renewed_since = model.world.now
                if not (self.tried or self.is_in_doubt):
                    assert self.record.delivery is self, "a block begins for another consumer's job"
            self.in_block = True
            await self.steps(model.chance.randint(0, 4))
            self.in_block = False
            if self.is_promised():
                self.promised = max(self.promised, model.world.now + model.slack * 2)
            self.renewed_since = None
            acks = not fails and "retry" not in self.tried
            left.append(self.begin("ack") if acks else None)
            if fails:
                raise Boom

        running = self.client.within(self.job, body)
        result = await model.observe(
            self.client, ("with", self.job.value), running, doubted_since=self.first_ack
        )
        if not left:
            self.check(result, self.is_promised(), may_be_misuse=bool(self.tried))
        elif fails:
            assert isinstance(result.error, Boom), f"the block's error is masked by {result.error!r}"
        elif left[0] is None:
            assert result.error is None, f"a block that has returned its job ends with {result.error!r}"
        else:
            self.acked(result, left[0])

    def begin(self, action):
        """Note that the consumer lets go of the job. Return whether it was promised until now."""
        was_promised = self.is_promised()
        self.tried.add(action)
        if action == "ack":
            self.first_ack = min(self.first_ack, self.model.world.now)
        self.record.may_be_acked |= action == "ack" and self.outcome != "retry"
        return was_promised

    def check(self, result, was_promised, may_be_misuse):
        if isinstance(result.error, LeaseLost):
            assert self.outcome is None, "a false LeaseLost for a job that this consumer has settled"
            assert not was_promised or self.client.trouble(result.began), "a job is lost without cause"
        elif isinstance(result.error, UsageError):
            assert may_be_misuse, result.error

    async def ack(self):
        was_promised = self.begin("ack")
        self.acked(await self.call(self.job.ack), was_promised)

    def acked(self, result, was_promised):
        self.check(result, was_promised, may_be_misuse="retry" in self.tried)
        if result.error is None:
            assert self.outcome != "retry", "a job that was returned is deleted"
            self.outcome = "ack"
            self.record.is_acked = True
            self.record.due = inf

    async def retry(self):
        model, record, delay = self.model, self.record, self.model.some_time()
        was_promised, is_first = self.is_promised(), not self.tried and not self.is_in_doubt
        self.begin("retry")
        if record.delivery is self:
            record.not_before, record.due = -inf, inf
        result = await self.call(self.job.retry, delay)
        self.check(result, was_promised, may_be_misuse="ack" in self.tried)
        if result.error is None:
            assert self.outcome != "ack", "an acknowledged job is returned"
            self.outcome = "retry"
            if is_first and record.delivery is self:
                record.not_before = result.began + delay
                record.due = model.world.now + delay

    async def extend(self):
        model, seconds = self.model, self.model.unit * self.model.chance.choice([0.1, 1, 2.5])
        was_promised = self.is_promised()
        if not self.in_block:
            self.promised = min(self.promised, model.world.now + seconds)
        result = await self.call(self.job.extend, seconds)
        self.check(result, was_promised, may_be_misuse=bool(self.tried))
        if result.error is None:
            assert self.outcome is None, "a settled job is extended"
            self.promised = max(self.promised, result.began + seconds)
        elif result.may_have_run and not self.in_block:
            self.is_in_doubt = True
