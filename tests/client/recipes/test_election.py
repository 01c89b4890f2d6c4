"""Elections: one leader, whose name all know, and another one when it is gone."""

from __future__ import annotations

import asyncio
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from balsadb import Clerk


def test_the_leader_is_known_and_followed_by_another(clerk, other):
    assert clerk.election("e").leader() is None
    with ThreadPoolExecutor() as threads:
        with clerk.election("e", "ada:1") as first:
            assert other.election("e").leader() == "ada:1"
            next = other.election("e")
            elected = threads.submit(next.acquire)
            assert first.held
        assert elected.result(5)
        assert clerk.election("e").leader().endswith(f":{os.getpid()}")
        assert next.token > 0
        next.release()


@pytest.mark.alone
def test_a_leader_that_no_server_answers_is_told(clerk, started):
    over = threading.Event()
    election = clerk.election("e", ttl=0.6, on_lost=over.set)
    election.acquire()
    started.pause(1)
    try:
        assert over.wait(2)
        assert not election.held
    finally:
        started.resume(1)


@pytest.mark.alone
def test_the_task_of_a_leader_can_be_cancelled(servers):
    async def lead(clerk):
        async with clerk.election("e", "ada", ttl=0.6, on_lost=asyncio.current_task().cancel):
            await asyncio.sleep(60)

    async def run():
        async with Clerk(servers, decode_responses=True) as clerk:
            task = asyncio.create_task(lead(clerk))
            await asyncio.sleep(0.3)
            assert await clerk.election("e").leader() == "ada"
            await clerk.delete("balsadb:election:e")
            await asyncio.wait([task], timeout=3)
            assert task.cancelled()

    asyncio.run(run())
