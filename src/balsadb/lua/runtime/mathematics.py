"""Powers, logarithms and trigonometric functions with bit-identical results on every machine.

Python takes these from the system's C library, and C libraries differ in the last bit. Replicas may run on
different systems, so the results are computed here with integers and decimals, and rounded once (rule S4). A
call takes some tens of microseconds.
"""

from __future__ import annotations

import math
from decimal import ROUND_HALF_EVEN, Context, Decimal, DivisionByZero, InvalidOperation, Overflow
from typing import Final

from balsadb.lua.runtime.values import NeedsSlowPath

_DIGITS: Final = 40
"""Decimal working precision. A double has 17 digits, so the final rounding is almost never ambiguous."""
_CONTEXT: Final = Context(
    prec=_DIGITS,
    rounding=ROUND_HALF_EVEN,
    Emin=-99_999,
    Emax=99_999,
    clamp=0,
    traps=[DivisionByZero, InvalidOperation, Overflow],
)
"""A program that embeds a node may change the default context and that of its thread. So this one inherits
nothing, and the code avoids what consults the other: operators, `abs`, and `Decimal()` of a float."""
_exact: Final = Decimal.from_float
_LN_MAX: Final = 750.0
"""exp(x) overflows a double above this, and underflows to zero below its negative."""
_SMALL: Final = 1e-8
"""For arguments of smaller magnitude, two terms of a Taylor series are accurate enough."""
_WHOLE_MAX: Final = 64
"""Powers with a positive integer exponent up to this are computed exactly, and then rounded."""


def power(base: float, exponent: float) -> float:
    """Return `base ^ exponent` as C's `pow` does."""
    if type(base) is not float or type(exponent) is not float:
        raise NeedsSlowPath
    if exponent == 2.0:
        return base * base
    if exponent == 0.5 and base > 0:
        return math.sqrt(base)
    if exponent == 0 or base == 1:
        return 1.0
    if not math.isfinite(base) or not math.isfinite(exponent) or not base:
        return _power_of_extremes(base, exponent)
    whole = exponent.is_integer()
    if base < 0 and not whole:
        return math.nan
    if whole and 0 < exponent <= _WHOLE_MAX:
        top, bottom = base.as_integer_ratio()
        return _quotient(top ** int(exponent), bottom ** int(exponent))
    logarithm = _CONTEXT.multiply(_exact(exponent), _CONTEXT.ln(_exact(abs(base))))
    result = _exponential(logarithm)
    return -result if base < 0 and exponent % 2 else result


def _power_of_extremes(base: float, exponent: float) -> float:
    """Compute a power with a zero base or a non-finite operand, whose result the C standard specifies."""
    try:
        return math.pow(base, exponent)
    except ValueError:  # zero to a negative power
        return math.copysign(math.inf, base) if exponent % 2 == 1 else math.inf


def _quotient(top: int, bottom: int) -> float:
    try:
        return top / bottom
    except OverflowError:
        return math.inf if top > 0 else -math.inf


def _exponential(value: Decimal) -> float:
    if value.copy_abs() > _exact(_LN_MAX):
        return math.inf if value > 0 else 0.0
    return float(_CONTEXT.exp(value))


def exp(value: float) -> float:
    return value if value != value else _exponential(_exact(value))


def log(value: float) -> float:
    if value <= 0 or not math.isfinite(value):
        return _log_of_extremes(value)
    return float(_CONTEXT.ln(_exact(value)))


def log10(value: float) -> float:
    if value <= 0 or not math.isfinite(value):
        return _log_of_extremes(value)
    return float(_CONTEXT.log10(_exact(value)))


def _log_of_extremes(value: float) -> float:
    return value if value == math.inf else -math.inf if value == 0 else math.nan


def sinh(value: float) -> float:
    if not math.isfinite(value) or abs(value) > _LN_MAX:
        return value * math.inf if value else value
    return float(_hyperbolic_sine(_exact(value))) if value else value


def cosh(value: float) -> float:
    if not math.isfinite(value) or abs(value) > _LN_MAX:
        return abs(value) * math.inf
    up = _CONTEXT.exp(_exact(abs(value)))
    return float(_CONTEXT.divide(_CONTEXT.add(up, _CONTEXT.divide(Decimal(1), up)), Decimal(2)))


def tanh(value: float) -> float:
    if abs(value) > 30:
        return math.copysign(1.0, value)
    if not value or value != value:
        return value
    if abs(value) < _SMALL:
        number = _exact(value)
        cube = _CONTEXT.power(number, 3)
        return float(_CONTEXT.subtract(number, _CONTEXT.divide(cube, Decimal(3))))
    twice = _CONTEXT.exp(_exact(2 * value))
    return float(_CONTEXT.divide(_CONTEXT.subtract(twice, Decimal(1)), _CONTEXT.add(twice, Decimal(1))))


def _hyperbolic_sine(number: Decimal) -> Decimal:
    if number.copy_abs() < _exact(_SMALL):
        return _CONTEXT.add(number, _CONTEXT.divide(_CONTEXT.power(number, 3), Decimal(6)))
    up = _CONTEXT.exp(number)
    return _CONTEXT.divide(_CONTEXT.subtract(up, _CONTEXT.divide(Decimal(1), up)), Decimal(2))


