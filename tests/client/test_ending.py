"""Every call ends when it is cancelled or its Clerk is closed, and none works afterwards.

The calls are found by introspection, so a new method or recipe is tested too. No Clerk here has a timeout,
and the server never answers, so a call that does not end by itself waits until the test gives up.
"""

import asyncio
import inspect
import signal
import socket
import sys
import threading
import time
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from itertools import product

import pytest
from scripted_server import ScriptedServer

from balsadb.client import BlockingClerk, Clerk, ClerkOptions
from balsadb.client.batch import Batch
from balsadb.client.recipes import Recipes, barrier, leases, work_queue
from balsadb.client.recipes.job import Job
from balsadb.client.recipes.steps import Managed
from balsadb.errors import NotApplied, OutcomeUnknown
from balsadb.resp.parser import CommandParser
from interrupts import Interrupted

pytestmark = pytest.mark.slow

PATIENCE = 20
OPTIONS = ClerkOptions(close_timeout=0.002, heartbeat_timeout=None, answer_timeout=60)

SILENT = {}
GRANTS = {leases._ACQUIRE: b"*2\r\n:1\r\n:0\r\n", work_queue._TAKE: b"*3\r\n$1\r\n1\r\n:1\r\n$1\r\nv\r\n"}
BUSY = {
    leases._ACQUIRE: b"*2\r\n:0\r\n:10000\r\n",
    work_queue._TAKE: b"*2\r\n$0\r\n\r\n:10000\r\n",
    barrier._ARRIVE: b":-1\r\n",
}
"""The scripts that the server answers, with their replies."""

SAMPLES = {
    "Word": "k",
    "Word | None": "k",
    "Value": "v",
    "str": "LEFT",
    "int": 1,
    "float": 0,
    "int | timedelta": 1,
    "float | timedelta": 60,
    "Keys": ["k"],
    "Values": ["k"],
    "Sequence[Word]": ["k"],
    "Mapping[Any, Word]": {"k": "1"},
    "Mapping[Any, Value]": {"k": 1},
}
"""An argument for each annotation."""
NEEDED = {
    "bzmpop": {"min": True},
    "zmpop": {"min": True},
    "hset": {"key": "f", "value": "v"},
    "xtrim": {"maxlen": 1},
}
"""Optional arguments without which a call is refused."""
NO_CALLS = {"close", "connection_lost", "connection_made", "data_received"}


class Outage(ScriptedServer):
    """Opens sessions, and answers the scripts in `replies`. Any other command silences its connection."""

    def __init__(self):
        super().__init__(Outage.serve)
        self.replies = SILENT
        self.stalled = threading.Semaphore(0)

    def serve(self, connection):
        stalled = self.stalled
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        parser = CommandParser()
        while commands := self.read(connection, parser):
            for command in commands:
                if (reply := self.reply(command)) is None:
                    stalled.release()
                    while connection.recv(65536):
                        pass
                    return
                connection.sendall(reply)

    def reply(self, command):
        if command[0] in (b"CLERK", b"SESSION"):
            return self.answer(command)
        text = b" ".join(command).decode()
        return next((reply for script, reply in self.replies.items() if script in text), None)

    def clerk(self, front):
        self.stalled = threading.Semaphore(0)  # the connections of earlier Clerks keep theirs
        return front(self.server, timeout=None, options=OPTIONS)


# ---------------------------------------------------------------------- all calls


def methods(kind):
    return sorted({name for name, _ in inspect.getmembers(kind, callable) if name[0] != "_"} - NO_CALLS)


def call(subject, name):
    method = getattr(subject, name)
    parameters = inspect.signature(method).parameters.values()
    required = [one for one in parameters if one.default is one.empty and one.name != "self"]
    given = [SAMPLES[one.annotation] for one in required if one.kind is not one.KEYWORD_ONLY]
    named = {one.name: SAMPLES[one.annotation] for one in required if one.kind is one.KEYWORD_ONLY}
    return method(*given, **named, **NEEDED.get(name, {}))


async def finish(result):
    """Wait for what a method of either front has returned. For a `BlockingClerk` this never suspends."""
    if isinstance(result, Batch):
        return await finish(result.put("k", "v").run())
    if isinstance(result, AsyncIterator):
        return await anext(result)
    if isinstance(result, Iterator):
        return next(result)
    return await result if inspect.isawaitable(result) else result


