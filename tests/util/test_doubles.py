"""Numbers are read and written exactly as Python's own conversions do it."""

from __future__ import annotations

import math
import random
import struct

import pytest

from balsadb.util.doubles import format_whole, parse_plain, shortest


def significant(text: str) -> str:
    return text.partition("e")[0].replace(".", "").strip("-0")


def some_numbers(count: int) -> list[float]:
    draw = random.Random(1)
    numbers = [struct.unpack("d", draw.randbytes(8))[0] for _ in range(count)]
    numbers += [draw.random() * 2.0 ** draw.randrange(-3, 55) for _ in range(count)]
    numbers += [round(draw.random() * 10 ** draw.randrange(12), draw.randrange(9)) for _ in range(count)]
    numbers += [draw.randrange(2**53) / 2.0 ** draw.randrange(1, 9) for _ in range(count)]  # ties
    numbers += [math.nextafter(2.0**power, side) for power in range(55) for side in (0, math.inf)]
    return [number for number in numbers if math.isfinite(number)]


@pytest.mark.slow
def test_a_number_is_written_with_the_digits_of_repr():
    for number in some_numbers(10_000):
        text = shortest(number).decode()
        assert float(text) == number
        assert significant(text) == significant(repr(number)) or text == str(int(number))


@pytest.mark.slow
def test_plain_digits_are_read_as_float_reads_them():
    draw = random.Random(2)
    read = 0
    for _ in range(50_000):
        digits = str(draw.randrange(10 ** draw.randrange(1, 20)))
        point = draw.randrange(len(digits) + 2)
        text = digits if point > len(digits) else f"{digits[:point]}.{digits[point:]}"
        number = parse_plain(text.encode())
        assert number in (-1.0, float(text)), text
        read += number >= 0
    assert read > 35_000


@pytest.mark.parametrize(
    "text", [b"", b".", b"1..", b"1.2.3", b"-1", b"+1", b"1e3", b" 1", b"1_0", b"9" * 19]
)
def test_other_texts_are_left_to_float(text):
    assert parse_plain(text) == -1.0


@pytest.mark.parametrize(
    ("number", "text"),
    [
        (1700000000.123456, b"1700000000.123456"),
        (1700000000.1234567, b"1.7000000001234567e+9"),
        (1700000000.0, b"1700000000"),
        (-0.0, b"-0"),
        (-1.5, b"-1.5"),
        (1e20, b"1e+20"),
        (1e-7, b"1e-7"),
        (-math.inf, b"-inf"),
        (-math.nan, b"nan"),
    ],
)
def test_the_form_is_that_of_redis(number, text):
    assert shortest(number) == text


def test_only_whole_numbers_up_to_62_bits_have_plain_digits():
    numbers = -0.0, -3.0, 1025.0, 2.0**62, 2.0**63, 0.5, math.nan, math.inf
    assert [*map(format_whole, numbers)] == [b"0", b"-3", b"1025", b"%d" % 2**62, None, None, None, None]
