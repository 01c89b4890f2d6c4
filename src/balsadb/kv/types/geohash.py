"""Geohashes: coordinates encoded as the scores of a sorted set.

Longitude and latitude are each quantized to 26 bits, and the bits are interleaved, longitude first. So a
larger cell, with fewer bits, is one contiguous range of scores. A search scans the grid cell that holds its
center and the eight neighboring cells, at a cell size at which these nine cover the search area. All of this
matches Redis, including the order in which the cells are scanned.
"""

from __future__ import annotations

from math import sqrt
from typing import TYPE_CHECKING, Final

from balsadb.kv.types.sphere import EARTH_RADIUS_M, cosine, degrees, distance, latitude_distance, radians

if TYPE_CHECKING:
    from mypy_extensions import i64

LONGITUDE_MAX: Final = 180.0
LATITUDE_MAX: Final = 85.05112878
"""The greatest latitude that can be stored: the limit of the Web Mercator projection."""
METERS: Final = {b"M": 1.0, b"KM": 1000.0, b"FT": 0.3048, b"MI": 1609.34}
"""The units of distance."""
_STEPS: Final = 26
_MERCATOR_MAX: Final = 20037726.37
_ROUNDING_FACTOR: Final = 1.001
_ROUNDING_M: Final = 1.0
"""`_ROUNDING_FACTOR` and `_ROUNDING_M` (meters) widen the search radius in a quick check by latitude. Both
margins are far above the rounding error of `sphere.distance`."""
_STEEP_DEGREES: Final = (66.0, 80.0)
"""Beyond each of these latitudes, geohash cells are so narrow that a search uses the next larger size."""
_AROUND: Final[tuple[tuple[int, int], ...]] = (
    (0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1),
)  # fmt: skip
"""(east, north) offsets from the center cell, in the order in which Redis scans them."""
_BASE32: Final = b"0123456789bcdefghjkmnpqrstuvwxyz"

Place = tuple[float, float]
"""Longitude and latitude in degrees."""


def _spread(number: int) -> int:
    """Spread the 32 bits of a number over the even bit positions."""
    number = (number | number << 16) & 0x0000FFFF0000FFFF
    number = (number | number << 8) & 0x00FF00FF00FF00FF
    number = (number | number << 4) & 0x0F0F0F0F0F0F0F0F
    number = (number | number << 2) & 0x3333333333333333
    return (number | number << 1) & 0x5555555555555555


def _gather(bits: i64) -> i64:
    """Undo `_spread`, ignoring the odd bits."""
    bits &= 0x5555555555555555
    bits = (bits | bits >> 1) & 0x3333333333333333
    bits = (bits | bits >> 2) & 0x0F0F0F0F0F0F0F0F
    bits = (bits | bits >> 4) & 0x00FF00FF00FF00FF
    bits = (bits | bits >> 8) & 0x0000FFFF0000FFFF
    return (bits | bits >> 16) & 0x00000000FFFFFFFF


def _number(cell: tuple[int, int]) -> int:
    return _spread(cell[0]) << 1 | _spread(cell[1])


def _cell(place: Place, steps: int, latitude_max: float) -> tuple[int, int]:
    """Return the column and row of a point in a grid of 2^steps by 2^steps cells."""
    across = (place[0] + LONGITUDE_MAX) / (2 * LONGITUDE_MAX)
    up = (place[1] + latitude_max) / (2 * latitude_max)
    return int(across * (1 << steps)), int(up * (1 << steps))


def _edge(number: int, steps: int, most: float) -> float:
    """Return the longitude or latitude at which column or row `number` of the geohash grid begins."""
    return -most + (float(number) / float(1 << steps)) * (2 * most)


def score_of(place: Place) -> int:
    """Return the score that encodes a point."""
    return _number(_cell(place, _STEPS, LATITUDE_MAX))


def whole_score(score: float) -> int:
    """Convert a score to a 64-bit geohash integer. The score may be any float, if ZADD has set it."""
    return int(score) if abs(score) < 2.0**63 else -(2**63)


def place_of(score: float) -> Place:
    """Return the center of the cell that a score encodes."""
    # For a score out of range, mimic Redis: use the result of C's double-to-integer cast on common CPUs.
    bits = whole_score(score) if score < 2.0**63 else 0
    column, row = _gather(bits >> 1), _gather(bits)
    longitude = (_edge(column, _STEPS, LONGITUDE_MAX) + _edge(column + 1, _STEPS, LONGITUDE_MAX)) / 2
    latitude = (_edge(row, _STEPS, LATITUDE_MAX) + _edge(row + 1, _STEPS, LATITUDE_MAX)) / 2
    return min(longitude, LONGITUDE_MAX), min(latitude, LATITUDE_MAX)


