"""A program that gives up each call sooner than a node counts as silent still leaves a frozen node."""

import asyncio
import contextlib
import signal
from functools import partial

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

import balsadb.redis
import balsadb.redis.asyncio
from balsadb import BlockingClerk, Clerk
from balsadb.client import front
from balsadb.errors import ClientError
from balsadb.redis import sockets
from balsadb.testing import LocalCluster
from installed import require_package
from kit.waiting import wait_until
from local_proxy import local_proxy

pytestmark = [pytest.mark.slow, pytest.mark.extra]

SECONDS = 0.3


class Alarm(Exception):
    pass


def with_alarm(call):
    def ring(*_):
        raise Alarm

    handler = signal.signal(signal.SIGALRM, ring)
    timer = signal.setitimer(signal.ITIMER_REAL, SECONDS)
    try:
        return call()
    finally:
        try:
            signal.setitimer(signal.ITIMER_REAL, *timer)
        finally:
            signal.signal(signal.SIGALRM, handler)


def with_cancellation(stack, call, close):
    runner = stack.enter_context(asyncio.Runner())
    stack.callback(lambda: runner.run(close()))
    return lambda: runner.run(asyncio.wait_for(call(), SECONDS))


def clerk(stack, url):
    client = Clerk(url)
    return with_cancellation(stack, partial(client.exists, "k"), client.close)


def clerk_that_pops(stack, url):
    client = Clerk(url)
    return with_cancellation(stack, partial(client.blmove, "k", "k", 5), client.close)


def blocking_clerk(stack, url):
    return partial(with_alarm, partial(stack.enter_context(BlockingClerk(url)).exists, "k"))


def blocking_clerk_that_pops(stack, url):
    return partial(with_alarm, partial(stack.enter_context(BlockingClerk(url)).blmove, "k", "k", 5))


def clerk_for_each_call(stack, url):
    async def call():
        async with Clerk(url) as client:
            return await client.exists("k")

    return lambda: asyncio.run(asyncio.wait_for(call(), SECONDS))


def blocking_clerk_for_each_call(stack, url):
    def call():
        with BlockingClerk(url, timeout=SECONDS) as client:
            return client.exists("k")

    return call


def async_redis(stack, url):
    client = balsadb.redis.asyncio.from_url(url)
    return with_cancellation(stack, partial(client.exists, "k"), client.aclose)


def sync_redis(stack, url):
    return partial(with_alarm, partial(stack.enter_context(balsadb.redis.Redis.from_url(url)).exists, "k"))


def redis_for_each_call(stack, url):
    def call():
        with balsadb.redis.Redis.from_url(url, socket_timeout=SECONDS) as client:
            return client.exists("k")

    return call


def django_cache(stack, url):
    require_package("django")
    from balsadb.django import Cache

    return partial(with_alarm, partial(Cache(url, {"KEY_FUNCTION": lambda key, *_: key}).has_key, "k"))


def proxy(stack, url):
    port = stack.enter_context(local_proxy(url.removeprefix("balsadb://").split(","))).port
    client = stack.enter_context(redis.Redis(port=port, socket_timeout=SECONDS, retry=Retry(NoBackoff(), 0)))
    return partial(client.blmove, "k", "k", 5)


@pytest.fixture(scope="module")
def cluster():
    with LocalCluster(3) as cluster:
        with BlockingClerk(cluster.servers, timeout=60) as client:
            client.rpush("k", "v")
        yield cluster


@pytest.mark.parametrize(
    "program",
    [
        clerk,
        clerk_that_pops,
        blocking_clerk,
        blocking_clerk_that_pops,
        clerk_for_each_call,
        blocking_clerk_for_each_call,
        async_redis,
        sync_redis,
        redis_for_each_call,
        django_cache,
        proxy,
    ],
)
def test_calls_succeed_again_while_the_leader_is_frozen(cluster, program, monkeypatch):
    def succeeds():
        with contextlib.suppress(Alarm, TimeoutError, ClientError, redis.RedisError):
            return call()

    monkeypatch.setattr(sockets, "topologies", {})
    monkeypatch.setattr(front._UNANSWERED, "waits", {})
    leader = cluster.wait_leader()
    servers = sorted(cluster.servers, key=lambda server: server != cluster.nodes[leader].client_address)
    with contextlib.ExitStack() as stack:
        call = program(stack, "balsadb://" + ",".join(servers))
        wait_until(succeeds, 60, "a call succeeds")
        cluster.pause(leader)
        stack.callback(cluster.resume, leader)
        wait_until(succeeds, 60, "a call succeeds without the frozen node")
