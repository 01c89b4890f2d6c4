"""Single cases in simulated time, for both fronts: blocks, late replies and a full database."""

from __future__ import annotations

import asyncio
import gc
import pickle

import pytest

from balsadb import BlockingClerk, CommandError, LeaseLost, NotApplied, OutcomeUnknown, UsageError
from client.recipes.oracle.scenario import Boom
from client.recipes.oracle.world import FRONTS, LIMITS, LOST, MUTE, REFUSED, STALLED, AsyncClient, World
from interrupts import Interrupted

LEASES = {
    "lock": lambda client, **options: client.lock("l", **options),
    "semaphore": lambda client, **options: client.semaphore("l", 1, **options),
    "election": lambda client, **options: client.election("l", **options),
}


@pytest.fixture(params=FRONTS, ids=["asyncio", "blocking"])
def client(request):
    return request.param(World(), timeout=60)


@pytest.fixture
def rival(client):
    """Another client, of the same front."""
    return type(client)(client.world, timeout=60)


@pytest.fixture(params=LEASES)
def lease(request):
    return LEASES[request.param]


def play(client, *programs):
    """Run coroutine functions, each in a task or thread of its own."""

    async def main():
        await asyncio.gather(*(client.start(program()) for program in programs))

    client.world.run(main())


async def taken(client, **options):
    queue = client.queue("q", **options)
    await client.call(queue.put, "a")
    return queue, await client.call(queue.get, 0)


def test_a_lease_is_held_although_its_object_is_dropped(client, rival, lease):
    async def program():
        assert await client.call(lease(client).acquire)
        await client.sleep(1)
        gc.collect()
        assert not await rival.call(lease(rival).acquire, True, 100)

    play(client, program)


# ---------------------------------------------------------------------- settling inside a block


@pytest.mark.parametrize("delay", [0, 5, 100])
def test_a_job_that_is_returned_in_its_block_comes_after_its_delay(client, delay):
    async def program():
        queue, job = await taken(client)

        async def body():
            await client.call(job.retry, delay)
            await client.sleep(max(0, delay - 1))

        began = client.world.now
        await client.within(job, body)
        assert (await client.call(queue.get, 200)).attempt == 2
        assert client.world.now - began == pytest.approx(delay, abs=0.1)

    play(client, program)


def test_a_job_whose_retry_fails_is_not_acknowledged_by_its_block(client):
    async def program():
        queue, job = await taken(client)

        async def body():
            client.suffer(REFUSED, 1)
            with pytest.raises(NotApplied):
                await client.call(job.retry)
            await client.sleep(2)

        await client.within(job, body)
        assert (await client.call(queue.get, 40)).attempt == 2

    play(client, program)


def test_a_renewal_on_its_way_does_not_hide_a_returned_job(client):
    async def program():
        queue, job = await taken(client)

        async def body():
            client.suffer(STALLED, 5, after=9)
            await client.sleep(11)
            client.outages.clear()  # the retry overtakes the renewal
            await client.call(job.retry)

        await client.within(job, body)
        await client.sleep(5)
        assert await client.call(queue.get, 0)

    play(client, program)


def test_a_job_is_settled_once(client):
    async def program():
        queue, job = await taken(client)
        await client.within(job, lambda: client.call(job.ack))
        await client.call(job.ack)
        for late in job.retry, lambda: job.extend(1):
            with pytest.raises(UsageError, match=r"job \d+ has been acknowledged"):
                await client.call(late)
        assert await client.call(queue.qsize) == 0

        queue, job = await taken(client)
        await client.call(job.retry, 100)
        await client.call(job.retry)
        for late in client.call(job.ack), client.call(job.extend, 1), client.within(job, None):
            with pytest.raises(UsageError, match="returned"):
                await late
        assert await client.call(queue.get, 0)
        await client.call(job.retry)
        assert await client.call(queue.get, 0) is None

    play(client, program)


def test_an_acknowledgement_whose_reply_was_lost_can_be_repeated(client):
    async def program():
        _, job = await taken(client)
        client.suffer(LOST, 1)
        with pytest.raises(OutcomeUnknown):
            await client.call(job.ack)
        await client.sleep(1)
        await client.call(job.ack)

    play(client, program)


