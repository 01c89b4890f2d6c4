"""A signal handler may raise an exception at any moment of a call. The next call still gets its own reply."""

from __future__ import annotations

import contextlib
import itertools
import signal
import sys

import pytest
from redis import ResponseError

from balsadb.redis import Redis
from redis_py.direct import CALLS, count_direct_commands

pytestmark = pytest.mark.slow

DIRECT_FILES = "balsadb/redis/connection.py", "balsadb/redis/failover.py", "redis/inbox.py", "shard/direct.py"


class TimeLimit(Exception):
    pass


def is_interrupted(call, number, files=()):
    """Raise `TimeLimit` at a call's `number`th function, or line of `files`, if it has so many."""
    entries = itertools.count(1)

    def trace(frame, event, _):
        name = frame.f_code.co_filename
        is_counted = name.endswith(files) if files else "/balsadb/" in name
        if is_counted and next(entries) == number:
            raise TimeLimit
        return trace if files and is_counted else None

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


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.filterwarnings("ignore:Exception ignored.*generator")
@pytest.mark.parametrize("key", ["n", pytest.param("a", marks=pytest.mark.long)])
@pytest.mark.parametrize("kind", CALLS)
def test_and_after_any_line_of_the_direct_path(url, kind, key, monkeypatch):
    """The second key can't be incremented, so the core takes the call over."""
    direct = count_direct_commands(monkeypatch)
    counts = itertools.count(1)

    def call():
        with contextlib.suppress(ResponseError):
            CALLS[kind](r, key)

    with Redis.from_url(url) as r:
        r.mset({"a": "A", "b": "B", "large": bytes(100_000)})
        for number in itertools.count(1):
            CALLS["transaction"](r, "first")  # the first one of a connection is not sent directly
            before = direct.answered
            while direct.answered == before:
                assert r.incr("count") == next(counts)
            if not is_interrupted(call, number, DIRECT_FILES):
                break
            assert r.get("b") == b"B"
            connection = r.connection_pool._available_connections[-1]
            session = connection._conversation.driver.core.status.session
            assert session is None or session.is_idle
        assert int(r.get("n") or 0) <= number
    assert number > 20


class AlarmedSocket:
    """Gets a signal when a call of the real socket has just succeeded."""

    def __init__(self, sock, names):
        self._sock = sock
        self._names = names

    def __getattr__(self, name):
        method = getattr(self._sock, name)
        if name not in self._names:
            return method

        def call(*args):
            result = method(*args)
            self._names = ()
            signal.raise_signal(signal.SIGUSR1)
            return result

        return call


@pytest.mark.parametrize("names", [("send", "sendall"), ("recv",)], ids=["sending", "receiving"])
@pytest.mark.parametrize("count", [1, 2], ids=["lone", "pipeline"])
def test_a_handlers_timeout_error_is_not_taken_for_the_sockets(url, names, count):
    def time_out(*_):
        raise TimeoutError("the alarm")

    before = signal.signal(signal.SIGUSR1, time_out)
    try:
        with Redis.from_url(url, single_connection_client=True) as r:
            r.mset({"a": "A", "b": "B"})
            r.get("a")
            connection = r.connection
            connection._sock = AlarmedSocket(connection._sock, names)

            def ask():
                if count == 1:
                    connection.send_command("GET", "a")
                else:
                    connection.send_packed_command(connection.pack_commands([("GET", "a")] * count))
                connection.read_response()

            with pytest.raises(TimeoutError, match="the alarm"):
                ask()
            assert (r.get("b"), r.get("a")) == (b"B", b"A")
    finally:
        signal.signal(signal.SIGUSR1, before)
