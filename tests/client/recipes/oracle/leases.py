"""The model of locks, semaphores and elections."""

import asyncio
from dataclasses import dataclass

from balsadb.errors import LeaseLost, UsageError
from client.recipes.oracle.scenario import HARMLESS, Boom, Scenario

EXTENSIONS = 0.1, 1, 3


@dataclass(eq=False)
class Grant:
    client: object
    since: float
    promised: float
    """Until when it lasts without renewal."""


class Leases(Scenario):
    def __init__(self, world):
        super().__init__(world)
        self.kind = self.chance.choice(["lock", "semaphore", "election"])
        self.count = self.chance.randint(1, 3) if self.kind == "semaphore" else 1
        self.renews = self.kind == "election" or self.chance.random() < 0.8
        self.grants = []
        self.tokens = []
        self.all = []
        world.note(self.kind, self.count, "ttl", self.unit, "renews", self.renews)

    def make(self, client):
        def on_lost():
            assert client.trouble(self.world.now - 2 * self.unit), "on_lost is called without an outage"

        options = {"ttl": self.unit, "on_lost": on_lost}
        if self.kind == "election":
            return client.election("name", self.name_of(client), **options)
        arguments = [self.count] if self.kind == "semaphore" else []
        return getattr(client, self.kind)("name", *arguments, renew=self.renews, **options)

    def workers(self):
        for client in self.clients:
            recipe, count = self.make(client), self.chance.randint(1, 2)
            for _ in range(count):
                self.all.append(Worker(self, client, recipe, is_shared=count > 1))
                yield client, self.all[-1].work()

    def is_promised(self, grant):
        """Tell whether the recipe owes this holder its lease at this moment."""
        if self.world.now < grant.promised - self.slack:
            return True
        return self.renews and grant.client.trouble(grant.since) < HARMLESS * self.unit

    def grant(self, client, token):
        now = self.world.now
        others = [grant for grant in self.grants if self.is_promised(grant) or grant in self.believed()]
        assert len(others) < self.count, "a second client gets the lease"
        assert token not in self.tokens, "a token is given twice"
        assert self.count > 1 or token > max(self.tokens, default=0), "a token falls"
        self.tokens.append(token)
        self.grants.append(Grant(client, now, now + self.unit / 2))
        return self.grants[-1]

    def believed(self):
        """Return the grants whose holders, each alone with its object, are told that they hold them."""
        return [worker.grant for worker in self.all if not worker.is_shared and worker.recipe.held]

    async def finish(self):
        await asyncio.sleep(self.unit * max(EXTENSIONS) + 1)
        self.world.set_limit(None)
        recipe = self.make(self.calm)
        for _ in range(self.count):
            assert await recipe.acquire(blocking=False), "a lease outlives its holder"


class Worker:
    """A task or thread, which holds one lease at most."""

    def __init__(self, model, client, recipe, is_shared):
        self.model = model
        self.client = client
        self.recipe = recipe
        self.is_shared = is_shared
        self.grant = None

    async def work(self):
        model = self.model
        while model.world.now < model.end:
            await self.client.sleep(model.some_time() + model.slack)
            model.maybe_delay(self.client)
            if model.chance.random() < 0.6:
                await self.block()
                continue
            await self.acquire()
            await self.steps(in_block=False)
            if self.grant:
                await self.release()

    async def steps(self, in_block):
        model = self.model
        for _ in range(model.chance.randint(0, 5)):
            if self.grant:
                await model.chance.choice([self.pause, self.pause, self.extend, self.release, self.look])()
            elif in_block or not self.is_shared:  # else it may act for another thread, as with threading.Lock
                await model.chance.choice([self.pause, self.acquire, self.misuse])()
            if self.grant and model.is_promised(self.grant):
                assert self.recipe.held, "a lease is lost without cause"

    async def pause(self):
        await self.client.sleep(self.model.some_time())

    async def block(self):
        model, fails, left = self.model, self.model.chance.random() < 0.25, []

        async def body():
            self.granted()
            await self.steps(in_block=True)
            left.append(self.give_up())
            if fails:
                raise Boom

        result = await model.observe(self.client, ["with"], self.client.within(self.recipe, body))
        if not left:
            assert not isinstance(result.error, LeaseLost | UsageError), result.error
        elif fails:
            assert isinstance(result.error, Boom), f"the block's error is masked by {result.error!r}"
        elif left[0] is None:
            assert result.error is None, f"a block that has released its lease ends with {result.error!r}"
        else:
            self.check_end(left[0], result)
        assert self.is_shared or not self.recipe.held, "it is held after its block"

    async def acquire(self):
        model = self.model
        timeout = model.some_time()
        result = await model.call(self.client, self.recipe.acquire, True, timeout, adds=not model.renews)
        assert not isinstance(result.error, LeaseLost | UsageError), result.error
        self.check_refusal(result)
        if result.value:
            self.granted()

    def check_refusal(self, result):
        if result.error and not result.is_unreachable and not self.client.trouble(result.began):
            assert self.model.world.now < result.began + self.model.slack, "a waiter fails for lack of room"

    def granted(self):
        assert self.recipe.held, "it is not held after acquire"
        self.grant = self.model.grant(self.client, self.recipe.token)

    def give_up(self):
        grant, self.grant = self.grant, None
        if grant:
            self.model.grants.remove(grant)
        return grant

    async def release(self):
        grant = self.give_up()
        self.check_end(grant, await self.model.call(self.client, self.recipe.release))

    def check_end(self, grant, result):
        if isinstance(result.error, LeaseLost):
            assert not self.model.is_promised(grant), "a lease is lost without cause"
        else:
            assert result.error is None or result.is_unreachable, f"it fails: {result.error!r}"

    async def extend(self):
        seconds = self.model.unit * self.model.chance.choice(EXTENSIONS)
        result = await self.model.call(self.client, self.recipe.extend, seconds)
        self.check_end(self.grant, result)
        if result.error is None:
            self.grant.promised = max(self.grant.promised, result.began + seconds)

    async def look(self):
        model, is_election = self.model, self.model.kind == "election"
        result = await model.call(self.client, self.recipe.leader if is_election else self.recipe.locked)
        if result.error is None and model.count == 1 and model.is_promised(self.grant):
            assert result.value == (model.name_of(self.client) if is_election else True), "a wrong holder"

    async def misuse(self):
        assert not self.recipe.held, "it is held after release"
        method = self.model.chance.choice([self.recipe.release, self.recipe.extend])
        result = await self.model.call(self.client, method)
        assert isinstance(result.error, UsageError), f"{method.__name__} works without a lease"
