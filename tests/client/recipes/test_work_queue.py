"""Queues of jobs: each is done, also when its consumer dies."""

from __future__ import annotations

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from balsadb import Clerk, LeaseLost, UsageError


def test_jobs_are_taken_in_their_order_and_gone_when_acknowledged(clerk, other):
    queue = clerk.queue("q")
    queue.put("a", b"b", 3)
    queue.put()
    queue.put("d")
    for value in (b"a", b"b", b"3", b"d"):
        with other.queue("q").get(timeout=0) as job:
            assert (job.value, job.attempt) == (value, 1)
    assert queue.get(timeout=0) is None
    assert queue.qsize() == 0
    assert [key for key in clerk.scan() if key != b"balsadb:queue-waiting:q"] == [b"balsadb:queue-jobs:q"]
    assert clerk.hkeys("balsadb:queue-jobs:q") == [b"last"]
    assert clerk.httl("balsadb:queue-jobs:q", "last") != [-1]


def test_many_jobs(clerk):
    queue = clerk.queue("q")
    queue.put(*range(2500))
    assert queue.qsize() == 2500
    assert [int(queue.get().value) for _ in range(5)] == [0, 1, 2, 3, 4]


@pytest.mark.alone
def test_a_consumer_waits_for_the_next_job(clerk, other):
    with ThreadPoolExecutor() as threads:
        jobs = [threads.submit(c.queue("q").get, 10) for c in (clerk, other)]
        time.sleep(0.5)
        begin = time.monotonic()
        clerk.queue("q").put("a", "b")
        assert sorted(job.result(5).value for job in jobs) == [b"a", b"b"]
        assert time.monotonic() - begin < 1


@pytest.mark.alone
def test_a_job_that_is_not_acknowledged_comes_again_and_then_among_the_dead_letters(clerk, other):
    queue = clerk.queue("q", visibility=0.3, attempts=2)
    queue.put("poison")
    first = queue.get()
    second = other.queue("q", visibility=0.3, attempts=2).get(timeout=5)
    assert (second.id, second.value, second.attempt) == (first.id, b"poison", 2)
    for late in (first.ack, first.retry, lambda: first.extend(10)):
        with pytest.raises(LeaseLost, match="another consumer"):
            late()
    assert queue.get(timeout=1) is None
    assert queue.qsize() == 0
    dead = clerk.queue("q:dead").get(timeout=0)
    assert (dead.value, dead.attempt) == (b"poison", 1)
    second_queue = clerk.queue("r", visibility=0.1, attempts=1, dead_letters="graves")
    second_queue.put("x")
    second_queue.get()
    assert second_queue.get(timeout=0.5) is None
    assert clerk.queue("graves").get(timeout=0).value == b"x"


@pytest.mark.alone
def test_a_job_can_be_kept_given_back_and_put_off(clerk):
    queue = clerk.queue("q", visibility=0.3)
    queue.put("a")
    job = queue.get()
    job.extend(30)
    assert queue.get(timeout=0.6) is None
    job.retry()
    assert queue.get(timeout=0).attempt == 2
    queue.put("later", delay=0.5)
    job = queue.get(timeout=0.1)
    assert job is None or job.value == b"a"
    while (job := queue.get(timeout=3)).value != b"later":
        job.ack()
    job.retry(0.3)
    begin = time.monotonic()
    assert queue.get().value == b"later"
    assert time.monotonic() - begin > 0.2


@pytest.mark.alone
def test_a_job_may_take_longer_than_it_is_hidden(clerk, other):
    queue = clerk.queue("q", visibility=0.4)
    queue.put("long")
    with queue.get():
        assert other.queue("q").get(timeout=1.2) is None
    assert queue.qsize() == 0


@pytest.mark.alone
def test_a_job_whose_handling_fails_is_not_acknowledged(clerk):
    queue = clerk.queue("q", visibility=0.2)
    queue.put("a")

    def fail():
        with queue.get():
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        fail()
    assert queue.get(timeout=3).attempt == 2


@pytest.mark.alone
def test_with_asyncio_and_consumers_that_are_cancelled(servers):
    async def run():
        async with Clerk(servers, decode_responses=True) as clerk, Clerk(servers) as other:
            queue = clerk.queue("q", visibility=0.5, attempts=100)
            done = set()

            async def consume():
                while job := await queue.get(timeout=5):
                    async with job:
                        done.add(job.value)

            for number in range(30):
                task = asyncio.create_task(consume())
                await other.queue("q").put(number)
                await asyncio.sleep(0.001 * number)
                task.cancel()
                await asyncio.wait([task])
            while job := await queue.get(timeout=1):
                async with job:
                    done.add(job.value)
            assert await queue.qsize() == 0
            assert done == {str(number) for number in range(30)}

    asyncio.run(run())


def test_wrong_settings_get_a_sentence(clerk):
    with pytest.raises(UsageError, match="attempts"):
        clerk.queue("q", attempts=0)
    with pytest.raises(UsageError, match="visibility"):
        clerk.queue("q", visibility=0)
    with pytest.raises(UsageError, match="delay"):
        clerk.queue("q").put("a", delay=-1)
