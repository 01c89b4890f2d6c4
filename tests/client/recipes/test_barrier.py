"""Barriers: all go on together, and those that died do not count."""

from __future__ import annotations

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from balsadb import Clerk, UsageError


@pytest.mark.alone
def test_all_go_on_together_again_and_again(clerk, other):
    with ThreadPoolExecutor() as threads:
        for _ in range(5):
            begin = time.monotonic()
            early = [threads.submit(c.barrier("b", 3).wait, 10) for c in (clerk, other)]
            time.sleep(0.1)
            assert not any(one.done() for one in early)
            numbers = [clerk.barrier("b", 3).wait(), *(one.result(5) for one in early)]
            assert sorted(numbers) == [0, 1, 2]
            assert time.monotonic() - begin < 2


def test_one_that_gives_up_counts_no_more(clerk):
    with pytest.raises(TimeoutError, match="fewer than 2"):
        clerk.barrier("b", 2).wait(timeout=0.2)
    with pytest.raises(TimeoutError):
        clerk.barrier("b", 2).wait(timeout=0)
    with pytest.raises(UsageError, match="parties"):
        clerk.barrier("b", 0)


@pytest.mark.alone
def test_one_that_was_cancelled_or_has_died_counts_no_more(servers):
    async def run():
        async with Clerk(servers) as clerk, Clerk(servers) as dying:
            barrier = clerk.barrier("b", 2)
            waiting = asyncio.create_task(barrier.wait())
            await asyncio.sleep(0.2)
            waiting.cancel()
            await asyncio.wait([waiting])
            with pytest.raises(TimeoutError):
                await barrier.wait(timeout=0.2)

            waiting = asyncio.create_task(dying.barrier("b", 2, ttl=0.6).wait())
            await asyncio.sleep(1)
            assert await clerk.hlen("balsadb:barrier:b") == 1
            await dying.close()
            await asyncio.wait([waiting])
            assert waiting.exception() is not None
            await asyncio.sleep(0.7)
            with pytest.raises(TimeoutError):
                await barrier.wait(timeout=0.2)

    asyncio.run(run())