# --------------------------------------------------------------------------- trigonometry
# Fixed-point arithmetic: an integer n represents n * 2 ** -_BITS.

_BITS: Final = 256
_ONE: Final = 1 << _BITS
_PI_BITS: Final = 1_300
"""Precision of pi. Range reduction of the largest double needs 1,024 bits more than _BITS."""


def _inverse_tangent_of_part(part: int, one: int) -> int:
    """Return atan(1 / part) in fixed point, scaled by `one`."""
    total = term = one // part
    number, sign = 3, -1
    while term:
        term //= part * part
        total += sign * (term // number)
        number, sign = number + 2, -sign
    return total


def _make_pi() -> int:
    """Return pi by Machin's formula."""
    one = 1 << (_PI_BITS + 64)
    fifth, part = _inverse_tangent_of_part(5, one), _inverse_tangent_of_part(239, one)
    return 4 * (4 * fifth - part) >> 64


_PI: Final = _make_pi()


def _sine_and_cosine(value: float) -> tuple[int, int]:
    """Return the sine and cosine of a finite number, in fixed point."""
    top, bottom = value.as_integer_ratio()
    half_pi = _PI >> 1
    quarter, rest = divmod((top << _PI_BITS) // bottom, half_pi)
    if rest > half_pi >> 1:
        quarter, rest = quarter + 1, rest - half_pi
    angle = rest >> (_PI_BITS - _BITS)
    square = angle * angle >> _BITS
    sine, cosine, sine_term, cosine_term = angle, _ONE, angle, _ONE
    number = 1
    while sine_term or cosine_term:
        cosine_term = -((cosine_term * square >> _BITS) // (number * (number + 1)))
        sine_term = -((sine_term * square >> _BITS) // ((number + 1) * (number + 2)))
        if abs(sine_term) <= 1 and abs(cosine_term) <= 1:
            break
        cosine += cosine_term
        sine += sine_term
        number += 2
    for _ in range(quarter % 4):
        sine, cosine = cosine, -sine
    return sine, cosine


def sin(value: float) -> float:
    if not value or not math.isfinite(value):
        return value * 0.0 if value else value
    return value if abs(value) < _SMALL**2 else _sine_and_cosine(value)[0] / _ONE


def cos(value: float) -> float:
    return _sine_and_cosine(value)[1] / _ONE if math.isfinite(value) else math.nan


def tan(value: float) -> float:
    if not value or not math.isfinite(value):
        return value * 0.0 if value else value
    if abs(value) < _SMALL**2:
        return value
    sine, cosine = _sine_and_cosine(value)
    return sine / cosine


def _angle(sine: int, cosine: int) -> int:
    """Return atan(sine / cosine) in fixed point, between -pi/2 and pi/2. `cosine` must not be negative."""
    # Halving the angle makes the series converge faster.
    halvings = 3
    for _ in range(halvings):
        cosine += math.isqrt(sine * sine + cosine * cosine)
    tangent = (sine << _BITS) // cosine
    square = tangent * tangent >> _BITS
    total, term, number = tangent, tangent, 3
    while abs(term) > 1:
        term = -(term * square >> _BITS)
        total += term // number
        number += 2
    return total << halvings


def atan2(y: float, x: float) -> float:
    if y != y or x != x:
        return math.nan
    if not y or not x or math.isinf(y) or math.isinf(x):
        # With a zero or infinite operand the result is a multiple of pi/4, on which all C libraries agree.
        return math.atan2(y, x)
    (y_top, y_bottom), (x_top, x_bottom) = y.as_integer_ratio(), x.as_integer_ratio()
    sine, cosine = y_top * x_bottom, abs(x_top) * y_bottom
    ratio = abs(sine) / cosine if abs(sine) < cosine << 1000 else math.inf
    if ratio < _SMALL**2 and x > 0:
        return math.copysign(_quotient(abs(sine), cosine), y)
    shift = max(0, 2 * _BITS - max(sine.bit_length(), cosine.bit_length()))
    angle = _angle(sine << shift, cosine << shift)
    if x < 0:
        half_circle = _PI >> (_PI_BITS - _BITS)
        angle = (half_circle if y > 0 else -half_circle) - angle
    return angle / _ONE


def atan(value: float) -> float:
    return atan2(value, 1.0) if value else value


def asin(value: float) -> float:
    if not abs(value) <= 1:
        return math.nan
    return _of_circle(value, False) if value else value


def acos(value: float) -> float:
    return _of_circle(value, True) if abs(value) <= 1 else math.nan


def _of_circle(value: float, from_top: bool) -> float:
    """Return acos(value) if `from_top`, or else asin(value)."""
    if abs(value) < _SMALL**2 and not from_top:
        return value
    top, bottom = value.as_integer_ratio()
    known = (top << 2 * _BITS) // bottom
    other = math.isqrt((1 << 4 * _BITS) - known * known)
    if not from_top:
        return _angle(known, other) / _ONE
    if known >= 0:
        return _angle(other, known) / _ONE if known else math.pi / 2
    return ((_PI >> (_PI_BITS - _BITS)) - _angle(other, -known)) / _ONE
