"""Simulated time: a queue of events, and nothing else that could make two runs differ."""

from __future__ import annotations

import random
from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any, Final

_NUMBER_BITS: Final = 34
"""No run has more events."""


def draw_below(rng: random.Random, bound: int) -> int:
    """Return what `rng.randrange(bound)` does, sooner: most events draw a time."""
    bits = bound.bit_length()
    while (drawn := rng.getrandbits(bits)) >= bound:
        pass
    return drawn


class Scheduler:
    """Runs callbacks in the order of simulated time; equal times in the order of their scheduling."""

    def __init__(self) -> None:
        self.now_us = 0
        """Simulated microseconds since the start of the run."""
        self.steps = 0
        """Events run so far."""
        self._queue: list[int] = []
        """A heap of the events' times, each with its number in the lower bits."""
        self._events: dict[int, tuple[Callable[..., None], tuple[Any, ...]]] = {}
        self._scheduled = 0

    @property
    def now_ms(self) -> int:
        """Simulated milliseconds since the start of the run."""
        return self.now_us // 1000

    def after(self, delay_us: int, callback: Callable[..., None], *arguments: Any) -> None:
        """Run `callback` in `delay_us` microseconds. Nothing is cancelled: callbacks check."""
        self._scheduled += 1
        place = (self.now_us + max(0, delay_us)) << _NUMBER_BITS | self._scheduled
        self._events[place] = callback, arguments
        heappush(self._queue, place)

    def run(self, until_us: int, enough: Callable[[], bool] | None = None) -> bool:
        """Run all events up to `until_us`, or until `enough` says so; returns whether it did."""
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
