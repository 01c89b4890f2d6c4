"""What only the asyncio front has to do: many calls at a time, cancellation, one event loop."""

import asyncio
import gc
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from scripted_server import ScriptedServer, answer_writes_only, keep_silent

from balsadb.client import Clerk, ClerkOptions
from balsadb.errors import NotApplied, UsageError

ALONE = ClerkOptions(prefer_leader=False)


def test_concurrent_calls_share_one_connection_and_each_gets_its_own_answer():
    async def main(server):
        async with Clerk(server.server) as clerk:
            await asyncio.gather(*(clerk.put(f"k{i}", f"v{i}") for i in range(500)))
            values = await asyncio.gather(*(clerk.get(f"k{i}") for i in range(500)))
        assert values == [b"v%d" % i for i in range(500)]

    with ScriptedServer() as server:
        asyncio.run(main(server))
        assert server.accepted == 1


def test_a_cancelled_call_leaves_the_others_their_answers():
    async def main(server):
        async with Clerk(server.server, options=ALONE) as clerk:
            await clerk.put("a", "1")
            tasks = [asyncio.create_task(clerk.get("a")) for _ in range(3)]
            await asyncio.sleep(0)
            tasks[1].cancel()
            results = await asyncio.gather(*tasks, return_exceptions=True)
            assert results[0] == results[2] == b"1"
            assert isinstance(results[1], asyncio.CancelledError)
            assert await clerk.get("a") == b"1"

    with ScriptedServer() as server:
        asyncio.run(main(server))


def test_closing_ends_what_is_under_way():
    async def main(server):
        clerk = Clerk(server.server)
        waiting = asyncio.create_task(clerk.get("a"))
        await asyncio.sleep(0)
        await clerk.close()
        await clerk.close()
        with pytest.raises(NotApplied, match="closed"):
            await waiting

    with ScriptedServer(keep_silent) as server:
        asyncio.run(main(server))


@pytest.mark.skipif(sys.platform == "win32", reason="there is no uvloop")
@pytest.mark.parametrize("rounds", range(8))
def test_a_deadline_that_is_now_does_not_break_the_clerk(rounds):
    """For such a time uvloop gives a handle that does not tell it."""
    import uvloop

    async def main(server):
        clerk = Clerk(server.server)
        await clerk.put("a", "1")
        clerk.timeout = 0
        late = asyncio.create_task(clerk.get("a"))
        for _ in range(rounds):
            await asyncio.sleep(0)
        await clerk.close()
        await asyncio.wait([late])

    with ScriptedServer() as server, asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(main(server))


def test_a_clerk_belongs_to_one_event_loop():
    async def misuse(clerk):
        with pytest.raises(UsageError, match="event loop"):
            await clerk.put("a", "1")

    with ScriptedServer() as server:
        clerk = Clerk(server.server)
        with asyncio.Runner() as first:
            first.run(use(clerk))
            with asyncio.Runner() as second:
                second.run(misuse(clerk))
            first.run(clerk.close())


async def use(clerk):
    await clerk.put("a", "1")


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # by asyncio, of what a loop has left open
def test_closing_after_the_event_loop_has_ended():
    with ScriptedServer() as server:
        clerk = Clerk(server.server)
        asyncio.run(use(clerk))
        asyncio.run(clerk.close())
        server.wait_until_closed()
        asyncio.run(clerk.close())
        with pytest.raises(UsageError, match="event loop"):
            asyncio.run(use(clerk))
        del clerk
        gc.collect()


def test_closing_while_the_event_loop_stands_still():
    with ScriptedServer() as server, asyncio.Runner() as first, asyncio.Runner() as second:
        clerk = Clerk(server.server)
        first.run(use(clerk))
        second.run(clerk.close())
        server.wait_until_closed()
        with pytest.raises(NotApplied, match="closed"):
            first.run(use(clerk))


@pytest.mark.slow
def test_closing_from_the_event_loop_of_another_thread():
    async def wait(clerk, used):
        await use(clerk)
        used.set()
        with pytest.raises(NotApplied, match="closed"):
            await clerk.get("a")

    with ScriptedServer(answer_writes_only) as server, ThreadPoolExecutor(1) as thread:
        clerk, used = Clerk(server.server), threading.Event()
        waiting = thread.submit(asyncio.run, wait(clerk, used))
        used.wait(5)
        asyncio.run(clerk.close())
        waiting.result(5)
        server.wait_until_closed()


def test_both_fronts_have_the_same_methods():
    from balsadb.client import BlockingClerk

    def public(cls):
        return {name for name in vars(cls) if not name.startswith("_")}

    only_asyncio = {"connection_made", "data_received", "connection_lost"}
    assert public(Clerk) - only_asyncio == public(BlockingClerk)


@pytest.mark.skipif(sys.platform == "win32", reason="there is no uvloop")
def test_a_call_is_retried_if_its_connection_is_reset_just_before_it_is_sent():
    """uvloop closes the socket at once, and raises at a write before it calls `connection_lost`."""
    import uvloop

    async def main(server):
        loop, errors = asyncio.get_running_loop(), []
        loop.set_exception_handler(lambda loop, context: errors.append(context))
        async with Clerk(server.server, options=ALONE) as clerk:
            await clerk.put("a", "1")
            (connection,) = clerk._sockets._open.values()
            connection.transport.set_protocol(asyncio.Protocol())  # holds `connection_lost` back
            connection.transport.abort()
            await asyncio.sleep(0)
            read = asyncio.create_task(clerk.get("a"))
            for _ in range(5):
                await asyncio.sleep(0)
            connection.connection_lost(ConnectionResetError())
            assert await read == b"1"
        assert not errors

    with ScriptedServer() as server, asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(main(server))