async def within(clerk, recipe, waits_inside):
    if isinstance(clerk, Clerk):
        async with recipe:
            if waits_inside:
                await clerk.get("k")
    else:
        with recipe:
            if waits_inside:
                clerk.get("k")


async def make(clerk, name):
    """Return a recipe; a lease is held, so that it can be extended and released."""
    if name == "job":
        return await finish(clerk.queue("k").get())
    recipe = call(clerk, name)
    if isinstance(recipe, leases.LeasedSlots):
        await finish(recipe.acquire())
    return recipe


def all_calls(front):
    """Yield the name of each call, and a coroutine function that prepares it and returns its program."""

    async def method(owner, name, replies, server, clerk):
        server.replies = GRANTS
        subject = clerk if owner is None else await make(clerk, owner)
        server.replies = replies

        async def program():
            await finish(call(subject, name))

        return program

    async def block(owner, replies, waits_inside, server, clerk):
        server.replies = GRANTS
        recipe = await make(clerk, owner)
        server.replies = replies
        return partial(within, clerk, recipe, waits_inside)

    for name in methods(front):
        if name not in methods(Recipes):
            yield name, partial(method, None, name, SILENT)
    kinds = {name: type(call(Recipes(), name)) for name in methods(Recipes)} | {"job": Job}
    for owner, kind in kinds.items():
        for name, replies in product(methods(kind), (SILENT, BUSY)):
            yield f"{owner}.{name}", partial(method, owner, name, replies)
        if issubclass(kind, Managed):
            yield f"before with {owner}", partial(block, owner, BUSY, True)
            yield f"inside with {owner}", partial(block, owner, GRANTS, True)
            yield f"after with {owner}", partial(block, owner, GRANTS, False)


def test_the_introspection_finds_the_calls():
    names = [name for name, _ in all_calls(Clerk)]
    assert names == [name for name, _ in all_calls(BlockingClerk)]
    assert {"get", "blpop", "watch", "pipeline", "barrier.wait", "job.ack", "inside with lock"} < set(names)


# ---------------------------------------------------------------------- ending them


@pytest.mark.parametrize("end", ["cancel", "timeout", "close"])
def test_every_asyncio_call_ends(end):
    async def check(server, clerk, prepare):
        program = await prepare(server, clerk)
        limit = asyncio.timeout(None)

        async def limited():
            async with limit:
                await program()

        task = asyncio.create_task(limited())
        assert await asyncio.to_thread(server.stalled.acquire, timeout=PATIENCE), task
        if end == "cancel":
            task.cancel()
        elif end == "timeout":
            limit.reschedule(0)
        else:
            await clerk.close()
        await asyncio.wait([task], timeout=PATIENCE)
        assert task.done()
        expected = {"cancel": asyncio.CancelledError, "timeout": TimeoutError}
        with pytest.raises(expected.get(end, (NotApplied, OutcomeUnknown))):
            task.result()

    async def main(server):
        for name, prepare in all_calls(Clerk):
            print(name)
            async with server.clerk(Clerk) as clerk:
                await check(server, clerk, prepare)

    with Outage() as server:
        asyncio.run(main(server))


