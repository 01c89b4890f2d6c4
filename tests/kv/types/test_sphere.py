"""Trigonometry that is the same on every machine, beside that of the C library."""

from __future__ import annotations

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from balsadb.kv.types.sphere import arcsine, cosine, distance, sine


def units_apart(one: float, other: float) -> float:
    return abs(one - other) / math.ulp(other)


@given(st.floats(-3.14, 3.14))
def test_sine_is_exact_to_a_unit_in_the_last_place(angle):
    assert units_apart(sine(angle), math.sin(angle)) <= 2


@given(st.floats(-1.57, 1.57))
def test_cosine_is_exact_to_a_unit_in_the_last_place(angle):
    assert units_apart(cosine(angle), math.cos(angle)) <= 2


@given(st.floats(0, 1))
def test_arcsine_is_exact_to_some_units_in_the_last_place(value):
    assert units_apart(arcsine(value), math.asin(value)) <= 3


@pytest.mark.parametrize(
    ("places", "meters"),
    [
        ((13.361389, 38.115556, 15.087269, 37.502669), "0x1.44c120ff4f0fap+17"),
        ((-122.4, 37.8, 151.2, -33.9), "0x1.6ce29ba9d9b58p+23"),
        ((179.9, -10.0, -179.9, -10.0), "0x1.564d377b10ccdp+14"),
        ((0.0, 85.0, 180.0, 85.0), "0x1.0f8c700000024p+20"),
        ((12.0, -45.0, 12.0, 60.0), "0x1.6468530000032p+23"),
        ((0.0, 0.0, 180.0, 0.0), "0x1.317dfe000002bp+24"),
    ],
)
def test_distances_are_the_same_bits_on_every_machine(places, meters):
    """Written down once. A machine that finds others would make its replica differ."""
    assert distance(*places).hex() == meters