def test_a_dead_letter_is_not_taken_for_an_acknowledged_job(client, rival):
    async def program():
        _, job = await taken(client, attempts=1)
        client.suffer(STALLED, 100)
        with pytest.raises(OutcomeUnknown):
            await client.call(job.ack)
        assert await rival.call(rival.queue("q", attempts=1).get, 0) is None
        with pytest.raises(OutcomeUnknown, match="is gone"):
            await client.call(job.ack)

    play(client, program)


@pytest.mark.parametrize("again", [False, True])
@pytest.mark.parametrize("fails", [False, True])
def test_a_block_may_release_and_acquire_again(client, lease, again, fails):
    async def program():
        mine = lease(client)

        async def body():
            await client.call(mine.release)
            if again:
                await client.call(mine.acquire)
            if fails:
                raise Boom

        if fails:
            with pytest.raises(Boom):
                await client.within(mine, body)
        else:
            await client.within(mine, body)
        assert not await client.call(mine.locked)

    play(client, program)


@pytest.mark.parametrize("in_block", [False, True])
def test_a_caller_that_has_released_leaves_the_next_holder_of_a_shared_object_alone(client, lease, in_block):
    shared = lease(client)

    async def release_twice():
        await client.sleep(1)
        await client.call(shared.release)
        await client.sleep(1)
        assert shared.held != in_block  # outside a block, any caller may ask whether the object holds it
        with pytest.raises(UsageError, match="not held"):
            await client.call(shared.release)

    async def first():
        if in_block:
            await client.within(shared, release_twice)
        else:
            await client.call(shared.acquire)
            await release_twice()

    async def hold():
        await client.sleep(5)
        assert await client.call(shared.locked)

    async def second():
        await client.sleep(0.5)
        await client.within(shared, hold)

    play(client, first, second)


def test_a_helper_may_release_for_a_block(client, lease):
    shared = lease(client)

    async def helper():
        await client.sleep(1)
        assert shared.token
        await client.call(shared.release)

    play(client, lambda: client.within(shared, lambda: client.sleep(2)), helper)


def test_calls_in_tasks_of_their_own_count_for_the_block_that_made_them():
    client = AsyncClient(World())

    async def program():
        async with client.lock("l") as lock:
            await asyncio.create_task(lock.release())
            await asyncio.create_task(lock.acquire())
        assert not await lock.locked()
        queue, job = await taken(client)
        async with job:
            retrying = asyncio.create_task(job.retry())
        await retrying
        assert await queue.qsize() == 1

    play(client, program)


def test_a_lock_can_be_pickled():
    with BlockingClerk("127.0.0.1:1") as clerk:
        assert not pickle.loads(pickle.dumps(clerk.lock("l"))).held


# ---------------------------------------------------------------------- late replies


@pytest.mark.parametrize("outage", [STALLED, MUTE])
@pytest.mark.parametrize("seconds", [4.9, 7.5, 9.999, 12])
def test_a_lease_that_was_granted_late_is_kept(client, rival, lease, outage, seconds):
    async def body():
        assert not await rival.call(lease(rival).acquire, timeout=30)

    client.suffer(outage, seconds)
    play(client, lambda: client.within(lease(client), body))


@pytest.mark.parametrize("outage", [REFUSED, LOST, STALLED, MUTE])
@pytest.mark.parametrize("ttl", [0.04, 10])
def test_a_lease_survives_an_outage_that_ends_just_before_it(client, lease, outage, ttl):
    async def program():
        mine = lease(client, ttl=ttl)
        await client.call(mine.acquire)
        client.suffer(outage, ttl * 0.6, after=ttl * 0.3)
        await client.sleep(3 * ttl)
        assert mine.held

    client.world.latency = ttl / 1000
    play(client, program)


def test_a_lease_is_kept_although_every_renewal_is_slow(client, lease):
    async def program():
        mine = lease(client)
        await client.call(mine.acquire)
        client.world.latency = 2.4
        await client.sleep(2000)
        assert mine.held

    play(client, program)


