"""The numeric `for` loop: the values of its control variable, and the steps that its iterations cost."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from itertools import chain, count, islice, repeat
from typing import Final

from balsadb.lua.runtime.failure import runtime_error
from balsadb.lua.runtime.numbers import COUNTED, to_number
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import Value

_BLOCKS: Final = (8, 64, 512)
"""Iterations are charged in batches of these sizes: small ones first, because many loops exit early."""
_WHOLE: Final = 2.0**53
"""Above this, a double cannot represent every integer."""


def counted(run: Run, steps: int, first: Value, last: Value, step: Value = 1.0) -> Iterable[float]:
    """Return the values of a numeric `for` loop, charging `steps` for each iteration."""
    start, end, by = _bound(b"initial value", first), _bound(b"limit", last), _bound(b"step", step)
    run.surcharge(1)
    # Subtracting and adding the step is not a no-op: it reproduces the rounding in Lua's FORPREP and FORLOOP
    # instructions.
    start = start - by + by
    if math.isnan(start) or math.isnan(end):
        return ()
    if start == 1.0 and by == 1.0 and end <= _BLOCKS[1]:
        size = int(end) if end >= 1.0 else 0
        run.spend(size * steps)
        return COUNTED[:size]
    if by and _is_whole(start) and _is_whole(by) and abs(end - start) <= _BLOCKS[0] * abs(by):
        numbers: list[float] = []
        while start <= end if by > 0 else end <= start:
            numbers.append(start)
            start += by
        run.spend(len(numbers) * steps)
        return numbers
    return chain.from_iterable(_blocks(run, steps, start, end, by))


def _bound(name: bytes, value: Value) -> float:
    if isinstance(value, float):
        return value
    number = to_number(value)
    if number is None:
        raise runtime_error(b"'for' %b must be a number" % name)
    return number


def _is_whole(number: float) -> bool:
    """Return whether a number is an integer small enough for a short loop to sum without rounding."""
    return abs(number) < _WHOLE / 16 and number == float(int(number))


def _blocks(run: Run, steps: int, number: float, end: float, step: float) -> Iterator[Iterable[float]]:
    """Yield a `for` loop's control values in batches, charging each batch's steps in advance."""
    sizes = chain(_BLOCKS, repeat(_BLOCKS[-1]))
    whole = number.is_integer() and step.is_integer() and step != 0 and max(abs(end), abs(number)) < _WHOLE
    left = int((end - number) // step) + 1 if whole else 0
    for size in sizes:
        if whole:
            if left <= 0:
                return
            size = min(size, left)
            left -= size
            run.spend(size * steps)
            yield islice(count(number, step), size)
            number += size * step
            continue
        block: list[float] = []
        while len(block) < size and (number <= end if step > 0 else end <= number):
            block.append(number)
            number += step
        if not block:
            return
        run.spend(len(block) * (steps + 1))
        yield block
