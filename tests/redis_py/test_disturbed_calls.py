"""Calls that the program itself disturbs, and logins that an outage refuses."""

import asyncio
import contextvars
import gc
import signal
import threading
import time

import pytest
import redis

from balsadb.redis import Connection, NotApplied, Redis
from balsadb.redis import asyncio as twin
from installed import require_package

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


def changes_its_context(function):
    """Tell whether a function sets a variable, even briefly. In a finalizer that can crash Python 3.11."""
    context = contextvars.Context()
    context.run(contextvars.ContextVar("own").set, 1)
    (variables,) = gc.get_referents(context)
    context.run(function)
    return gc.get_referents(context)[0] is not variables


def test_a_finalizer_may_connect_and_disconnect(url):
    variable = contextvars.ContextVar("other")
    assert changes_its_context(lambda: variable.reset(variable.set(1)))
    with Redis.from_url(url) as client:
        assert not changes_its_context(lambda: (client.ping(), client.quit(), client.ping()))


def test_a_result_of_celery_may_be_garbage_collected(url):
    require_package("celery")
    from celery import Celery

    import balsadb.redis.celery  # noqa: F401

    consumer = Celery(backend=url, set_as_current=False).backend.result_consumer
    assert not changes_its_context(lambda: consumer.cancel_for("task"))


def test_a_login_that_an_outage_refuses_is_a_connection_error(monkeypatch):
    async def refuse(*_):
        error = redis.ResponseError("no leader")
        error.said = "CLUSTERDOWN no leader"
        raise error

    monkeypatch.setattr(Connection, "_dial", refuse)
    with Redis("127.0.0.1:1", socket_timeout=0.2) as client, pytest.raises(NotApplied, match="no leader"):
        client.get("k")
