"""Celery and kombu in outages that outlast their timeouts and sessions."""

from __future__ import annotations

import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path

import pytest
import redis

from balsadb import NotApplied, OutcomeUnknown
from balsadb.client import ClerkOptions
from balsadb.client.core.session import Session
from balsadb.client.core.shard import session_keeper
from balsadb.redis import sockets
from balsadb.testing import LocalCluster
from installed import require_package
from kit.waiting import wait_until
from kit.workers import Worker, noted_runs
from redis_py.test_lost_replies import Forgetful

pytestmark = [pytest.mark.slow, pytest.mark.extra]

TIMEOUT = 2
OUTAGE = 3.5
CELERY = sys.executable, "-m", "celery", "-A", "outage_tasks"


class Network(Forgetful):
    """After it has lost a reply, it takes no connection until it is healed."""

    def admits(self):
        return not self.lost

    def heal_later(self):
        wait_until(lambda: self.lost, 60, "a lost reply")
        time.sleep(OUTAGE)
        self.lost = 0

    @contextmanager
    def failing_at(self, word):
        self.losing = word
        healer = threading.Thread(target=self.heal_later)
        healer.start()
        try:
            yield
        finally:
            healer.join()
        assert not self.losing


@pytest.fixture(scope="module")
def node():
    require_package("celery")
    import balsadb.redis.celery  # noqa: F401

    with LocalCluster(nodes=1) as node:
        yield node


@pytest.fixture
def direct(node):
    with redis.Redis.from_url(f"redis://{node.servers[0]}") as client:
        yield client
        client.config_set("maxmemory", 0)


@pytest.fixture
def network(node, monkeypatch):
    options = partial(ClerkOptions, discover=False, prefer_leader=False, session_ttl=1.0)
    monkeypatch.setattr(sockets, "ClerkOptions", options)
    with Network(node.servers[0]) as network:
        yield network


@pytest.fixture
def name():
    return uuid.uuid4().hex


@contextmanager
def frozen(node):
    node.pause(1)
    try:
        yield
    finally:
        node.resume(1)


@contextmanager
def application(address, timeout=TIMEOUT):
    from celery import Celery

    app = Celery(broker=f"balsadb://{address}", backend=f"balsadb://{address}", set_as_current=False)
    app.conf.broker_transport_options = {"socket_timeout": timeout}
    try:
        yield app
    finally:
        app.backend.result_consumer.subscribed_to.clear()  # or a result would reconnect as it is freed
        app.backend.result_consumer.stop()
        app.backend.client.connection_pool.disconnect()
        app.close()


def connect(address):
    import kombu

    return kombu.Connection(f"balsadb://{address}", transport_options={"socket_timeout": TIMEOUT})


# ---------------------------------------------------------------------- senders


def test_a_send_whose_reply_is_lost_is_not_repeated_and_says_so(network, direct, name):
    from kombu.exceptions import OperationalError

    with application(network.address) as app, network.failing_at(b"LPUSH"):
        with pytest.raises(OperationalError) as caught:
            app.send_task("note", queue=name, retry_policy={"max_retries": 50})
        assert isinstance(caught.value.__cause__, OutcomeUnknown)
    assert direct.llen(name) == 1


@pytest.mark.patches
def test_the_session_of_a_sender_outlasts_its_default_timeout(node, name, monkeypatch):
    import kombu

    ttls = []
    monkeypatch.setattr(session_keeper, "Session", lambda nonce, ttl: ttls.append(ttl) or Session(nonce, ttl))
    with kombu.Connection(f"balsadb://{node.servers[0]}") as connection:
        connection.Producer().publish("hello", name)
        assert min(ttls) >= 2 * connection.default_channel.socket_timeout


def test_a_sender_that_retries_forever_reaches_each_queue_once(network, direct, name):
    import kombu

    exchange = kombu.Exchange(name)
    queues = [kombu.Queue(name + letter, exchange, "key") for letter in "ab"]
    with connect(network.address) as connection, network.failing_at(b"LPUSH"):
        connection.Producer().publish("hello", "key", exchange=exchange, declare=queues, retry=True)
    assert [direct.llen(queue.name) for queue in queues] == [1, 1]


