"""Semaphores: as many holders as there are places, whatever becomes of them."""

from __future__ import annotations

import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from balsadb import LeaseLost, UsageError


def test_no_more_holders_than_places(clerk, other):
    inside, most, tokens = 0, 0, []
    guard, full = threading.Lock(), threading.Event()

    def use(clerk):
        nonlocal inside, most
        for _ in range(4):
            with clerk.semaphore("s", 3) as place:
                with guard:
                    inside += 1
                    most = max(most, inside)
                    tokens.append(place.token)
                    if inside == 3:
                        full.set()
                full.wait(10)  # on a slow machine the first ones would leave before the third one comes
                time.sleep(0.01)
                with guard:
                    inside -= 1

    with ThreadPoolExecutor(8) as threads:
        for used in [threads.submit(use, (clerk, other)[i % 2]) for i in range(8)]:
            used.result(30)
    assert most == 3
    assert len(set(tokens)) == 32


def test_one_thread_may_have_several_places(clerk, other):
    places = clerk.semaphore("s", 2)
    assert places.acquire()
    assert not other.semaphore("s", 2).locked()
    assert places.acquire()
    assert other.semaphore("s", 2).locked()
    assert not places.acquire(blocking=False)
    places.release()
    assert other.semaphore("s", 2).acquire(blocking=False)
    places.release()
    with pytest.raises(UsageError, match="not held"):
        places.release()


@pytest.mark.alone
def test_the_first_lease_that_ends_makes_room(clerk, other):
    long, short = clerk.semaphore("s", 2, ttl=60), clerk.semaphore("s", 2, ttl=0.5, renew=False)
    long.acquire()
    short.acquire()
    begin = time.monotonic()
    assert other.semaphore("s", 2).acquire(timeout=10)
    assert time.monotonic() - begin < 3
    with pytest.raises(LeaseLost):
        short.release()
    long.release()
    for count in (0, -1, True, "2"):
        with pytest.raises(UsageError, match="number of holders"):
            clerk.semaphore("s", count)
