"""The kit fails when it should, and does to the traffic what it says."""

import pytest

from kit.waiting import TimedOut, comes_true, wait_until


def test_a_wait_returns_the_first_true_result():
    assert wait_until(iter([None, 0, "found"]).__next__, every=0) == "found"


def test_a_wait_fails_at_its_deadline_and_names_the_last_error():
    assert not comes_true(list, 0.01, every=0)
    with pytest.raises(TimedOut, match="a key") as raised:
        wait_until({}.popitem, 0.01, "a key", every=0, despite=KeyError)
    assert isinstance(raised.value.__cause__, KeyError)


def test_a_wait_hides_no_other_error():
    with pytest.raises(KeyError):
        wait_until({}.popitem)
    with pytest.raises(TimedOut):
        comes_true(lambda: wait_until(list, 0), 60)
