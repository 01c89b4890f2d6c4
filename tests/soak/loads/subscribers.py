"""Subscribers miss no message while they stay connected, and `watch` misses no change."""

from __future__ import annotations

import time

import redis

from balsadb import CommandError
from soak.loads.load import Load, plain_client
from soak.results import InOrder, WrongResult

CHANNEL = KEY = "news"
POLL_SECONDS = 0.5


class Publisher(Load):
    """Publishes consecutive numbers, and stores each in a key. It goes on until it is closed."""

    rate = 2.0
    sent = 0

    def prepare(self) -> None:
        self._clerk = self.clerk()

    def step(self) -> None:
        with self.timed():
            self._clerk.transaction().put(KEY, self.sent).publish(CHANNEL, self.sent).run()
        self.sent = self.checked = self.sent + 1

    def finish(self) -> None:
        """Keep publishing, so that subscribers can show in the end that they still get messages."""


class Listener(Load):
    """Receives the publisher's numbers. Each step waits for one."""

    rate = 100.0

    def __init__(self, name, deployment, seed, publisher: Publisher) -> None:
        super().__init__(name, deployment, seed)
        self.publisher = publisher
        self.order = InOrder()

    def received(self, number: int) -> None:
        self.order.add(number)
        self.checked += 1

    def finish(self) -> None:
        goal = self.publisher.sent
        self.wait_for(lambda: self.order.last >= goal or self.publisher.findings)
        self.stopping.set()
        with self.noting():
            if self.order.last < goal:
                raise WrongResult(f"nothing has arrived after {self.order.last}")


class Subscriber(Listener):
    """A plain subscriber, which subscribes again when it is disconnected."""

    address = ""
    _subscription = None

    def prepare(self) -> None:
        self._client = self.resources.enter_context(plain_client(self.address, timeout=5))
        self.resources.callback(self._disconnect)

    def step(self) -> None:
        try:
            if self._subscription is None:
                self._subscription = self._client.pubsub()
                self._subscription.subscribe(CHANNEL)
                self.order.allow_gap()
            message = self._subscription.get_message(timeout=POLL_SECONDS)
            if message and message["type"] == "message":
                self.received(int(message["data"]))
        except redis.RedisError:
            self.cut_off += 1
            self._disconnect()
            time.sleep(2 * POLL_SECONDS)

    def _disconnect(self) -> None:
        if self._subscription is not None:
            self._subscription.close()
        self._subscription = None


class NodeSubscriber(Subscriber):
    def __init__(self, name, deployment, seed, publisher: Publisher, node: int) -> None:
        super().__init__(name, deployment, seed, publisher)
        self.address = deployment.cluster.nodes[node].client_address


class ProxySubscriber(Subscriber):
    def prepare(self) -> None:
        self.address = self.deployment.proxy_address
        super().prepare()


class Watcher(Listener):
    """Follows the key with the Clerk. Only COMPACTED excuses a gap."""

    def prepare(self) -> None:
        self._clerk = self.clerk()
        self._watch()

    def step(self) -> None:
        try:
            self.received(int(next(self._changes).value))
        except CommandError as error:
            if error.code != "COMPACTED":
                raise
            self.cut_off += 1
            self.order.allow_gap()
            self._watch()

    def _watch(self) -> None:
        self._changes = self._clerk.watch(KEY, since=self._clerk.revision())
