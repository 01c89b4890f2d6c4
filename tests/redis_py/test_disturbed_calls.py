"""Calls that the program itself disturbs, and logins that an outage refuses."""

import asyncio
import signal
import threading
import time

import pytest
import redis

from balsadb.redis import Connection, NotApplied, Redis
from balsadb.redis import asyncio as twin

pytestmark = pytest.mark.slow


def test_a_signal_handler_may_close_a_subscriber_and_then_write(url):
    def clean_up(*_):
        subscriber.close()
        client.incr("cleaned")
        raise SystemExit

    with Redis.from_url(url) as client, client.pubsub() as subscriber:
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=30)
        before = signal.signal(signal.SIGUSR1, clean_up)
        timer = threading.Timer(0.3, signal.pthread_kill, [threading.get_ident(), signal.SIGUSR1])
        try:
            with pytest.raises(SystemExit):  # noqa: PT012
                timer.start()
                next(subscriber.listen())
        finally:
            timer.join()
            signal.signal(signal.SIGUSR1, before)
        assert client.get("cleaned") == b"1"


@pytest.mark.extra
def test_a_pop_outlasts_a_blocked_event_loop(url):
    def push_and_block():
        with Redis.from_url(url) as other:
            other.rpush("jobs", "job")
        time.sleep(9)

    async def pop():
        async with twin.Redis.from_url(url, socket_timeout=4) as client:
            popping = asyncio.create_task(client.blpop("jobs", 4))
            await asyncio.sleep(0.5)
            push_and_block()
            (result,) = await asyncio.gather(popping, return_exceptions=True)
            return result, await client.llen("jobs")

    result, left = asyncio.run(pop())
    assert left == 1 or list(result) == [b"jobs", b"job"]


def test_a_login_that_an_outage_refuses_is_a_connection_error(monkeypatch):
    async def refuse(*_):
        error = redis.ResponseError("no leader")
        error.said = "CLUSTERDOWN no leader"
        raise error

    monkeypatch.setattr(Connection, "_dial", refuse)
    with Redis("127.0.0.1:1", socket_timeout=0.2) as client, pytest.raises(NotApplied, match="no leader"):
        client.get("k")
