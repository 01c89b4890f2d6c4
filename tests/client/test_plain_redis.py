"""At a plain Redis, each of our clients says at once that it needs BalsaDB."""

import asyncio

import pytest
import redis

import balsadb.redis.asyncio
from balsadb import BlockingClerk, Clerk, ClerkOptions, CommandError
from installed import require_package
from kit.waiting import wait_until
from local_proxy import local_proxy
from proxy.wire import Wire
from real_redis import real_redis

pytestmark = pytest.mark.slow
NEEDS = "needs a BalsaDB node"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with real_redis(tmp_path_factory.mktemp("redis")) as port:
        yield f"127.0.0.1:{port}"


@pytest.mark.parametrize(
    "options", [None, ClerkOptions(heartbeat_timeout=None)], ids=["default", "no heartbeats"]
)
def test_the_clerks(server, options):
    async def get():
        async with Clerk(server, timeout=None, options=options) as clerk:
            await clerk.get("k")

    with (
        BlockingClerk(server, timeout=None, options=options) as clerk,
        pytest.raises(CommandError, match=NEEDS),
    ):
        clerk.get("k")
    with pytest.raises(CommandError, match=f"{NEEDS}.*{server}"):
        asyncio.run(get())


def test_balsadb_redis(server):
    async def ping():
        async with balsadb.redis.asyncio.Redis.from_url(f"redis://{server}") as client:
            await client.ping()

    with (
        balsadb.redis.Redis.from_url(f"redis://{server}") as client,
        pytest.raises(redis.ResponseError, match=NEEDS),
    ):
        client.ping()
    with pytest.raises(redis.ResponseError, match=NEEDS):
        asyncio.run(ping())


@pytest.mark.parametrize("options", [{}, {"local_cache": "1mb"}], ids=str)
def test_the_cache_of_django(server, options):
    require_package("django")
    from balsadb.django import Cache

    with pytest.raises(redis.ResponseError, match=NEEDS):
        Cache([f"redis://{server}"], {"OPTIONS": options}).get("k")


def test_the_proxy(server):
    with local_proxy([server]) as proxy, Wire(proxy.port) as wire:
        wait_until(lambda: NEEDS in proxy.log.read_text())
        assert NEEDS.encode() in wire.ask("GET k")
