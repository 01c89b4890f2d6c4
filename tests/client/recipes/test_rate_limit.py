"""Rate limits: never more than the limit in any stretch of time."""

from __future__ import annotations

import time

import pytest

from balsadb import UsageError


@pytest.mark.alone
def test_it_admits_up_to_the_limit_and_says_when_again(clerk, other):
    limit = clerk.rate_limit("r", 3, per=1)
    assert [tuple(limit.hit()) for _ in range(3)] == [(True, 2, 0), (True, 1, 0), (True, 0, 0)]
    refused = other.rate_limit("r", 3, per=1).hit()
    assert not refused
    assert refused.remaining == 0
    assert 0 < refused.retry_after <= 1
    time.sleep(refused.retry_after + 0.01)
    assert limit.hit()


@pytest.mark.alone
def test_a_window_that_slides(clerk):
    limit, admitted = clerk.rate_limit("r", 5, per=0.5), []
    end = time.monotonic() + 2
    while time.monotonic() < end:
        if limit.hit():
            admitted.append(clerk.execute("TIME"))
        time.sleep(0.01)
    assert len(admitted) >= 15
    times = [int(seconds) + int(micros) / 1e6 for seconds, micros in admitted]
    # What is measured comes a little later than what was counted.
    assert all(later - first > 0.35 for first, later in zip(times, times[5:], strict=False))


def test_a_cost(clerk):
    limit = clerk.rate_limit("r", 10, per=60)
    assert limit.hit(8).remaining == 2
    refused = limit.hit(3)
    assert (refused.admitted, refused.remaining) == (False, 2)
    assert 50 < refused.retry_after <= 60
    assert limit.hit(2)
    for cost in (0, 11, True):
        with pytest.raises(UsageError, match="cost"):
            limit.hit(cost)
    with pytest.raises(UsageError, match="limit"):
        clerk.rate_limit("r", 0)
