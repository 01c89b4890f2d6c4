"""Counters with one writer each, so that every reply shows a lost or doubled increment."""

from __future__ import annotations

from soak.deployment import SPREAD_DATABASE
from soak.loads.load import Load
from soak.results import expect

SCRIPT = "return redis.call('INCR', KEYS[1])"
PADDING = bytes(16 * 1024)
"""Written to the second shard in each step, so that its log fills and is compacted within minutes."""


class Counter(Load):
    rate = 3.0
    _value = 0

    def increment(self) -> int:
        raise NotImplementedError

    def step(self) -> None:
        before = self._value
        with self.timed():
            self._value = self.increment()
        expect(self._value, before + 1, "the counter")
        self.checked += 1

    def conclude(self) -> None:
        expect(int(self.clerk().get(self.name)), self._value, "the counter in the end")


class ClerkCounter(Counter):
    def prepare(self) -> None:
        self._clerk = self.clerk()

    def increment(self) -> int:
        return self._clerk.increment(self.name)


class ProxyCounter(Counter):
    """Takes turns with a plain command, a script and a transaction with WATCH."""

    def prepare(self) -> None:
        self._client = self.proxied()

    def increment(self) -> int:
        if self._value % 3 == 0:
            return self._client.incr(self.name)
        if self._value % 3 == 1:
            return self._client.eval(SCRIPT, 1, self.name)
        with self._client.pipeline() as transaction:
            transaction.watch(self.name)
            transaction.multi()
            return transaction.incr(self.name).execute()[0]


class SpreadCounters(Load):
    """Counters in both shards of the spread database, which a divided MGET reads."""

    rate = 3.0

    def prepare(self) -> None:
        self._client, self._values = self.proxied(SPREAD_DATABASE), dict.fromkeys("abcdefgh", 0)
        self._client.mset(self._values)

    def step(self) -> None:
        self._client.set("{a}padding", PADDING)
        key = self.random.choice("abcdefgh")
        self._values[key] += 1
        with self.timed():
            self._client.incr(key)
        expect(list(map(int, self._client.mget(self._values))), list(self._values.values()), "the counters")
        self.checked += 1
