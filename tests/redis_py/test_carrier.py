"""A connection waits on the sockets of all its shards at once."""

from __future__ import annotations

import asyncio
import fcntl
import gc
import resource
import select
import socket
import threading
import weakref
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
import redis

from balsadb.redis import Connection, Redis
from balsadb.redis.carrier import AsyncCarrier, BlockingCarrier

FOREVER = 3600


@pytest.fixture
def pairs():
    with ExitStack() as stack:
        yield [[stack.enter_context(end) for end in socket.socketpair()] for _ in range(3)]


def readable(sockets, seconds=FOREVER):
    carriers = [BlockingCarrier(SimpleNamespace(_sock=one)) for one in sockets]
    return list(map(carriers.index, BlockingCarrier.run(BlockingCarrier.find_readable(carriers, seconds))))


@pytest.mark.parametrize("has_poll", [True, False])
def test_any_socket_ends_the_wait(pairs, monkeypatch, has_poll):
    if not has_poll:
        monkeypatch.delattr(select, "poll")
    ours, theirs = zip(*pairs, strict=True)
    assert readable(ours, 0.01) == []
    threading.Timer(0.02, theirs[2].send, [b"x"]).start()
    assert readable(ours) == [2]
    theirs[1].close()
    assert readable(ours) == [1, 2]


@pytest.mark.skipif(resource.getrlimit(resource.RLIMIT_NOFILE)[0] < 2048, reason="too few descriptors")
def test_a_descriptor_may_be_too_high_for_select(pairs):
    with socket.socket(fileno=fcntl.fcntl(pairs[1][0], fcntl.F_DUPFD, 1500)) as high:
        pairs[1][1].send(b"x")
        assert readable([pairs[0][0], high]) == [1]


def test_bytes_that_tls_has_buffered_end_the_wait(pairs):
    secured = SimpleNamespace(fileno=pairs[1][0].fileno, pending=lambda: 5)
    assert readable([pairs[0][0], secured], 1) == [1]


@pytest.mark.parametrize("turns", range(6))
def test_a_cancelled_wait_loses_no_bytes(turns):
    async def use():
        readers = [asyncio.StreamReader() for _ in range(2)]
        carriers = [AsyncCarrier(SimpleNamespace(_reader=one)) for one in readers]
        for number, carrier in enumerate(carriers):
            carrier.number = number
        waiting = asyncio.create_task(AsyncCarrier.find_readable(carriers, FOREVER))
        readers[1].feed_data(b"x")
        for _ in range(turns):
            await asyncio.sleep(0)
        waiting.cancel()
        await asyncio.wait([waiting])
        assert await AsyncCarrier.find_readable(carriers, 1) == carriers[1:]
        assert [await one.read(0) for one in carriers] == [None, b"x"]

    asyncio.run(use())


def test_a_connection_is_freed_as_soon_as_it_is_dropped():
    connection = Connection("127.0.0.1", 1, **({} if redis.VERSION < (5,) else {"protocol": 2}))
    reference = weakref.ref(connection)
    del connection
    assert reference() is None


@pytest.mark.slow
def test_a_finalizer_may_use_a_client_that_is_collected_with_it(url):
    replies = []

    class Holder:
        def __del__(self):
            with self.client:
                replies.append(self.client.incr("n"))

    holder = Holder()
    holder.cycle = holder
    holder.client = Redis.from_url(url)
    holder.client.set("n", 1)
    holder.client.close()
    del holder
    gc.collect()
    assert replies == [2]


def test_reads_that_share_a_timer_end_at_their_own_deadlines():
    async def main():
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader()
        carrier = AsyncCarrier(SimpleNamespace(_reader=reader))
        for first, second in (0.01, 0.05), (0.05, 0.05), (0.1, 0.01), (0.01, 0.3):
            reader.feed_data(b"x")
            assert await carrier.read(first) == b"x"
            began = loop.time()
            async with asyncio.timeout(30):
                assert await carrier.read(second) is None
            assert loop.time() - began >= 0.99 * second

    asyncio.run(main())
