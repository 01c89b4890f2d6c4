"""Each kind of client with a read that lasts until the test ends it, on a node in the test's event loop."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import socket
import struct
import time

import pytest
import redis.asyncio

import balsadb.redis.asyncio
from balsadb.client import BlockingClerk, Clerk, ClerkOptions
from balsadb.errors import NotApplied
from balsadb.kv.apply.runners import READS
from balsadb.proxy.config import ProxyConfig
from balsadb.proxy.server import Proxy
from balsadb.server.clients.net import in_process
from balsadb.util.address import parse_address
from kit.waiting import until
from server.lone_node import _free_addresses, lone_node

pytestmark = [pytest.mark.slow, pytest.mark.extra]

PATIENT = ClerkOptions(heartbeat_timeout=10)


class Scene:
    """A node, whose HVALS outside the log runs until `is_over` is set, and a proxy."""

    def __init__(self, path):
        self.path = path
        self.is_over = False

    @contextlib.asynccontextmanager
    async def running(self):
        async with lone_node(self.path) as self.node:
            self.address = self.node.config.listen
            self.proxy = _free_addresses()[0]
            async with Proxy(ProxyConfig([parse_address(self.address)], self.proxy)), asyncio.timeout(25):
                try:
                    yield
                finally:
                    self.is_over = True

    def read(self, space, argv):
        while not self.is_over:
            time.sleep(0.0002)  # lets the threads of blocking clients run
            space.meter.add(64)
        return [b"done"]

    async def until_reads(self, count):
        await until(lambda: len(self.node.replica.long_reads.queue.orders()) == count)

    @contextlib.asynccontextmanager
    async def sending(self, data, through_proxy=False):
        reader, writer = await asyncio.open_connection(
            *parse_address(self.proxy if through_proxy else self.address)
        )
        with contextlib.closing(writer):
            writer.write(data)
            yield reader, writer


@pytest.fixture
def scene(tmp_path, monkeypatch):
    scene = Scene(tmp_path)
    monkeypatch.setitem(READS, b"HVALS", (scene.read, 2, 2))
    return scene


def in_scene(test):
    async def run(scene, **parameters):
        async with scene.running():
            await test(scene, **parameters)

    return functools.wraps(test)(lambda **given: asyncio.run(run(**given)))


PAUSING = b"HVALS h\r\nKEYS *\r\nPING\r\n"
"""The node stops reading until it has answered KEYS."""


@pytest.mark.parametrize("through_proxy", [False, True])
@in_scene
async def test_a_reset_stops_a_read_behind_which_reading_is_paused(scene, through_proxy):
    async with scene.sending(PAUSING, through_proxy) as (_, writer):
        await scene.until_reads(1)
        writer.get_extra_info("socket").setsockopt(
            socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
        )
    await scene.until_reads(0)


@pytest.mark.parametrize(("data", "through_proxy"), [(PAUSING, False), (b"HVALS h\r\nPING\r\n", True)])
@in_scene
async def test_a_half_closed_read_gives_way_to_another(scene, data, through_proxy):
    async with scene.sending(b"HVALS h\r\n"), scene.sending(data, through_proxy) as (reader, writer):
        await scene.until_reads(2)
        writer.write_eof()
        replies = await reader.read()
        assert replies.startswith(b"-TRYAGAIN the client has closed")
        assert replies.endswith(b"+PONG\r\n")
        assert scene.node.replica.long_reads.queue.counts().abandoned == 1


@pytest.mark.parametrize("through_proxy", [False, True])
@in_scene
async def test_a_half_closed_read_that_is_alone_gets_its_reply(scene, through_proxy):
    async with scene.sending(b"HVALS h\r\n", through_proxy) as (reader, writer):
        writer.write_eof()
        await scene.until_reads(1)
        await asyncio.sleep(0.8)
        scene.is_over = True
        assert await reader.read() == b"*1\r\n$4\r\ndone\r\n"


@in_scene
async def test_a_read_of_the_dashboard_lasts_as_long_as_its_http_client(scene):
    gone = asyncio.Event()
    ends = ("127.0.0.1", 1), ("127.0.0.1", 2)
    async with scene.sending(b"HVALS h\r\n"):
        client = in_process.InProcessClient(scene.node.registry, (b"default", 0), ends)
        running = asyncio.create_task(client.run([[b"HVALS", b"h"]], gone.is_set))
        await scene.until_reads(2)
        await asyncio.sleep(0.4)
        assert not running.done()
        gone.set()
        assert (await running).startswith(b"-TRYAGAIN")


@in_scene
async def test_a_cancelled_read_stops_and_the_calls_around_it_run_once(scene):
    async with Clerk(scene.address, options=PATIENT) as clerk:
        await clerk.put("n", 0)
        before = asyncio.create_task(clerk.hgetall("h"))
        read = asyncio.create_task(clerk.hvals("h"))
        await scene.until_reads(1)
        behind = asyncio.gather(*[clerk.increment("n") for _ in range(3)])
        await asyncio.sleep(0.05)
        read.cancel()
        assert (await before, await behind) == ({}, [1, 2, 3])
        await scene.until_reads(0)
        assert await clerk.get("n") == b"3"


@pytest.mark.parametrize("is_clerk", [True, False])
@in_scene
async def test_a_read_stops_when_its_blocking_call_times_out(scene, is_clerk):
    if is_clerk:
        client = BlockingClerk(scene.address, timeout=1, options=PATIENT)
    else:
        client = balsadb.redis.Redis(*parse_address(scene.address), socket_timeout=1)
    with client:
        while not (scene.node.replica.long_reads.queue.counts().abandoned):  # a busy machine may send nothing
            with pytest.raises(NotApplied):
                await asyncio.to_thread(client.hvals, "h")
            await scene.until_reads(0)


@in_scene
async def test_a_cancelled_read_of_redis_py_stops(scene):
    async with balsadb.redis.asyncio.Redis.from_url(f"redis://{scene.address}") as client:
        read = asyncio.create_task(client.hvals("h"))
        await scene.until_reads(1)
        read.cancel()
        await scene.until_reads(0)


@pytest.mark.parametrize("way", ["node", "proxy", "library"])
@in_scene
async def test_a_watched_transaction_that_only_reads_is_a_long_read(scene, way):
    kind = balsadb.redis.asyncio.Redis if way == "library" else redis.asyncio.Redis
    url = f"redis://{scene.proxy if way == 'proxy' else scene.address}/1"
    async with kind.from_url(url, socket_timeout=20) as client, client.pipeline() as pipeline:
        await client.set("a", 1)
        await pipeline.watch("a")
        pipeline.multi()
        running = asyncio.create_task(pipeline.hvals("h").get("a").xread({"s": 0}).execute())
        await scene.until_reads(1)
        await client.set("b", 2)
        scene.is_over = True
        assert (await running)[:2] == [[b"done"], b"1"]
        await pipeline.watch("a")
        await client.set("a", 3)
        pipeline.multi()
        with pytest.raises(redis.WatchError):
            await pipeline.hvals("h").execute()


@in_scene
async def test_a_transaction_between_writes_is_a_long_read_at_its_place(scene):
    data = b"SET a 1\r\nMULTI\r\nHVALS h\r\nGET a\r\nEXEC\r\nINCR a\r\nQUIT\r\n"
    async with scene.sending(data) as (reader, _):
        await scene.until_reads(1)
        scene.is_over = True
        assert (await reader.read()).endswith(b"*2\r\n*1\r\n$4\r\ndone\r\n$1\r\n1\r\n:2\r\n+OK\r\n")


@in_scene
async def test_a_transaction_of_the_clerk_that_only_reads_is_a_long_read(scene):
    async with Clerk(scene.address) as clerk:
        running = asyncio.create_task(clerk.transaction().hvals("h").get("a").run())
        await scene.until_reads(1)
        scene.is_over = True
        assert await running == [[b"done"], None]


async def hold_with_tasks(address, options):
    async with Clerk(address, timeout=None, options=options) as clerk:
        queue = clerk.queue("jobs", visibility=2)
        await queue.put("job")
        async with await queue.get(), clerk.lock("lock", ttl=2):
            read = asyncio.create_task(clerk.hvals("h"))
            await asyncio.sleep(0.1)  # the release waits behind the read
        return await read, await clerk.increment("n")


def hold_with_threads(address, options):
    with BlockingClerk(address, timeout=None, options=options) as clerk:
        queue = clerk.queue("jobs", visibility=2)
        queue.put("job")
        with queue.get(), clerk.lock("lock", ttl=2):
            return clerk.hvals("h"), clerk.increment("n")


@pytest.mark.parametrize("is_async", [True, False])
@in_scene
async def test_a_long_read_costs_its_clerk_no_lock_job_or_write(scene, is_async):
    given = scene.address, ClerkOptions(heartbeat_timeout=10, session_ttl=2)
    holding = asyncio.create_task(
        hold_with_tasks(*given) if is_async else asyncio.to_thread(hold_with_threads, *given)
    )
    await scene.until_reads(1)
    await asyncio.sleep(3)
    async with Clerk(scene.address) as other:
        assert await other.lock("lock").locked()
        assert await other.queue("jobs").get(timeout=0) is None
    scene.is_over = True
    assert await holding == ([b"done"], 1)


@in_scene
async def test_a_lease_is_renewed_although_no_further_client_is_admitted(scene):
    async with (
        Clerk(scene.address, options=ClerkOptions(connect_timeout=0.2)) as clerk,
        clerk.lock("a") as lock,
    ):
        scene.node.registry.clients_max = 1
        await lock.extend()
        assert scene.node.registry.connections_refused
