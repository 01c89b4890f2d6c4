"""Great-circle distances that are bit-identical on every machine.

The results of a geo search can become replicated state: through STORE and STOREDIST, through scripts, and as
replies that sessions keep. `math.sin` and similar functions may differ by one ulp between C libraries, which
would make replicas diverge. So these functions are built here from addition, multiplication, division and
square root, whose results IEEE 754 fixes (rule S4). The compiled package uses `-ffp-contract=off` to prevent
fused multiply-add.

The formulas are those of Redis, and the results are within a few ulps of Redis' results.
"""

from __future__ import annotations

from math import factorial, sqrt
from typing import Final

EARTH_RADIUS_M: Final = 6372797.560856
"""The Earth's quadratic mean radius for WGS 84, in meters, as in Redis."""
_DEGREE: Final = 3.141592653589793 / 180.0
_HALF_PI: Final = 1.5707963267948966
_HALF_PI_HEAD: Final = 1.5707963267341256
"""The first 33 bits of pi/2, so that multiplying this by a small integer is exact."""
_HALF_PI_TAIL: Final = 6.077100506506192e-11

_SINE: Final[tuple[float, ...]] = tuple([(-1) ** n / factorial(2 * n + 1) for n in range(8, 0, -1)])
_COSINE: Final[tuple[float, ...]] = tuple([(-1) ** n / factorial(2 * n) for n in range(8, 1, -1)])
_ARCSINE: Final[tuple[float, ...]] = tuple(
    [factorial(2 * n) / (4**n * factorial(n) ** 2 * (2 * n + 1)) for n in range(24, 0, -1)]
)
"""`_SINE`, `_COSINE` and `_ARCSINE` are Taylor coefficients, highest order first, down to x^3 (sine, arcsine)
or x^4 (cosine)."""


def _series(coefficients: tuple[float, ...], square: float) -> float:
    total = 0.0
    for coefficient in coefficients:
        total = total * square + coefficient
    return total


def _wave(angle: float, quarters: int) -> float:
    """Return sin(angle + quarters * pi/2), for an angle of at most 2 pi."""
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
    """Return the arcsine of a value from 0 to 1."""
    if value > 0.5:
        return _HALF_PI - 2.0 * arcsine(sqrt(max(0.0, 0.5 * (1.0 - value))))
    square = value * value
    return value + value * square * _series(_ARCSINE, square)


def radians(degrees: float) -> float:
    """Convert an angle from degrees to radians."""
    return degrees * _DEGREE


def degrees(radians: float) -> float:
    """Convert an angle from radians to degrees."""
    return radians / _DEGREE


def latitude_distance(latitude: float, other: float) -> float:
    """Return the distance between two latitudes in meters."""
    return EARTH_RADIUS_M * abs(radians(other) - radians(latitude))


def distance(longitude: float, latitude: float, other_longitude: float, other_latitude: float) -> float:
    """Return the distance between two points in meters, by the haversine formula."""
    across = sine((radians(other_longitude) - radians(longitude)) / 2)
    if across == 0.0:
        return latitude_distance(latitude, other_latitude)
    here, there = radians(latitude), radians(other_latitude)
    along = sine((there - here) / 2)
    chord = along * along + cosine(here) * cosine(there) * across * across
    return 2.0 * EARTH_RADIUS_M * arcsine(sqrt(chord))