def test_a_message_that_one_queue_refuses_is_not_repeated_in_the_other(network, direct, name, monkeypatch):
    import kombu

    direct.set(name + "b", "no list")
    with connect(network.address) as connection:
        monkeypatch.setattr(connection.transport.Channel, "_lookup", lambda *_: [name + "a", name + "b"])
        producer = connection.Producer(exchange=kombu.Exchange(name))
        with pytest.raises(kombu.exceptions.OperationalError, match=f"is in {name}a"):
            connection.ensure(producer, producer.publish, max_retries=3)("hello")
    assert direct.llen(name + "a") == 1


def test_a_group_that_is_sent_in_part_says_so(node, direct, name):
    from celery import group
    from kombu.exceptions import OperationalError

    direct.set(name + "b", "no list")
    with application(node.servers[0]) as app, pytest.raises(OperationalError) as caught:
        group([app.signature("note", queue=name + letter) for letter in "ab"], app=app).delay()
    assert isinstance(caught.value.__cause__, OutcomeUnknown)
    assert direct.llen(name + "a") == 1


@pytest.mark.parametrize("rule", ["~* -eval", "~* -zadd", "~{name}*"])
def test_a_user_who_may_not_write_receipts_still_sends(network, direct, name, rule):
    direct.execute_command("ACL SETUSER few reset on >secret +@all", *rule.format(name=name).split())
    with connect(f"few:secret@{network.address}") as connection:
        connection.Producer().publish("hello", name, retry=True)
    assert direct.llen(name) == 1


@contextmanager
def finished_soon(app, task):
    """Store the result 7 as a worker does. The thread must end before the node, or it waits forever."""
    storing = threading.Timer(0.3, app.backend.mark_as_done, [task.id, 7])
    storing.start()
    try:
        yield
    finally:
        storing.join()


@pytest.mark.alone
@pytest.mark.parametrize("what", ["first", "later", "chord"])
def test_a_send_with_a_result_backend_takes_one_timeout(name, node, what):
    from celery import chord
    from kombu.exceptions import OperationalError

    timeout = 4
    with application(node.servers[0], timeout) as app:
        task = app.signature("note", queue=name)
        results = [] if what == "first" else [task.delay() for _ in range(20)]
        node.kill()
        try:
            begun = time.monotonic()
            with pytest.raises((OperationalError, NotApplied)) as caught:
                (chord([task], task.clone(), app=app) if what == "chord" else task).delay()
            results.clear()  # each unsubscribes
            assert time.monotonic() - begun < 2.5 * timeout
            assert isinstance(caught.value.__cause__ or caught.value, NotApplied)
        finally:
            node.start()
            node.wait_ready()
        result = app.send_task("note", queue=name)
        with finished_soon(app, result):
            assert result.get(timeout=30) == 7


@pytest.mark.parametrize(
    "what", ["task", *(pytest.param(one, marks=pytest.mark.long) for one in ("chain", "group"))]
)
@pytest.mark.parametrize("moment", ["before", pytest.param("during", marks=pytest.mark.long)])
def test_the_wait_for_a_result_ends_at_its_timeout_and_can_be_resumed(node, name, what, moment):
    from celery import exceptions

    with application(node.servers[0], 60) as app:
        task = app.send_task("note", queue=name)
        task.parent = app.send_task("note", queue=name) if what == "chain" else None
        result = app.GroupResult(name, [task]) if what == "group" else task
        if moment == "before":
            node.pause(1)
        begun = time.monotonic()
        try:
            with pytest.raises(exceptions.TimeoutError):
                result.get(timeout=TIMEOUT, on_interval=lambda *_: node.pause(1))
            assert time.monotonic() - begun < 30  # a read has 120 s
        finally:
            node.resume(1)
        with finished_soon(app, task):
            assert result.get(timeout=30) == ([7] if what == "group" else 7)