def run(coroutine):
    """Run a program that uses a `BlockingClerk`."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a blocking program has awaited something")


@pytest.fixture
def interrupt():
    """A function that raises an exception in the main thread, as Ctrl-C does."""

    handled = threading.Event()

    def handle(*_):
        if not handled.is_set():
            handled.set()
            raise Interrupted

    def send():
        handled.clear()
        while not handled.is_set():  # a signal that comes just before a system call does not end it
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            handled.wait(0.01)

    former = signal.signal(signal.SIGUSR1, handle)
    yield send
    signal.signal(signal.SIGUSR1, former)


def is_polling(thread):
    return sys._current_frames()[thread.ident].f_code.co_name == "select"


@pytest.mark.parametrize("end", ["interrupt", "close"])
def test_every_blocking_call_ends(end, interrupt):
    def stop(stalled, clerk, ended):
        assert stalled.acquire(timeout=PATIENCE)
        while not (is_polling(threading.main_thread()) or ended.is_set()):  # not in a `__del__`
            time.sleep(0.0001)
        if not ended.is_set():
            (interrupt if end == "interrupt" else clerk.close)()
        has_ended = ended.wait(PATIENCE)
        if not has_ended:
            interrupt()
        return has_ended

    with Outage() as server, ThreadPoolExecutor(1) as pool:
        for name, prepare in all_calls(BlockingClerk):
            print(name)
            with server.clerk(BlockingClerk) as clerk:
                program = run(prepare(server, clerk))
                ended = threading.Event()
                stopping = pool.submit(stop, server.stalled, clerk, ended)
                try:
                    with pytest.raises(Interrupted if end == "interrupt" else (NotApplied, OutcomeUnknown)):
                        run(program())
                finally:
                    ended.set()
                assert stopping.result()


@pytest.mark.parametrize("front", [Clerk, BlockingClerk])
def test_no_call_works_on_a_closed_clerk(front):
    async def main(server):
        for name, prepare in all_calls(front):
            print(name)
            clerk = server.clerk(front)
            program = await prepare(server, clerk)
            await finish(clerk.close())
            with pytest.raises(NotApplied, match="closed"):
                await asyncio.wait_for(program(), PATIENCE)

    with Outage() as server:
        asyncio.run(main(server))


# ---------------------------------------------------------------------- while it closes


class Frozen(Outage):
    """Does not answer SESSION CLOSE either."""

    def reply(self, command):
        if command[:2] == [b"SESSION", b"CLOSE"]:
            return None
        return b":1\r\n" if b"INCRBY" in command else super().reply(command)


def test_a_call_that_begins_while_an_asyncio_clerk_closes_ends_with_it():
    async def main(server):
        clerk = Clerk(server.server, timeout=None, options=replace(OPTIONS, close_timeout=60))
        await clerk.increment("n")
        closing = asyncio.create_task(clerk.close())
        calls = [asyncio.create_task(clerk.blpop("k"))]
        assert await asyncio.to_thread(server.stalled.acquire, timeout=PATIENCE)
        calls += map(asyncio.create_task, [clerk.increment("n"), clerk.get("k"), clerk.blpop("k")])
        await asyncio.sleep(0)
        closing.cancel()  # instead of waiting for `close_timeout`
        await asyncio.wait([closing, *calls], timeout=PATIENCE)
        assert all(isinstance(call.exception(), NotApplied) for call in calls)
        assert server.accepted == 1

    with Frozen() as server:
        asyncio.run(main(server))


@pytest.mark.parametrize("turns", range(1, 8))
def test_a_close_that_is_cancelled_still_ends_the_calls(turns, caplog):
    async def main(server):
        clerk = server.clerk(Clerk)
        waiting = asyncio.create_task(clerk.blpop("k"))
        assert await asyncio.to_thread(server.stalled.acquire, timeout=PATIENCE)
        closing = asyncio.create_task(clerk.close())
        for _ in range(turns):
            await asyncio.sleep(0)
        closing.cancel()
        with pytest.raises(OutcomeUnknown, match="closed"):
            await asyncio.wait_for(waiting, PATIENCE)
        await asyncio.wait([closing])

    with Outage() as server:
        asyncio.run(main(server))
    assert not caplog.records


def test_a_blocking_clerk_ends_its_calls_before_it_waits_for_its_sessions():
    with ThreadPoolExecutor(2) as pool, Frozen() as server:
        clerk = BlockingClerk(server.server, timeout=None, options=replace(OPTIONS, close_timeout=60))
        clerk.increment("n")
        waiting = pool.submit(clerk.blpop, "k")
        assert server.stalled.acquire(timeout=PATIENCE)
        pool.submit(clerk.close)
        assert isinstance(waiting.exception(PATIENCE), OutcomeUnknown)
        assert server.stalled.acquire(timeout=PATIENCE)  # `close` ends with the server


def test_a_blocking_clerk_waits_once_for_all_its_sessions():
    with ThreadPoolExecutor(1) as pool, Frozen() as server:
        with server.clerk(BlockingClerk) as clerk:
            clerk.increment("n")
            pool.submit(clerk.increment, "n").result()
        server.wait_until_closed()
        server.stalled.acquire(blocking=False)
        assert not server.stalled.acquire(blocking=False)
