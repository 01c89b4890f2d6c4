"""A signal handler may raise an exception at any moment of a call. The next call still gets its own reply."""

from __future__ import annotations

import contextlib
import itertools
import sys

import pytest

from balsadb.redis import Redis

pytestmark = pytest.mark.slow


class TimeLimit(Exception):
    pass


def is_interrupted(call, number):
    """Raise `TimeLimit` at the start of a call's `number`th function, if it has so many."""
    entries = itertools.count(1)

    def trace(frame, event, _):
        if "/balsadb/" in frame.f_code.co_filename and next(entries) == number:
            raise TimeLimit

    before = sys.gettrace()
    sys.settrace(trace)
    with contextlib.suppress(TimeLimit):
        call()
    sys.settrace(before)
    return next(entries) > number


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.filterwarnings("ignore:Exception ignored.*generator")  # `TimeLimit` in one that is being closed
@pytest.mark.parametrize("command", [("GET", "a"), ("INCR", "n")])
def test_the_next_call_gets_its_own_reply(url, command):
    with Redis.from_url(url) as r:
        r.mset({"a": "A", "b": "B"})
        for number in itertools.count(1):
            if not is_interrupted(lambda: r.execute_command(*command), number):
                break
            assert (r.get("b"), r.incr("count")) == (b"B", number)
    assert number > 20
