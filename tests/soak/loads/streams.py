"""A trimmed stream whose consumer group gets each entry once and in order."""

from __future__ import annotations

import threading

from soak.loads.load import Load
from soak.results import InOrder, expect, number_of, payload

KEY, GROUP = "events", "readers"
LENGTH = 400
ENTRY_BYTES = 200


class Stream(Load):
    """Adds entries through the proxy; a Clerk blocks for them."""

    rate = 2.0

    def prepare(self) -> None:
        self._producer, self._consumer = self.proxied(), self.clerk()
        self._producer.xgroup_create(KEY, GROUP, mkstream=True)
        self._sent = 0
        self._order = InOrder()
        self._over = threading.Event()
        self._consuming = threading.Thread(target=self._consume, daemon=True)

    def start(self) -> None:
        super().start()
        self._consuming.start()
        self.resources.callback(self._consuming.join, 5)
        self.resources.callback(self._over.set)

    def step(self) -> None:
        with self.timed():
            self._producer.xadd(KEY, {"value": payload(self._sent, ENTRY_BYTES)}, maxlen=LENGTH)
        self._sent += 1

    def conclude(self) -> None:
        self.wait_for(lambda: self.checked >= self._sent or not self._consuming.is_alive())
        expect(self.checked, self._sent, "the number of consumed entries")
        expect(self._producer.xpending(KEY, GROUP)["pending"], 0, "the number of pending entries")

    def _consume(self) -> None:
        with self.noting():
            while not self._over.is_set():
                for _, entries in self._consumer.xreadgroup(GROUP, "reader", {KEY: ">"}, block=1000):
                    for entry, fields in entries:
                        self._order.add(number_of(fields[b"value"], ENTRY_BYTES))
                        expect(self._consumer.xack(KEY, GROUP, entry), 1, "the reply to XACK")
                        self.checked += 1
