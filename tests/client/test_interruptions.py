"""What a signal handler or a `__del__` may do with a BlockingClerk that its own thread is using: anything.

They can strike between any two steps, so here they strike at every line of the Clerk, one after the other.
"""

import itertools
import os
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path
from queue import SimpleQueue

import pytest
from child_programs import run
from scripted_server import ScriptedServer, answer_writes_only

import balsadb.client
from balsadb.client import BlockingClerk
from balsadb.errors import NotApplied, OutcomeUnknown
from interrupts import interrupt

OURS = str(Path(balsadb.client.__file__).parent)


def strike(line, action, work):
    """Run `work`, and `action` when it comes to its n-th line in the Clerk; tell whether it came that far."""
    left = line

    def trace(frame, event, _):
        nonlocal left
        if not frame.f_code.co_filename.startswith(OURS):
            return None
        left -= event == "line"
        if left == 0:
            sys.settrace(None)
            action()
        return trace

    former = sys.gettrace()
    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(former)
    return left <= 0


@pytest.mark.slow
def test_calls_in_the_middle_of_a_call():
    with ScriptedServer() as server, BlockingClerk(server.server) as clerk:
        line = 1
        while strike(line, lambda: clerk.increment("inner"), lambda: clerk.increment("outer")):
            line += 1
        assert line > 50
        assert server.data == {b"outer": b"%d" % line, b"inner": b"%d" % (line - 1)}


def interrupt_one_of_two_calls(clerk, step, is_first):
    """The thread of the first call does the I/O, while that of the second sleeps."""
    clerk._primaries._by_is_main[False] = (
        clerk._sockets
    )  # as for a renewal that can't open its own connection
    begun = SimpleQueue()
    returned = SimpleQueue()
    selector = clerk._sockets._poller.selector

    def select(seconds, real=selector.select):
        if seconds != 0:  # the first call has been sent
            del selector.select
            begun.put(None)
            time.sleep(0.003)
        return real(seconds)

    def other():
        if is_first:
            begun.get()
        with suppress(OutcomeUnknown):
            clerk.get("k")
        begun.put(None)
        returned.put(None)

    selector.select = select
    threading.Thread(target=other, daemon=True).start()
    if not is_first:
        begun.get()
    was_interrupted = interrupt(step, partial(clerk.get, "k"))
    begun.put(None)
    returned.get(timeout=30)
    return was_interrupted


@pytest.mark.slow
@pytest.mark.parametrize("is_first", [True, False])
def test_an_exception_in_one_thread_leaves_no_other_one_waiting(is_first):
    with ScriptedServer() as server:
        for step in itertools.count(1):
            with BlockingClerk(server.server) as clerk:
                clerk.put("k", "v")
                if not interrupt_one_of_two_calls(clerk, step, is_first):
                    break
                assert clerk.get("k") == b"v"
    assert step > 10


@pytest.mark.slow
def test_an_exception_in_the_main_thread_fails_no_call_of_another():
    def count(clerk, stop):
        replies = []
        while not stop.is_set():
            replies.append(clerk.increment("n"))
        return replies

    stop = threading.Event()
    with ScriptedServer() as server, BlockingClerk(server.server) as clerk, ThreadPoolExecutor(1) as pool:
        other = pool.submit(count, clerk, stop)
        try:
            for step in itertools.count(1):
                clerk.put("k", "v")
                if not interrupt(step, partial(clerk.get, "k")):
                    break
        finally:
            stop.set()
        replies = other.result()
    assert step > 10
    assert replies
    assert replies == list(range(1, len(replies) + 1))


@pytest.mark.extra
@pytest.mark.slow
def test_an_interrupted_close_can_be_repeated_and_ends_the_calls_of_other_threads():
    def read(clerk, errors):
        try:
            clerk.get("k")
        except Exception as error:
            errors.put(error)

    with ScriptedServer(answer_writes_only) as server:
        for step in itertools.count(1):
            clerk = BlockingClerk(server.server, timeout=None)
            clerk.put("k", "v")
            errors = SimpleQueue()
            threading.Thread(target=read, args=(clerk, errors), daemon=True).start()
            while not any(sockets._worker for sockets in clerk._primaries.all()):
                time.sleep(0.001)
            was_interrupted = interrupt(step, clerk.close)
            clerk.close()
            assert isinstance(errors.get(timeout=30), NotApplied | OutcomeUnknown)
            if not was_interrupted:
                break
    assert step > 10


@pytest.mark.slow
def test_a_blocking_command_that_begins_during_a_close_is_not_sent(monkeypatch):
    with ScriptedServer() as server, BlockingClerk(server.server) as clerk:
        monkeypatch.setattr(clerk, "_check_open", clerk.close)
        with pytest.raises(NotApplied, match="closed"):
            clerk.execute("BLPOP", "list", 1)


@pytest.mark.slow
def test_a_time_limit_that_raises_timeout_error_is_not_taken_for_a_lost_connection():
    with ScriptedServer() as server, BlockingClerk(server.server) as clerk:
        for step in itertools.count(1):
            clerk.put("k", "v")
            assert not clerk._core.status.has_calls
            if not interrupt(step, partial(clerk.get, "k"), TimeoutError):
                break
    assert step > 10


@pytest.mark.alone
def test_closing_in_the_middle_of_a_call():
    def put(clerk):
        with suppress(NotApplied, OutcomeUnknown):
            clerk.put("k", "w")

    with ScriptedServer() as server:
        line, struck = 0, True
        while struck:
            line += 1
            with BlockingClerk(server.server) as clerk:
                clerk.put("k", "v")
                struck = strike(line, clerk.close, partial(put, clerk))
                if struck:
                    with pytest.raises(NotApplied, match="closed"):
                        clerk.get("k")
                    server.wait_until_closed()
        assert line > 50


@pytest.mark.alone
@pytest.mark.skipif(not hasattr(signal, "setitimer"), reason="there are no timers")
def test_exceptions_of_signal_handlers_at_any_moment():
    with ScriptedServer() as server:
        run("interrupted", server)


@pytest.mark.alone
@pytest.mark.skipif(sys.platform == "win32", reason="there is no such signal")
@pytest.mark.parametrize("threads", [1, 2])
def test_a_signal_while_a_call_waits(threads):
    """With two threads the one that gets the signal sleeps, while the other one works for both."""
    with ScriptedServer(answer_writes_only) as server:
        clerk = BlockingClerk(server.server, timeout=60)
        clerk.put("k", "v")

        def handle(*_):
            clerk.put("from", "the handler")
            clerk.close()

        def wait():
            with pytest.raises(NotApplied, match="closed"):
                clerk.get("k")

        def send():
            time.sleep(0.2)
            os.kill(os.getpid(), signal.SIGUSR1)

        former = signal.signal(signal.SIGUSR1, handle)
        try:
            with ThreadPoolExecutor(threads) as others:
                if threads > 1:
                    others.submit(wait)
                    time.sleep(0.1)
                others.submit(send)
                wait()
        finally:
            signal.signal(signal.SIGUSR1, former)
        assert server.data[b"from"] == b"the handler"
        server.wait_until_closed()
