"""Simulated time for both fronts: an event loop that skips its waits, and greenlets as its threads."""

import asyncio
import contextlib
import importlib
import os
import pkgutil
from types import SimpleNamespace

import greenlet

from balsadb.client import recipes

MODULES = [
    importlib.import_module(f"{recipes.__name__}.{found.name}")
    for found in pkgutil.iter_modules(recipes.__path__)
]
TURNS_MAX = 1_000_000


class Loop(asyncio.BaseEventLoop):
    """Has no I/O, and jumps to its next timer."""

    def __init__(self):
        super().__init__()
        self.now = 1000.0
        self.turns = 0
        self.failures = []
        """What tasks, threads and callbacks have raised with nobody to catch it."""
        self.threads = []
        self._selector = self
        self.set_exception_handler(lambda _, context: self.failures.append(context.get("exception")))

    def time(self):
        return self.now

    def select(self, timeout):
        self.turns += 1
        assert timeout is not None, "everything waits, and nothing can happen"
        assert self.turns < TURNS_MAX, "something spins"
        self.now += timeout
        return []

    def _process_events(self, events):
        pass

    def _write_to_self(self):
        pass

    def block_on(self, future):
        """Suspend the current thread until the future is done, and return its result."""
        thread = greenlet.getcurrent()
        future.add_done_callback(lambda _: thread.switch())
        thread.parent.switch()
        return future.result()

    def timer(self, seconds):
        future = self.create_future()
        self.call_later(seconds, settle, future, None)
        return future

    def start_thread(self, function, *arguments):
        """Return the future of a function that runs in a new thread."""
        ended = self.create_future()

        def run():
            try:
                ended.set_result(function(*arguments))
            except Exception as error:
                ended.set_exception(error)

        def start():
            self.threads.append(greenlet.greenlet(run))
            self.threads[-1].switch()

        self.call_soon(start)
        return ended


def settle(future, outcome):
    """Give a future its result or exception, unless it has one."""
    if not future.done():
        (future.set_exception if isinstance(outcome, Exception) else future.set_result)(outcome)


class Event:
    """`threading.Event` for one waiter."""

    def __init__(self, loop):
        self._loop = loop
        self._is_set = False
        self._waiter = None

    def is_set(self):
        return self._is_set

    def set(self):
        self._is_set = True
        if self._waiter is not None:
            settle(self._waiter, None)

    def wait(self, seconds):
        if not self._is_set:
            self._waiter = self._loop.timer(seconds)
            self._loop.block_on(self._waiter)
        return self._is_set


@contextlib.contextmanager
def simulated(loop, chance):
    """Replace the clock, threads and randomness that the recipes' modules see."""

    def thread(target, args, **_):
        def start():
            ended = loop.start_thread(target, *args)
            ended.add_done_callback(lambda _: ended.exception() and loop.failures.append(ended.exception()))

        return SimpleNamespace(start=start)

    doubles = {
        "time": SimpleNamespace(
            monotonic=loop.time, sleep=lambda seconds: loop.block_on(loop.timer(seconds))
        ),
        "os": SimpleNamespace(getpid=os.getpid, urandom=chance.randbytes),
        "threading": SimpleNamespace(
            Thread=thread,
            Event=lambda: Event(loop),
            current_thread=greenlet.getcurrent,
            get_ident=lambda: id(greenlet.getcurrent()),
        ),
    }
    with contextlib.ExitStack() as undo:
        for module in MODULES:
            for name in doubles.keys() & vars(module).keys():
                undo.callback(setattr, module, name, getattr(module, name))
                setattr(module, name, doubles[name])
        yield