def test_a_late_reply_does_not_revive_a_lease_that_was_reported_lost(client, lease):
    async def program():
        lost = []
        mine = lease(client, on_lost=lambda: lost.append(client.world.now))
        await client.call(mine.acquire)
        client.suffer(MUTE, 11)
        with pytest.raises(LeaseLost):
            await client.call(mine.extend, 60)
        assert lost == [pytest.approx(1010, abs=0.1)]
        assert not mine.held

    play(client, program)


def test_a_waiter_for_a_lease_keeps_its_timeout_in_an_outage(client, rival, lease):
    async def program():
        theirs = lease(rival)
        await rival.call(theirs.acquire)
        began = client.world.now
        client.suffer(MUTE, 30, after=1)
        assert not await client.call(lease(client).acquire, timeout=2)
        assert 2 <= client.world.now - began < 2.6

    play(client, program)


def test_a_waiting_consumer_keeps_its_timeout_in_an_outage_and_takes_no_job(client, rival):
    async def consume():
        began = client.world.now
        client.suffer(MUTE, 30, after=1)
        assert await client.call(client.queue("q").get, 2) is None
        assert 2 <= client.world.now - began < 2.6
        assert (await rival.call(rival.queue("q").get, 0)).attempt == 1

    async def produce():
        await rival.sleep(1.5)
        await rival.call(rival.queue("q").put, "a")

    play(client, consume, produce)


@pytest.mark.parametrize("outage", [STALLED, MUTE])
def test_a_short_timeout_does_not_strand_a_job_that_is_being_taken(client, outage):
    async def program():
        await client.call(client.queue("q").put, "a")
        client.suffer(outage, 3)
        assert (await client.call(client.queue("q").get, 1)).attempt == 1

    play(client, program)


def test_acquire_keeps_its_timeout_if_every_grant_is_too_late(client):
    async def program():
        client.world.latency = 1
        assert not await client.call(client.lock("l", ttl=0.01).acquire, timeout=1)

    play(client, program)


@pytest.mark.parametrize("seconds", [14, 25, 29.999, 45])
@pytest.mark.parametrize("delayed", ["get", "with"])
def test_a_job_whose_block_begins_late_stays_hidden(client, rival, delayed, seconds):
    async def body():
        assert await rival.call(rival.queue("q").get, 100) is None

    async def program():
        await client.call(client.queue("q").put, "a")
        if delayed == "get":
            client.suffer(MUTE, seconds)
        job = await client.call(client.queue("q").get)
        if delayed == "with":
            await client.sleep(seconds)
        await client.within(job, body)

    play(client, program)


def test_a_job_that_another_consumer_has_is_neither_returned_nor_entered(client, rival):
    async def late():
        queue, job = await taken(client)
        await client.sleep(31)
        theirs = await rival.call(rival.queue("q").get, 0)
        with pytest.raises(LeaseLost):
            await client.within(job, None)
        await rival.call(theirs.retry)
        client.suffer(MUTE, 40)
        assert await client.call(queue.get, 0) is None

    async def other():
        await rival.sleep(65)
        assert await rival.call(rival.queue("q").get, 0)

    play(client, late, other)


def test_a_job_is_hidden_again_after_an_outage_that_outlasts_its_lease(client, rival):
    async def body():
        client.suffer(REFUSED, 50)
        await client.sleep(52)
        assert await rival.call(rival.queue("q").get, 100) is None

    async def program():
        await client.within((await taken(client))[1], body)

    play(client, program)


def test_renewal_does_not_shorten_an_extension_nor_an_extension_a_block(client):
    async def program():
        queue, job = await taken(client)

        async def body():
            await client.call(job.extend, 1)
            assert await client.call(queue.get, 5) is None
            await client.call(job.extend, 300)
            await client.sleep(20)
            raise Boom

        with pytest.raises(Boom):
            await client.within(job, body)
        assert await client.call(queue.get, 250) is None
        await client.call(job.extend, 1)
        assert await client.call(queue.get, 2)

    play(client, program)


