"""Checks of what the loads received. Each raises `WrongResult`."""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Iterable, Sequence

SHOWN = 5


class WrongResult(Exception):
    """The cluster broke a promise."""


def expect(found: object, expected: object, what: str) -> None:
    if found != expected:
        raise WrongResult(f"{what} is {found!r:.80}, not {expected!r:.80}")


def payload(number: int, size: int) -> bytes:
    """Return a value that begins with its number, and whose rest follows from it."""
    head = b"%d:" % number
    return head + hashlib.shake_128(head).digest(size - len(head))


def number_of(value: bytes, size: int) -> int:
    """Return the number of an intact `payload`."""
    head = value.partition(b":")[0]
    if not head.isdigit() or value != payload(int(head), size):
        raise WrongResult(f"a value is damaged: {value!r:.80}")
    return int(head)


def check_exactly_once(sent: int, received: Iterable[int]) -> None:
    """Check that each number below `sent` was received once, in any order."""
    counts = Counter(received)
    wrong = {
        "lost": [number for number in range(sent) if number not in counts],
        "doubled": [number for number, count in counts.items() if count > 1],
        "never sent": [number for number in counts if not 0 <= number < sent],
    }
    if found := [f"{len(some)} {how}, such as {some[:SHOWN]}" for how, some in wrong.items() if some]:
        raise WrongResult(f"of {sent}: {'; '.join(found)}")


def check_window(numbers: Sequence[int], length: int, first_min: int) -> None:
    """Check a read of a sliding window: complete, of one moment, and not older than `first_min`."""
    expect(len(numbers), length, "the number of elements")
    if list(numbers) != list(range(numbers[0], numbers[0] + length)):
        raise WrongResult(f"the elements from {numbers[0]} to {numbers[-1]} are not those of one moment")
    if numbers[0] < first_min:
        raise WrongResult(f"a stale read begins at {numbers[0]}, although {first_min} was acknowledged")


class InOrder:
    """Checks that numbers arrive once, in order and without gaps."""

    def __init__(self) -> None:
        self.last = -1
        self._may_skip = False

    def allow_gap(self) -> None:
        """Let the next number skip some, as after a disconnection."""
        self._may_skip = True

    def add(self, number: int) -> None:
        last, may_skip = self.last, self._may_skip
        self.last, self._may_skip = max(last, number), False
        if number <= last:
            raise WrongResult(f"{number} is doubled or late: it came after {last}")
        if number > last + 1 and not may_skip:
            raise WrongResult(f"{last + 1} to {number - 1} are lost")
