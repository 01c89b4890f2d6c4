"""Distances on the earth, the same to the last bit on every machine.

Which members a search finds, and with STOREDIST their scores, become part of the state, also by way of
scripts and of replies that a session keeps. `math.sin` and its like may differ by a unit in the last place
between C libraries, and replicas with them. So here they are made of additions, multiplications, divisions
and square roots, whose results IEEE 754 fixes (rule S4). The compiled package is built with
`-ffp-contract=off`, or a processor might round a product and a sum only once.

They are within some units in the last place of what Redis calculates, in whose formulas they stand.
"""

from __future__ import annotations

from math import factorial, sqrt
from typing import Final

EARTH_RADIUS_M: Final = 6372797.560856
"""The quadratic mean for WGS 84, as Redis has it."""
_DEGREE: Final = 3.141592653589793 / 180.0
_HALF_PI: Final = 1.5707963267948966
_HALF_PI_HEAD: Final = 1.5707963267341256
"""Its first 33 bits, so that small multiples are exact."""
_HALF_PI_TAIL: Final = 6.077100506506192e-11

_SINE: Final[tuple[float, ...]] = tuple([(-1) ** n / factorial(2 * n + 1) for n in range(8, 0, -1)])
_COSINE: Final[tuple[float, ...]] = tuple([(-1) ** n / factorial(2 * n) for n in range(8, 1, -1)])
_ARCSINE: Final[tuple[float, ...]] = tuple(
    [factorial(2 * n) / (4**n * factorial(n) ** 2 * (2 * n + 1)) for n in range(24, 0, -1)]
)
"""Taylor's coefficients of x^3, x^4 and x^3 on, the last first."""


def _series(coefficients: tuple[float, ...], square: float) -> float:
    total = 0.0
    for coefficient in coefficients:
        total = total * square + coefficient
    return total


def _wave(angle: float, quarters: int) -> float:
    """Return the sine of an angle up to a full turn and some quarters of one."""
    turned = int(angle / _HALF_PI + (0.5 if angle >= 0 else -0.5))
    rest = (angle - turned * _HALF_PI_HEAD) - turned * _HALF_PI_TAIL
    square = rest * rest
    quarters = (quarters + turned) % 4
    if quarters % 2:
        half = 0.5 * square
        whole = 1.0 - half
        found = whole + ((1.0 - whole - half) + square * square * _series(_COSINE, square))
    else:
        found = rest + rest * square * _series(_SINE, square)
    return -found if quarters >= 2 else found


def sine(angle: float) -> float:
    """Return the sine of an angle in radians, up to a full turn."""
    return _wave(angle, 0)


def cosine(angle: float) -> float:
    """Return the cosine of an angle in radians, up to a full turn."""
    return _wave(angle, 1)


def arcsine(value: float) -> float:
    """Return the angle between 0 and a quarter of a turn that has a sine."""
    if value > 0.5:
        return _HALF_PI - 2.0 * arcsine(sqrt(max(0.0, 0.5 * (1.0 - value))))
    square = value * value
    return value + value * square * _series(_ARCSINE, square)


def radians(degrees: float) -> float:
    """Return an angle in radians."""
    return degrees * _DEGREE


def degrees(radians: float) -> float:
    """Return an angle in degrees."""
    return radians / _DEGREE


def latitude_distance(latitude: float, other: float) -> float:
    """Return the way between two latitudes in meters."""
    return EARTH_RADIUS_M * abs(radians(other) - radians(latitude))


def distance(longitude: float, latitude: float, other_longitude: float, other_latitude: float) -> float:
    """Return the way between two places in meters, by the haversine formula."""
    across = sine((radians(other_longitude) - radians(longitude)) / 2)
    if across == 0.0:
        return latitude_distance(latitude, other_latitude)
    here, there = radians(latitude), radians(other_latitude)
    along = sine((there - here) / 2)
    chord = along * along + cosine(here) * cosine(there) * across * across
    return 2.0 * EARTH_RADIUS_M * arcsine(sqrt(chord))