def test_a_worker_waits_for_a_cluster_that_it_has_never_reached(node, direct, name, monkeypatch):
    from balsadb.redis.kombu.timeouts import Waiting, setting, waiting

    monkeypatch.setattr(sockets, "topologies", {})

    def send():
        with setting(waiting, Waiting()), connect(node.servers[0]) as connection:
            connection.transport_options["max_retries"] = 0
            connection.Producer().publish("hello", name)

    node.kill()
    with ThreadPoolExecutor() as pool:
        sent = pool.submit(send)
        time.sleep(0.5)
        node.start()
        sent.result()
    assert direct.llen(name) == 1


def test_a_send_turns_to_the_next_broker_if_nothing_was_done(network, node, direct, name):
    network.lost = 1
    with connect(f"{network.address};balsadb://{node.servers[0]}") as connection:
        connection.Producer().publish("hello", name, retry=True)
    assert direct.llen(name) == 1


def test_old_receipts_are_dropped_only_while_there_are_many(direct, name):
    from balsadb.redis.kombu.receipts import KEPT, KEY, Receipt, microseconds

    direct.zadd(name + KEY, dict.fromkeys(map(str, range(KEPT)), 1))
    sizes = []
    for sender in "ab":
        Receipt(sender, microseconds(), microseconds()).push(direct, name, "queue", "hello", False)
        sizes.append(direct.zcard(name + KEY))
    assert sizes == [KEPT + 1, KEPT]


@pytest.mark.parametrize(("delay", "bodies"), [(60, 1), (0, 2)])
def test_delayed_parts_send_one_body_but_a_chord_may_run_again(network, direct, name, delay, bodies):
    from balsadb.redis.kombu.receipts import chord_part, microseconds
    from balsadb.redis.kombu.timeouts import setting

    with connect(network.address) as connection:
        for _ in range(2):
            with setting(chord_part, microseconds() - delay * 10**6):
                connection.Producer().publish("body", name, retry=True, correlation_id=name)
    assert direct.llen(name) == bodies


# ---------------------------------------------------------------------- workers


def take_as_worker(connection, name, count):
    from balsadb.redis.kombu.timeouts import Waiting, setting, waiting

    for number in range(count):
        connection.Producer().publish(number, name)
    with setting(waiting, Waiting()):
        return [connection.default_channel.basic_get(name) for _ in range(count)]


@pytest.mark.parametrize(("count", "seconds"), [(30, 0.5), (3, OUTAGE), (30, OUTAGE)])
def test_tasks_settle_their_own_messages_in_an_outage_as_with_gevent(node, direct, name, count, seconds):
    with connect(node.servers[0]) as connection, ThreadPoolExecutor(count) as pool:
        messages = take_as_worker(connection, name, count)
        with frozen(node):
            calls = [pool.submit((one.ack, one.reject, one.requeue)[one.payload % 3]) for one in messages]
            time.sleep(seconds)
        for call in calls:
            call.result()
        assert not any(direct.hmget("unacked", [one.delivery_tag for one in messages]))
    assert direct.llen(name) == count // 3


def test_a_requeue_that_loses_its_reply_and_its_session_happens_once(network, direct, name):
    with connect(network.address) as connection:
        (message,) = take_as_worker(connection, name, 1)
        with network.failing_at(b"sha1hex"):
            message.requeue()
    assert direct.llen(name) == 1


class Shop:
    """A worker behind a `Network`, and an application that bypasses it."""

    def __init__(self, node, directory, pool):
        self.directory = directory
        self.cleanup = ExitStack()
        self.network = self.cleanup.enter_context(Network(node.servers[0]))
        self.app = self.cleanup.enter_context(application(node.servers[0], 60))
        variables = {"TASKS_URL": f"balsadb://{self.network.address}", "TASKS_DIRECTORY": str(directory)}
        self.start = partial(Worker, variables=variables, cwd=Path(__file__).parent)
        command = [*CELERY, "worker", "-c", "5", "-P", pool, "--without-mingle"]
        self.worker = self.cleanup.enter_context(self.start(command))

    def close(self):
        self.cleanup.close()

    def answers_ping(self):
        """Ask from another process, since kombu's global pool would keep a connection to the cluster."""
        with self.start([*CELERY, "inspect", "ping"]) as asking:
            return asking.wait(300) == 0

    def runs(self, name):
        return noted_runs(self.directory / "runs").count(name)

    def begin(self, name, kind):
        """Start a task that has a successor of this kind, and return its result."""
        from celery import chord

        first = self.app.signature("hold", [name, kind])
        second = self.app.signature("note", [f"{name} next"], immutable=True)
        if kind == "chord":
            result = chord([first], second, app=self.app).delay()
        elif kind == "chain":
            result = (first | second).delay()
        else:
            result = first.apply_async(link=second if kind == "callback" else None)
        wait_until(lambda: self.runs(name), 90, "the start of the task")
        return result

    def release(self, *names):
        for name in names:
            (self.directory / name).touch()

    def drain(self, direct):
        wait_until(lambda: not direct.exists("celery", "unacked"), 60, "an empty queue")
        assert self.worker.status is None