def name_of(place: Place) -> bytes:
    """Return the standard 11-character geohash string of a point."""
    bits = _number(_cell(place, _STEPS, 90.0))
    return bytes([_BASE32[bits >> shift & 31] for shift in range(47, 0, -5)]) + b"0"


class Area:
    """A search area: a circle or a box."""

    __slots__ = ("height", "middle", "radius", "width")

    def __init__(self, middle: Place, width: float, height: float = -1.0) -> None:
        """Sizes are in meters. Without a height, `width` is the radius of a circle."""
        self.middle = middle
        self.width, self.height = width, height
        self.radius = width if height < 0 else sqrt((width / 2) * (width / 2) + (height / 2) * (height / 2))

    def distance(self, place: Place) -> float | None:
        """Return a point's distance from the center, or None if it is outside the area."""
        longitude, latitude = self.middle
        if self.height >= 0:
            if latitude_distance(place[1], latitude) > self.height / 2:
                return None
            if distance(place[0], place[1], longitude, place[1]) > self.width / 2:
                return None
        elif latitude_distance(place[1], latitude) > _ROUNDING_FACTOR * self.radius + _ROUNDING_M:
            # The difference in latitude alone is a lower bound of the distance, and cheap to compute.
            return None
        found = distance(longitude, latitude, place[0], place[1])
        return None if self.height < 0 and found > self.radius else found

    def ranges(self) -> list[tuple[int, int]]:
        """Return the half-open score range of each cell to scan."""
        steps = self._steps()
        if steps > 1 and not self._is_covered(steps):
            steps -= 1
        column, row = _cell(self.middle, steps, LATITUDE_MAX)
        without: set[tuple[int, int]] = set()
        if steps > 1:
            west, south, east, north = self._bounds()
            if _edge(column, steps, LONGITUDE_MAX) < west:
                without |= {(-1, -1), (-1, 0), (-1, 1)}
            if _edge(column + 1, steps, LONGITUDE_MAX) > east:
                without |= {(1, -1), (1, 0), (1, 1)}
            if _edge(row, steps, LATITUDE_MAX) < south:
                without |= {(-1, -1), (0, -1), (1, -1)}
            if _edge(row + 1, steps, LATITUDE_MAX) > north:
                without |= {(-1, 1), (0, 1), (1, 1)}
        parts, shift = 1 << steps, 2 * (_STEPS - steps)
        cells = [
            _number(((column + right) % parts if right else column, (row + up) % parts if up else row))
            for right, up in _AROUND
            if (right, up) not in without
        ]
        return [(cell << shift, cell + 1 << shift) for cell in dict.fromkeys(cells)]

    def _steps(self) -> int:
        """Return the grid precision, in bits per coordinate, at which nine cells cover the area."""
        if not self.radius:
            return _STEPS
        steps, reach = -1, self.radius
        while reach < _MERCATOR_MAX:
            reach *= 2
            steps += 1
        steps -= sum([abs(self.middle[1]) > latitude for latitude in _STEEP_DEGREES])
        return max(1, min(steps, _STEPS))

    def _bounds(self) -> tuple[float, float, float, float]:
        """Return the search area's bounding box in degrees: west, south, east and north."""
        longitude, latitude = self.middle
        width, height = (self.width, self.width) if self.height < 0 else (self.width / 2, self.height / 2)
        up = degrees(height / EARTH_RADIUS_M)
        widest = latitude - up if latitude < 0 else latitude + up
        aside = degrees(width / EARTH_RADIUS_M / cosine(radians(widest)))
        return longitude - aside, latitude - up, longitude + aside, latitude + up

    def _is_covered(self, steps: int) -> bool:
        """Tell whether the center cell and its neighbors cover the whole area."""
        west, south, east, north = self._bounds()
        column, row = _cell(self.middle, steps, LATITUDE_MAX)
        parts = 1 << steps
        return (
            _edge((row + 1) % parts + 1, steps, LATITUDE_MAX) >= north
            and _edge((row - 1) % parts, steps, LATITUDE_MAX) <= south
            and _edge((column + 1) % parts + 1, steps, LONGITUDE_MAX) >= east
            and _edge((column - 1) % parts, steps, LONGITUDE_MAX) <= west
        )
