"""Commands that wait until there is something for them."""

from __future__ import annotations

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from balsadb import BlockingClerk, Clerk, ClerkOptions
from balsadb.errors import ClientError
from balsadb.protocol.limits import SESSION_WINDOW
from balsadb.testing import LocalCluster
from kit.waiting import wait_until

pytestmark = pytest.mark.slow
SOON = ClerkOptions(wait_interval=0.2)


@pytest.fixture(scope="module")
def started():
    with LocalCluster(1) as cluster:
        cluster.wait_ready()
        yield cluster


@pytest.fixture
def servers(started):
    with BlockingClerk(started.servers) as clerk:
        clerk.execute("FLUSHALL")
    return started.servers


def waiting(servers):
    """Return how many commands wait at the server."""
    with BlockingClerk(servers) as clerk:
        return int(clerk.execute("INFO", "clients").split(b"blocked_clients:")[1].split()[0])


@pytest.mark.alone
def test_tasks_go_on_while_others_wait_longer_than_the_clerks_time(servers):
    async def run():
        async with Clerk(servers, timeout=0.5, options=SOON) as clerk:
            pops = [asyncio.create_task(clerk.blpop(f"q{i}")) for i in range(3)]
            # More than a session allows beyond a number that has no answer.
            await asyncio.gather(*(clerk.increment("n") for _ in range(SESSION_WINDOW + 100)))
            await asyncio.sleep(1)
            assert not any(pop.done() for pop in pops)
            await clerk.rpush("q1", "b")
            assert await pops[1] == (b"q1", b"b")
            await clerk.transaction().rpush("q0", "a").rpush("q2", "c").run()
            assert await asyncio.gather(*pops) == [(b"q0", b"a"), (b"q1", b"b"), (b"q2", b"c")]
            assert await clerk.execute("BLPOP", "q0", "0.3") is None

    asyncio.run(run())


@pytest.mark.alone
def test_threads_go_on_while_others_wait_longer_than_the_clerks_time(servers):
    with BlockingClerk(servers, timeout=0.5, options=SOON) as clerk, ThreadPoolExecutor() as threads:
        pops = [threads.submit(clerk.brpop, f"q{i}") for i in range(3)]
        clerk.pipeline().put("n", 1)
        time.sleep(1)
        assert clerk.increment("n") == 1
        for i in range(3):
            clerk.rpush(f"q{i}", i)
        assert [pop.result(5) for pop in pops] == [(b"q%d" % i, b"%d" % i) for i in range(3)]


@pytest.mark.alone
def test_a_wait_ends_with_its_time(make_clerk, servers):
    clerk = make_clerk(servers, wait_interval=0.2)
    for pop in (
        lambda: clerk.blpop("q", 0.5),
        lambda: clerk.bzpopmin("q", 0.5),
        lambda: clerk.blmove("q", "r", 0.5),
    ):
        begin = time.monotonic()
        assert pop() is None
        assert 0.45 < time.monotonic() - begin < 20
    assert clerk.xread({"s": 0}, block=300) == []


def test_entries_of_a_stream_that_come_between_two_attempts_are_not_missed(servers):
    with BlockingClerk(servers, options=SOON) as clerk, ThreadPoolExecutor() as threads:
        reading = threads.submit(clerk.xread, {"s": "$"}, None, 0)
        wait_until(lambda: waiting(servers), 10)
        time.sleep(0.5)
        id = clerk.xadd("s", {"f": "v"})
        assert reading.result(5) == [[b"s", [(id, {b"f": b"v"})]]]


def test_a_task_that_is_cancelled_leaves_its_element_to_others(servers):
    async def run():
        async with Clerk(servers) as clerk:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(clerk.blpop("q"), 0.3)
            await clerk.rpush("q", "a")
            assert await clerk.blpop("q") == (b"q", b"a")

    asyncio.run(run())
    wait_until(lambda: not waiting(servers), 10)


def test_a_wait_for_replicas_holds_up_no_other_call(servers):
    async def run():
        async with Clerk(servers) as clerk:
            stuck = asyncio.create_task(clerk.execute("WAIT", 5, 0))
            await asyncio.to_thread(wait_until, lambda: waiting(servers), 10)
            assert await clerk.increment("n") == 1
            stuck.cancel()

    asyncio.run(run())
    wait_until(lambda: not waiting(servers), 10)


def test_closing_ends_waits(servers):
    async def run():
        clerk = Clerk(servers)
        pop = asyncio.create_task(clerk.blpop("q"))
        await asyncio.sleep(0.3)
        await clerk.close()
        with pytest.raises(ClientError, match="the Clerk was closed"):
            await pop

    asyncio.run(run())
    clerk, errors = BlockingClerk(servers), []

    def wait():
        try:
            clerk.blpop("q")
        except ClientError as error:
            errors.append(str(error))

    thread = threading.Thread(target=wait)
    thread.start()
    wait_until(lambda: waiting(servers), 10)
    clerk.close()
    thread.join(5)
    assert "the Clerk was closed" in errors[0]
    wait_until(lambda: not waiting(servers), 10)


def test_many_pops_in_turn_use_one_connection_more(servers):
    with BlockingClerk(servers) as clerk:
        clerk.rpush("q", *range(50))
        assert [clerk.blpop("q")[1] for _ in range(50)] == [b"%d" % i for i in range(50)]
        assert len(clerk._others) == 1
