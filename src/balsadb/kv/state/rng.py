"""A seeded pseudorandom generator that gives the same numbers on all machines (rule S4)."""

from __future__ import annotations

from typing import Final

_MASK: Final = 2**64 - 1
_STEP: Final = 0x9E3779B97F4A7C15


class Rng:
    """The generator "SplitMix64" (Steele, Lea, Flood, 2014)."""

    __slots__ = ("_state",)

    def __init__(self, *seeds: int) -> None:
        self._state = 0
        for seed in seeds:
            self._state = (self._state ^ seed) & _MASK
            self._state = self.draw()

    def draw(self) -> int:
        """Return the next 64 random bits."""
        self._state = mixed = (self._state + _STEP) & _MASK
        mixed = ((mixed ^ (mixed >> 30)) * 0xBF58476D1CE4E5B9) & _MASK
        mixed = ((mixed ^ (mixed >> 27)) * 0x94D049BB133111EB) & _MASK
        return mixed ^ (mixed >> 31)

    def below(self, end: int) -> int:
        """Return a number in the range [0, `end`)."""
        return self.draw() % end

    def some(self, end: int, count: int) -> list[int]:
        """Return `count` distinct random numbers below `end`, sorted; all of them if `count >= end`."""
        if count >= end:
            return list(range(end))
        if 3 * count < end:
            found: set[int] = set()
            while len(found) < count:
                found.add(self.below(end))
            return sorted(found)
        # Use a partial Fisher-Yates shuffle: rejection sampling is slow when `count` is at least `end` / 3.
        left = list(range(end))
        for place in range(count):
            other = place + self.below(end - place)
            left[place], left[other] = left[other], left[place]
        return sorted(left[:count])