def test_a_party_whose_arrival_was_answered_late_still_counts(client, rival):
    async def last():
        await rival.sleep(10.5)
        assert await rival.call(rival.barrier("b", 2).wait, 0) == 0

    client.suffer(MUTE, 9)
    play(client, lambda: client.call(client.barrier("b", 2).wait, 20), last)


# ---------------------------------------------------------------------- a full database


@pytest.mark.parametrize("limit", LIMITS)
def test_a_full_queue_is_drained_and_takes_no_job(client, limit):
    async def program():
        queue = client.queue("q", attempts=2)
        await client.call(queue.put, "done", "poison")
        client.world.set_limit(limit)
        await client.within(await client.call(queue.get), lambda: client.sleep(100))
        for _ in range(2):
            job = await client.call(queue.get)
            await client.call(job.extend, 60)
            await client.call(job.retry)
        assert await client.call(queue.get, 1) is None
        assert (await client.call(client.queue("q:dead").get)).value == b"poison"
        with pytest.raises(CommandError, match="OOM"):
            await client.call(queue.put, "new")

    play(client, program)


@pytest.mark.parametrize("limit", LIMITS)
def test_leases_are_kept_and_handed_over_in_a_full_database(client, rival, lease, limit):
    async def holder():
        mine = lease(client)
        await client.call(mine.acquire)
        client.world.set_limit(limit)
        await client.sleep(60)
        await client.call(mine.extend)
        await client.call(mine.release)

    async def standby():
        await rival.sleep(1)
        await rival.within(lease(rival), lambda: rival.sleep(30))
        assert client.world.now > 1090
        with pytest.raises(CommandError, match="OOM"):
            await rival.call(rival.lock("a mark", renew=False).acquire)

    play(client, holder, standby)


@pytest.mark.parametrize("limit", LIMITS)
def test_barriers_and_windows_in_use_go_on_in_a_full_database(client, limit):
    async def program():
        rate = client.rate_limit("r", 2, 60)
        await client.call(rate.hit)
        client.world.set_limit(limit)
        assert [bool(await client.call(rate.hit)) for _ in range(2)] == [True, False]
        with pytest.raises(CommandError, match="OOM"):
            await client.call(client.rate_limit("new", 2).hit)
        await client.sleep(30)
        assert await client.call(client.barrier("b", 2).wait, 0) == 0

    play(client, program, lambda: client.call(client.barrier("b", 2).wait, 60))


# ---------------------------------------------------------------------- cancellation


async def hold(client):
    async with client.lock("other", ttl=300):
        await asyncio.sleep(300)


@pytest.mark.parametrize("outage", [REFUSED, STALLED, MUTE, LOST])
@pytest.mark.parametrize(
    "wait",
    [
        lambda client: client.lock("l").acquire(),
        lambda client: client.queue("q").get(),
        lambda client: client.barrier("b", 2).wait(),
        hold,
    ],
    ids=["lock", "queue", "barrier", "block"],
)
def test_a_cancelled_call_waits_for_its_cleanup_for_a_second_at_most(wait, outage):
    client = AsyncClient(World(), timeout=60)

    async def program():
        await client.lock("l", ttl=300, renew=False).acquire()
        client.suffer(outage, 100, after=0.5)
        began = client.world.now
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(wait(client), 1)
        assert client.world.now - began < 2.01

    play(client, program)


def test_the_cleanup_of_an_interrupted_block_goes_on_in_the_background(client, rival, lease):
    async def program():
        async def body():
            client.suffer(REFUSED, 1e-6)
            raise Interrupted

        with pytest.raises(Interrupted):
            await client.within(lease(client, ttl=300), body)
        assert await rival.call(lease(rival).acquire, timeout=1)

    play(client, program)


def test_a_cancelled_party_leaves_the_barrier():
    client = AsyncClient(World())

    async def program():
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.barrier("b", 2).wait(), 1)
        with pytest.raises(TimeoutError, match="fewer than 2"):
            await client.barrier("b", 2).wait(timeout=1)

    play(client, program)
