"""The `math` library."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

from balsadb.lua.runtime import mathematics
from balsadb.lua.runtime.failure import bad_argument, error
from balsadb.lua.runtime.operations import HARD_STEPS
from balsadb.lua.runtime.run import Run
from balsadb.lua.runtime.values import ABSENT, Function, Value
from balsadb.lua.stdlib.arguments import integer, number

_DEGREE: Final = math.pi / 180.0


def _easy(calculate: Callable[[float], float]) -> Function:
    def function(run: Run, value: Value = ABSENT, *_: Value) -> Value:
        return calculate(value if type(value) is float else number(1, value))

    return function


def _hard(calculate: Callable[[float], float]) -> Function:
    def function(run: Run, value: Value = ABSENT, *_: Value) -> Value:
        run.spend(HARD_STEPS)
        return calculate(number(1, value))

    return function


def _hard_pair(calculate: Callable[[float, float], float]) -> Function:
    def function(run: Run, left: Value = ABSENT, right: Value = ABSENT, *_: Value) -> Value:
        run.spend(HARD_STEPS)
        second = number(2, right)  # Redis' C code checks the second argument first
        return calculate(number(1, left), second)

    return function


def _floor(value: float) -> float:
    return value // 1.0 if math.isfinite(value) else value


def _square_root(value: float) -> float:
    return math.sqrt(value) if value >= 0 else value if value != value or not value else math.nan


def fmod(run: Run, left: Value = ABSENT, right: Value = ABSENT, *_: Value) -> Value:
    b = number(2, right)
    a = number(1, left)
    return math.nan if not b or math.isinf(a) else math.fmod(a, b)


def frexp(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    mantissa, exponent = math.frexp(number(1, value))
    return mantissa, float(exponent)


def ldexp(run: Run, value: Value = ABSENT, exponent: Value = ABSENT, *_: Value) -> Value:
    power = integer(2, exponent)
    mantissa = number(1, value)
    try:
        return math.ldexp(mantissa, power)
    except OverflowError:
        return math.copysign(math.inf, mantissa)


def modf(run: Run, value: Value = ABSENT, *_: Value) -> Value:
    part, whole = math.modf(number(1, value))
    return whole, part


def max_(run: Run, first: Value = ABSENT, *others: Value) -> Value:
    found = number(1, first)
    for position, value in enumerate(others, start=2):
        other = number(position, value)
        if other > found:
            found = other
    return found


def min_(run: Run, first: Value = ABSENT, *others: Value) -> Value:
    found = number(1, first)
    for position, value in enumerate(others, start=2):
        other = number(position, value)
        if other < found:
            found = other
    return found


def random(run: Run, *bounds: Value) -> Value:
    """Implement `math.random` with Redis' generator, which is the same as `lrand48`."""
    state = seeded(run.host.seed()) if run.random is None else run.random
    run.random = (state * 0x5DEECE66D + 0xB) & 0xFFFF_FFFF_FFFF
    part = (run.random >> 17) % 0x7FFF_FFFF / 0x7FFF_FFFF
    if not bounds:
        return part
    if len(bounds) > 2:
        raise error(b"wrong number of arguments")
    low, high = 1, integer(1, bounds[0])
    if len(bounds) == 2:
        low, high = high, integer(2, bounds[1])
    if low > high:
        raise bad_argument(len(bounds), b"interval is empty")
    return _floor(part * (high - low + 1)) + low


def randomseed(run: Run, seed: Value = ABSENT, *_: Value) -> Value:
    run.random = seeded(integer(1, seed))
    return ()


def seeded(seed: int) -> int:
    """Return the generator's initial state for a seed, as `srand48` sets it."""
    return (seed & 0xFFFF_FFFF) << 16 | 0x330E


SINGLE_FUNCTIONS: Final = {
    b"abs": _easy(abs),
    b"acos": _hard(mathematics.acos),
    b"asin": _hard(mathematics.asin),
    b"atan": _hard(mathematics.atan),
    b"atan2": _hard_pair(mathematics.atan2),
    b"ceil": _easy(lambda value: -_floor(-value)),
    b"cos": _hard(mathematics.cos),
    b"cosh": _hard(mathematics.cosh),
    b"deg": _easy(lambda value: value / _DEGREE),
    b"exp": _hard(mathematics.exp),
    b"floor": _easy(_floor),
    b"fmod": fmod,
    b"ldexp": ldexp,
    b"log": _hard(mathematics.log),
    b"log10": _hard(mathematics.log10),
    b"max": max_,
    b"min": min_,
    b"mod": fmod,
    b"pow": _hard_pair(mathematics.power),
    b"rad": _easy(lambda value: value * _DEGREE),
    b"random": random,
    b"sin": _hard(mathematics.sin),
    b"sinh": _hard(mathematics.sinh),
    b"sqrt": _easy(_square_root),
    b"tan": _hard(mathematics.tan),
    b"tanh": _hard(mathematics.tanh),
}
FUNCTIONS: Final = {**SINGLE_FUNCTIONS, b"frexp": frexp, b"modf": modf, b"randomseed": randomseed}
VALUES: Final = {b"pi": math.pi, b"huge": math.inf}
