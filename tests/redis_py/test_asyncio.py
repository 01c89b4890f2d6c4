"""The twin for asyncio: the same calls, and the same calm when a leader is killed."""

from __future__ import annotations

import asyncio
import time

import pytest

from balsadb.redis.asyncio import Redis

pytestmark = pytest.mark.slow

SECONDS = 4


async def several_calls(r):
    await r.flushdb()
    async with r.pipeline() as pipe:
        set_and_read = await pipe.set("k", 1).incr("k").get("k").execute()

    async def add(pipe):
        value = int(await pipe.get("k"))
        pipe.multi()
        pipe.set("k", value + 1)

    async with r.lock("lock", timeout=5), r.pubsub() as messages:
        await messages.subscribe("news")
        await r.publish("news", "m")
        heard = [await messages.get_message(timeout=5) for _ in range(2)]
    script = r.register_script("return ARGV[1]")
    return [
        set_and_read,
        await r.transaction(add, "k"),
        [message["data"] for message in heard],
        await script(args=["a"]),
        await r.blpop("none", timeout=0.1),
        [key async for key in r.scan_iter("*")],
    ]


@pytest.mark.parametrize("form", [{"protocol": 2}, {"protocol": 3}], ids=str)
def test_calls_answer_as_with_redis_py(url, form):
    async def main():
        async with Redis.from_url(url, db=1, **form) as r:
            return await several_calls(r)

    assert asyncio.run(main()) == [[True, 2, b"2"], [True], [1, b"m"], b"a", None, [b"k"]]


@pytest.mark.long
def test_a_killed_leader_is_a_pause(cluster, url):
    async def main():
        end, done, popped = time.monotonic() + SECONDS, 0, 0
        async with Redis.from_url(url) as r:
            await r.delete("n", "queue")

            async def count():
                nonlocal done
                while time.monotonic() < end:
                    async with r.pipeline() as pipe:
                        await pipe.incr("n").rpush("queue", "job").execute()
                    done += 1

            async def take():
                nonlocal popped
                while time.monotonic() < end:
                    if await r.blpop("queue", timeout=1) is not None:
                        popped += 1

            async def kill():
                await asyncio.sleep(SECONDS / 2)
                cluster.kill(leader)
                cluster.start(leader)

            leader = cluster.wait_leader()
            await asyncio.gather(count(), count(), take(), take(), kill())
            return done, int(await r.get("n")), popped + await r.llen("queue")

    done, counted, taken = asyncio.run(main())
    cluster.wait_ready(timeout=60)
    assert done == counted == taken > 0


def test_a_call_that_is_given_up_leaves_nothing_behind(url):
    async def main():
        async with Redis.from_url(url, max_connections=1) as r:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(r.blpop("empty", timeout=0), 0.1)
            return await r.set("k", "v"), await r.get("k")

    assert asyncio.run(main()) == (True, b"v")