@pytest.fixture(scope="module", params=["threads", pytest.param("prefork", marks=pytest.mark.long)])
def shop(node, tmp_path_factory, request):
    with closing(Shop(node, tmp_path_factory.mktemp("shop"), request.param)) as shop:
        yield shop


KINDS = "chain", "callback", "chord", "retry", "send"


@pytest.mark.parametrize("outage", ["frozen", "full", pytest.param("killed", marks=pytest.mark.long)])
def test_a_worker_sends_each_successor_once_and_stores_each_result(shop, node, direct, name, outage):
    results = {name + kind: shop.begin(name + kind, kind) for kind in KINDS}
    begin, end = {
        "frozen": (partial(node.pause, 1), partial(node.resume, 1)),
        "full": (partial(direct.config_set, "maxmemory", 1), partial(direct.config_set, "maxmemory", 0)),
        "killed": (node.kill, node.start),
    }[outage]
    begin()
    try:
        shop.release(*results)
        time.sleep(OUTAGE)
        if outage == "full":  # a task's own code gets the error, as any program does
            wait_until(lambda: shop.runs(f"{name}send refused"), 60, "the refusal")
            del results[f"{name}send"]
    finally:
        end()
    for result in results.values():
        result.get(timeout=60)
    shop.drain(direct)
    assert {one: (shop.runs(one), shop.runs(f"{one} next")) for one in results} == dict.fromkeys(
        results, (1, 1)
    )


@pytest.mark.parametrize(
    ("kind", "word"),
    [
        ("chain", b"_kombu.receipts"),
        ("chain", b"cjson.decode"),  # the step that takes the successor
        pytest.param("retry", b"_kombu.receipts", marks=pytest.mark.long),
        pytest.param("chord", b"_kombu.receipts", marks=pytest.mark.long),
        pytest.param("chord", b".j\r\n", marks=pytest.mark.long),
        pytest.param("chain", b"HDEL", marks=pytest.mark.long),
    ],
)
def test_a_worker_that_loses_a_reply_and_its_session_runs_the_successor_once(shop, direct, name, kind, word):
    result = shop.begin(name, kind)
    with shop.network.failing_at(word):
        shop.release(name)
    result.get(timeout=60)
    shop.drain(direct)
    assert (shop.runs(name), shop.runs(f"{name} next")) == (1, 1)


@pytest.mark.long
def test_a_worker_that_waits_for_its_cluster_can_be_stopped(tmp_path, node):
    with LocalCluster(nodes=1) as own, closing(Shop(own, tmp_path, "prefork")) as shop:
        shop.app.send_task("note", ["ready"]).get(timeout=90)
        with frozen(own):
            time.sleep(OUTAGE)
            shop.worker.terminate()
            assert shop.worker.wait(60) is not None


def test_a_green_worker_answers_remote_control_after_an_outage(tmp_path, node, monkeypatch):
    monkeypatch.setenv("TASKS_GREEN", "1")
    with LocalCluster(nodes=1) as own, closing(Shop(own, tmp_path, "threads")) as shop:
        wait_until(shop.answers_ping, 90, "the worker's first answer")
        with frozen(own):
            time.sleep(2 * OUTAGE)
        wait_until(shop.answers_ping, 60, "an answer after the outage")
