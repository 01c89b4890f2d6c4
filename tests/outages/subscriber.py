"""A subscriber that subscribes again whenever it sees its connection end."""

from __future__ import annotations

import threading
import time

import redis

from kit.waiting import comes_true
from outages.judge import History
from outages.programs import NO_RETRY, Target, redis_client

POLL_SECONDS = 0.2
HEARING_SECONDS = 3.0


class Subscriber(threading.Thread):
    """Records in a history what each of its connections hears on one channel."""

    def __init__(self, channel: str, target: Target, history: History) -> None:
        super().__init__(name=f"{channel}-subscriber", daemon=True)
        self.is_subscribed = threading.Event()
        self._channel = channel
        self._target = target
        self._history = history
        self._is_over = False

    def run(self) -> None:
        while not self._is_over:
            # With its retries, redis-py would subscribe again without a sign.
            with redis_client(self._target, retry=NO_RETRY) as client, client.pubsub() as pubsub:
                try:
                    self._listen(pubsub)
                except redis.RedisError:
                    self.is_subscribed.clear()
                    time.sleep(POLL_SECONDS)

    def _listen(self, pubsub: redis.client.PubSub) -> None:
        heard: list[str] = []
        pubsub.subscribe(self._channel)
        while not self._is_over:
            message = pubsub.get_message(timeout=POLL_SECONDS)
            if message is not None and message["type"] == "message":
                heard.append(message["data"].decode())
            elif message is not None and not self.is_subscribed.is_set():
                self._history.heard.append(heard)
                self.is_subscribed.set()

    def hears(self, name: str) -> bool:
        """Wait for the message of a call, which is missed if the subscriber has yet to subscribe again."""
        return comes_true(lambda: name in self._history.heard[-1], HEARING_SECONDS)

    def stop(self) -> None:
        """End the thread, and count how often each call's message has arrived."""
        self._is_over = True
        self.join()
        for call in self._history.calls:
            call.effects = (sum(heard.count(call.name) for heard in self._history.heard),)
