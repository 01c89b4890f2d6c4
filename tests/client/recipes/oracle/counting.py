"""The models of barriers and rate limits."""

import asyncio
from collections import Counter
from math import inf

from client.recipes.oracle.scenario import Scenario
from client.recipes.oracle.world import LIMITS


class Barriers(Scenario):
    def __init__(self, world):
        super().__init__(world)
        self.parties = self.chance.randint(2, len(self.clients) + 1)
        self.waits = []
        """For each call: its client, its beginning, and until when the servers may count it."""
        self.numbers = Counter()
        self.unknown = 0

    def workers(self):
        for client in *self.clients, self.clients[0]:
            yield client, self.work(client)

    async def work(self, client):
        barrier = client.barrier("b", self.parties, self.unit)
        while self.world.now < self.end:
            await client.sleep(self.some_time() + self.slack)
            self.maybe_delay(client)
            wait = [client, self.world.now, inf]
            self.waits.append(wait)
            try:
                result = await self.call(client, barrier.wait, self.some_time())
            except TimeoutError:
                self.check_timeout(wait)
                wait[2] = self.world.now
                continue
            if result.error is None:
                wait[2] = self.world.now
                self.numbers[result.value] += 1
                assert 0 <= result.value < self.parties, "a number is out of range"
                there = [other for other in self.waits if other[2] >= result.began]
                assert len(there) >= self.parties, "a barrier opens for too few"
            else:
                assert result.is_unreachable, result.error
                wait[2] = self.world.now + 2.5 * self.unit
                self.unknown += 1

    def check_timeout(self, wait):
        """A party that was passed wakes within a third of the TTL, so the others that wait are not passed."""
        since = self.world.now - self.unit / 2
        there = [other for other in self.waits if other[1] < since and other[2] == inf]
        calm = [other for other in there if not other[0].trouble(since - self.unit)]
        assert wait not in calm or len(calm) < self.parties, "a barrier stays shut for enough parties"

    async def finish(self):
        counts = [self.numbers[number] for number in range(self.parties)]
        assert max(counts) - min(counts) <= self.unknown, f"the numbers of a round differ: {counts}"
        await asyncio.sleep(self.unit + self.slack)
        self.world.set_limit(self.chance.choice([None, *LIMITS]))
        barrier = self.calm.barrier("b", self.parties, self.unit)
        results = await asyncio.gather(
            *(self.call(self.calm, barrier.wait, self.unit) for _ in range(self.parties))
        )
        assert sorted(result.value for result in results) == list(range(self.parties))


class RateLimits(Scenario):
    def __init__(self, world):
        super().__init__(world)
        self.limit = self.chance.randint(1, 5)
        self.possible = []
        """For each hit that may count: the latest time at which it may have been admitted, and its cost."""
        self.admitted = []

    def workers(self):
        for client in self.clients:
            yield client, self.work(client)

    async def work(self, client):
        limit = client.rate_limit("r", self.limit, self.unit)
        while self.world.now < self.end:
            await client.sleep(self.some_time() / 2 + self.slack)
            cost = self.chance.randint(1, self.limit)
            hit = [inf, cost]
            self.possible.append(hit)
            since = self.world.now - self.unit + self.slack
            is_in_use = any(at > since for at, _ in self.admitted)
            result = await self.call(client, limit.hit, cost, adds=True)
            if is_in_use and not client.trouble(result.began):
                assert result.error is None, "a window in use fails for lack of room"
            if result.error is not None:
                hit[0] = self.world.now + 1.5 * self.unit if result.may_have_run else -inf
            elif result.value:
                hit[0] = self.world.now
                self.admit(result.began, cost)
            else:
                hit[0] = -inf
                since = result.began - self.unit - self.slack
                used = sum(other for latest, other in self.possible if latest > since)
                assert used + cost > self.limit, "a hit within the limit is rejected"
                assert 0 < result.value.retry_after <= self.unit, "a wrong time to try again"

    def admit(self, began, cost):
        self.admitted.append((began, cost))
        since = self.world.now - self.unit + self.slack
        assert sum(other for at, other in self.admitted if at > since) <= self.limit, "too many hits"

    async def finish(self):
        await asyncio.sleep(self.unit + self.slack)
        self.world.set_limit(None)
        assert await self.calm.rate_limit("r", self.limit, self.unit).hit(self.limit), "a hit counts forever"
