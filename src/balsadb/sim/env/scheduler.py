"""Simulated time: a deterministic queue of events."""

from __future__ import annotations

import random
from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any, Final

_NUMBER_BITS: Final = 34
"""Bits reserved for an event's sequence number in its heap key, which is enough for any run."""


def draw_below(rng: random.Random, bound: int) -> int:
    """Return the same as `rng.randrange(bound)`, but faster: almost every event needs a random delay."""
    bits = bound.bit_length()
    while (drawn := rng.getrandbits(bits)) >= bound:
        pass
    return drawn


class Scheduler:
    """Runs callbacks in order of simulated time. Ties run in the order in which they were scheduled."""

    def __init__(self) -> None:
        self.now_us = 0
        """Simulated microseconds since the start of the run."""
        self.steps = 0
        """Events run so far."""
        self._queue: list[int] = []
        """A heap of event times, each with the event's sequence number in the low bits."""
        self._events: dict[int, tuple[Callable[..., None], tuple[Any, ...]]] = {}
        self._scheduled = 0

    @property
    def now_ms(self) -> int:
        """Simulated milliseconds since the start of the run."""
        return self.now_us // 1000

    def after(self, delay_us: int, callback: Callable[..., None], *arguments: Any) -> None:
        """Run `callback` in `delay_us` microseconds.

        There is no cancelling, so the callback must check whether it is still wanted.
        """
        self._scheduled += 1
        place = (self.now_us + max(0, delay_us)) << _NUMBER_BITS | self._scheduled
        self._events[place] = callback, arguments
        heappush(self._queue, place)

    def run(self, until_us: int, enough: Callable[[], bool] | None = None) -> bool:
        """Run events up to `until_us`, or until `enough` returns true. Return whether `enough` ended it."""
        queue = self._queue
        while queue and queue[0] >> _NUMBER_BITS <= until_us:
            place = heappop(queue)
            callback, arguments = self._events.pop(place)
            self.now_us = place >> _NUMBER_BITS
            self.steps += 1
            callback(*arguments)
            if enough is not None and enough():
                return True
        self.now_us = until_us
        return False
