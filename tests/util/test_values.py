"""Each spelling of a size or a switch means the same in every setting."""

import pytest

from balsadb.errors import UsageError
from balsadb.util.values import read_flag, read_size


@pytest.mark.parametrize(
    ("spellings", "size"),
    [
        ((7, "7", "7B", " 7 b\r"), 7),
        (("2KiB", "2kb", "2K"), 2 * 1024),
        (("16MiB", "16mb", "16M", "16 MB"), 16 * 1024**2),
        (("1GiB", "1gb", "1g"), 1024**3),
    ],
)
def test_units_are_powers_of_1024(spellings, size):
    assert {read_size(one, "size") for one in spellings} == {size}


@pytest.mark.parametrize("value", ["", "mb", "1.5gb", "1,000", "1ib", "1mi", "1tb", -1, True, None])
def test_what_is_no_size_is_refused(value):
    with pytest.raises(UsageError, match=r"^cache: .* is not a size"):
        read_size(value, "cache")


def test_a_switch_is_on_or_off_and_nothing_else():
    assert {read_flag(one, "switch") for one in (True, 1, "True", "yes", "ON", "1\r")} == {True}
    assert {read_flag(one, "switch") for one in (False, None, 0, "false", "No", "off", "0")} == {False}
    for value in "", "never", 2:
        with pytest.raises(UsageError, match=r"^switch: .* is neither true nor false"):
            read_flag(value, "switch")
