"""`get()` finds a result that was published before a node had its subscription."""

from __future__ import annotations

import subprocess
import sys

import pytest
import redis

from installed import require_package

pytestmark = [pytest.mark.slow, pytest.mark.extra]

PROTOCOLS = [""] if redis.VERSION < (5,) else ["?protocol=2", "?protocol=3"]
PATIENCE_SECONDS = 30


@pytest.fixture(params=PROTOCOLS)
def app(request, url):
    """An application that has waited for a result before, and now has no subscription."""
    require_package("celery")
    from celery import Celery

    import balsadb.redis.celery  # noqa: F401

    with Celery(broker=url, backend=f"{url}/1{request.param}", set_as_current=False) as app:
        first = app.send_task("job")
        assert first.get(timeout=PATIENCE_SECONDS, on_interval=finisher(app, first)) == 7
        messages = app.backend.result_consumer._pubsub
        while messages.subscribed:
            messages.get_message(timeout=0.1)
        yield app
        # A result unsubscribes as it is freed, and after a failed test would retry at nodes that are gone.
        app.backend.result_consumer.subscribed_to.clear()
        app.backend.result_consumer.stop()
        app.backend.result_consumer._pubsub = None
        app.backend.client.connection_pool.disconnect()


def finisher(app, *results, then=lambda: None):
    """Return a callback for `on_interval` that ends the tasks, after the caller's look at their keys."""
    left = list(results)

    def finish():
        if left:
            while left:
                app.backend.store_result(left.pop().id, 7, "SUCCESS")
            then()

    return finish


@pytest.fixture
def held_back(app, monkeypatch):
    """What the subscriber writes reaches its node only when this is called, as if that node were slow."""
    connection = app.backend.result_consumer._pubsub.connection
    held = bytearray()
    monkeypatch.setattr(connection, "_write", lambda data, seconds: held.extend(data) or len(data))

    def release(is_lost):
        monkeypatch.undo()
        connection._shut_down() if is_lost else connection._sock.sendall(held)

    return release


@pytest.mark.parametrize("is_lost", [True, False], ids=["lost", "late"])
def test_a_result_arrives_whose_subscription_is_lost_or_late(app, held_back, is_lost):
    result = app.send_task("job")
    finish = finisher(app, result, then=lambda: held_back(is_lost))
    assert result.get(timeout=PATIENCE_SECONDS, on_interval=finish) == 7


@pytest.mark.parametrize("is_lost", [True, False], ids=["lost", "late"])
def test_the_results_of_a_group_arrive_too(app, held_back, is_lost):
    result = app.GroupResult("group", [app.send_task("job")])
    finish = finisher(app, *result.results, then=lambda: held_back(is_lost))
    assert result.get(timeout=PATIENCE_SECONDS, on_interval=finish) == [7]


def test_the_second_look_repeats_no_progress_report(app):
    app.backend.store_result("slow", 1, "PROGRESS")
    consumer = app.backend.result_consumer
    seen = []
    consumer.on_message = seen.append
    consumer.consume_from("slow")
    while not consumer._second_looks:
        consumer._pubsub.get_message(timeout=0.1)
    while consumer._second_looks:
        consumer.drain_events(timeout=0.1)
    assert seen == []


def test_unread_results_do_not_pile_up_and_a_kept_one_still_arrives(app, monkeypatch):
    monkeypatch.setattr("balsadb.redis.celery.UNREAD_MAX", 10)
    consumer = app.backend.result_consumer
    early = app.send_task("job")
    late = app.send_task("job")
    app.backend.store_result(early.id, 7, "SUCCESS")
    for number in range(100):
        consumer.consume_from(str(number))
        consumer.cancel_for(str(number))
    assert len(consumer._pubsub.channels) <= 10
    assert len(consumer._pubsub.connection._conversation._inbox.frames) <= 20
    assert early.get(timeout=PATIENCE_SECONDS) == 7
    assert late.get(timeout=PATIENCE_SECONDS, on_interval=finisher(app, late)) == 7


SENDER = """
import sys
import balsadb.redis.celery
from celery import Celery, chord

app = Celery(broker=sys.argv[1], backend=sys.argv[1])
results = [chord([app.signature("job")], app.signature("job")).delay() for _ in range(3)]
"""


def test_a_program_with_unread_results_exits_quietly(url):
    require_package("celery")
    assert subprocess.check_output([sys.executable, "-c", SENDER, url], stderr=subprocess.STDOUT) == b""
