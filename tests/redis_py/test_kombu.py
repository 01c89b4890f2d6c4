"""Celery's messages, which kombu carries."""

from __future__ import annotations

import json
import logging
import multiprocessing
import os
import signal
import threading
import time
from contextlib import closing, contextmanager, suppress
from functools import partial
from queue import Empty

import pytest
import redis

from balsadb.redis import Redis, adapter
from installed import require_package
from kit.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extra]


@pytest.fixture
def kombu():
    require_package("kombu")
    import kombu.asynchronous

    import balsadb.redis.kombu  # noqa: F401

    return kombu


def noted(url) -> int:
    """Return how many messages workers have and did not acknowledge."""
    with Redis.from_url(url) as client:
        indexed, records = client.pipeline().zcard("unacked_index").hlen("unacked").execute()
    assert indexed == records
    return records


def test_what_a_worker_has_taken_is_noted_until_it_is_acknowledged(kombu, url):
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("noted")
        for number in range(3):
            queue.put(number)
        taken = [queue.get(timeout=10) for _ in range(3)]
        with pytest.raises(queue.Empty):
            queue.get(timeout=0.1)
        assert noted(url) == 3
        for message in taken:
            message.ack()
        with pytest.raises(queue.Empty):
            queue.get(timeout=0.1)
        assert noted(url) == 0
        queue.close()


def test_a_worker_that_wants_no_notes_makes_none(kombu, url):
    with kombu.Connection(url, transport_options={"ack_emulation": False}) as connection:
        queue = connection.SimpleQueue("unnoted")
        queue.put("message")
        message = queue.get(timeout=10)
        assert noted(url) == 0
        message.ack()
        queue.close()


def work(kombu, connection, queue: str, count: int, seconds: float = 0.0) -> list[int]:
    """Be a worker that takes so many messages, each for so long, in an event loop as Celery's have."""
    hub, found = kombu.asynchronous.Hub(), []

    def run(body, message):
        found.append(body)
        time.sleep(seconds)
        message.ack()

    connection.register_with_event_loop(hub)
    consumer = connection.Consumer([kombu.Queue(queue)], callbacks=[run])
    consumer.qos(prefetch_count=8)
    consumer.consume()
    with closing(hub):
        while len(found) < count:
            next(hub.loop)
    return found


def put(kombu, url, queue: str, bodies) -> None:
    with kombu.Connection(url) as connection, connection.SimpleQueue(queue) as simple:
        for body in bodies:
            simple.put(body)


def test_an_unreadable_message_takes_no_other_with_it(kombu, url):
    put(kombu, url, "mixed", range(20))
    with Redis.from_url(url) as client:
        client.lpush("mixed", "not JSON")
        put(kombu, url, "mixed", range(20, 30))
        with kombu.Connection(url) as connection, pytest.raises(ValueError, match="Expecting value"):
            work(kombu, connection, "mixed", 30)
    with kombu.Connection(url) as connection:
        assert work(kombu, connection, "mixed", 10) == list(range(20, 30))


def test_a_message_is_recorded_before_it_is_delivered_and_the_rest_stay_queued(kombu, url):
    put(kombu, url, "held", range(12))
    hub, seen = kombu.asynchronous.Hub(), []
    with kombu.Connection(url) as connection, Redis.from_url(url) as client:

        def keep(body, message):
            seen.append((client.hlen("unacked"), client.llen("held")))

        connection.register_with_event_loop(hub)
        consumer = connection.Consumer([kombu.Queue("held")], callbacks=[keep])
        # Celery's `worker_disable_prefetch` replaces this method.
        consumer.channel.qos.can_consume = lambda: len(seen) < 6
        consumer.consume()
        while len(seen) < 6:
            next(hub.loop)
        assert seen == [(taken, 12 - taken) for taken in range(1, 7)]
    hub.close()


@pytest.mark.parametrize("options", [{}, {"global_keyprefix": "shop:"}], ids=["plain", "prefixed"])
def test_a_worker_drains_its_queue_while_new_messages_are_refused(kombu, url, options):
    connect = partial(kombu.Connection, url, transport_options=options)
    with connect() as connection, connection.SimpleQueue("full") as queue:
        for number in range(5):
            queue.put(number)
    with Redis.from_url(url) as client:
        client.config_set("maxmemory", 1)
        try:
            with connect() as connection, connection.SimpleQueue("full") as queue:
                with pytest.raises(redis.ResponseError, match="maxmemory"):
                    queue.put("more")
                queue.get(timeout=10).requeue()
                assert queue.get(timeout=10).payload == 1  # and is requeued as the connection closes
            with connect() as connection:
                kombu.Queue("control", kombu.Exchange("control"), expires=10)(connection).declare()
                assert sorted(work(kombu, connection, "full", 5)) == list(range(5))
        finally:
            client.config_set("maxmemory", 0)


def test_a_password_stays_whole_in_the_url_of_a_connection(kombu):
    url = "balsadb://me:p%40s%2Fs@db1:7001,db2:7001/2"
    assert kombu.Connection(url).as_uri(include_password=True) == url
    assert kombu.Connection(url).as_uri() == "balsadb://me:**@db1:7001,db2:7001/2"


def test_a_worker_whose_node_dies_before_it_answers_gets_the_messages(kombu, cluster, url, monkeypatch):
    from balsadb.redis.kombu import Channel

    killed, begun, begin = [], [], Channel._brpop_start

    def kill_after(channel, *arguments):
        begin(channel, *arguments)
        begun.append(channel)
        if len(begun) == 3:
            connection = channel.client.connection
            address = f"{connection.host}:{connection.port}"
            killed.extend(id for id, node in cluster.nodes.items() if node.client_address == address)
            cluster.kill(*killed)

    monkeypatch.setattr(Channel, "_brpop_start", kill_after)
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("dying")
        for number in range(20):
            queue.put(number)
        queue.close()
        try:
            assert work(kombu, connection, "dying", 20) == list(range(20))
        finally:
            for node in killed:
                cluster.start(node)
            cluster.wait_ready()


def test_a_message_is_given_back_when_its_worker_ends_and_not_when_it_was_acknowledged(kombu, url):
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("returned")
        queue.put("done")
        queue.put("begun")
        queue.get(timeout=10).ack()
        assert queue.get(timeout=10).payload == "begun"
    assert noted(url) == 0
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("returned")
        message = queue.get(timeout=10)
        assert message.payload == "begun"
        message.ack()
        queue.close()


def test_a_message_that_is_sent_during_an_outage_is_there_once(kombu, cluster, url, monkeypatch):
    def resume():
        for node in cluster.nodes:
            cluster.resume(node)

    monkeypatch.setattr(adapter, "TIMEOUT", 0.5)  # of other calls
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("outage")
        for node in cluster.nodes:
            cluster.pause(node)
        threading.Timer(1.5, resume).start()
        queue.put("message")
        assert queue.get(timeout=10).payload == "message"
        with pytest.raises(queue.Empty):
            queue.get(block=False)
        queue.close()


def kill(*_, **__) -> None:
    os.kill(os.getpid(), signal.SIGKILL)


def die_with_a_message(kombu, url, queue, how="consume", **options) -> None:
    """Run a worker that is killed as soon as it has read a message from the socket."""

    def run() -> None:
        with kombu.Connection(url, transport_options=options) as connection:
            connection.default_channel.Message = kill
            simple = connection.SimpleQueue(queue)
            simple.get(timeout=10) if how == "consume" else simple.get_nowait()

    worker = multiprocessing.get_context("fork").Process(target=run)
    worker.start()
    worker.join(30)
    assert worker.exitcode == -signal.SIGKILL


def restore(kombu, url, **options) -> None:
    """Requeue all unacknowledged messages, as a worker does after the visibility timeout."""
    with kombu.Connection(url, transport_options={"visibility_timeout": -1, **options}) as connection:
        connection.default_channel.qos.restore_visible(num=None)


def drain(kombu, url, queue, **options) -> list:
    with kombu.Connection(url, transport_options=options) as connection:
        get = connection.default_channel.basic_get
        return list(iter(partial(get, getattr(queue, "name", queue), no_ack=True), None))


@contextmanager
def full(url, is_full=True):
    with Redis.from_url(url) as client:
        client.config_set("maxmemory", int(is_full))
        try:
            yield
        finally:
            client.config_set("maxmemory", 0)


@pytest.mark.parametrize("how", ["consume", "get"])
@pytest.mark.parametrize(("is_full", "options"), [(False, {}), (True, {"global_keyprefix": "shop:"})])
def test_a_worker_that_is_killed_as_it_gets_a_message_does_not_lose_it(kombu, url, how, is_full, options):
    with kombu.Connection(url, transport_options=options) as connection:
        connection.SimpleQueue("killed").put("é" * 10, priority=4)
    with full(url, is_full):
        die_with_a_message(kombu, url, "killed", how, **options)
        restore(kombu, url, **options)
        [message] = drain(kombu, url, "killed", **options)
    assert (message.payload, message.delivery_info["redelivered"]) == ("é" * 10, True)


def test_a_worker_that_is_killed_as_its_wait_ends_does_not_lose_the_message(kombu, cluster, url):
    def put_later():
        nodes = [redis.Redis.from_url(f"redis://{server}") for server in cluster.servers]
        wait_until(lambda: any(node.info()["blocked_clients"] for node in nodes), 10, "the worker waits")
        put(kombu, url, "idle", ["late"])

    sender = multiprocessing.get_context("fork").Process(target=put_later)
    sender.start()
    die_with_a_message(kombu, url, "idle")
    sender.join()
    restore(kombu, url)
    assert [message.payload for message in drain(kombu, url, "idle")] == ["late"]


def test_a_message_is_restored_by_a_worker_that_does_not_know_its_exchange(kombu, url):
    queue = kombu.Queue("news", kombu.Exchange("topics", "topic"), "news.#")
    with kombu.Connection(url) as connection:
        connection.Producer().publish("x", exchange=queue.exchange, routing_key="news.a", declare=[queue])
    die_with_a_message(kombu, url, queue)
    restore(kombu, url)
    assert [message.payload for message in drain(kombu, url, queue)] == ["x"]


def test_copies_of_a_message_in_two_queues_are_both_restored(kombu, url):
    queues = [kombu.Queue(name, kombu.Exchange("both"), "key") for name in ("one", "two")]
    with kombu.Connection(url) as connection:
        connection.Producer().publish("x", exchange="both", routing_key="key", declare=queues)
    for queue in queues:
        die_with_a_message(kombu, url, queue)
    restore(kombu, url)
    assert [len(drain(kombu, url, queue)) for queue in queues] == [1, 1]


@pytest.mark.parametrize("schemes", [("balsadb", "redis"), ("redis", "balsadb")], ids="-to-".join)
def test_workers_on_redis_urls_share_the_queues_and_the_records(kombu, cluster, url, schemes):
    taker, other = (url if one == "balsadb" else f"redis://{cluster.servers[0]}" for one in schemes)
    put(kombu, other, "shared", range(2))
    if taker == url:
        die_with_a_message(kombu, taker, "shared")
    else:
        with kombu.Connection(taker) as connection:
            connection.default_channel.do_restore = False
            connection.SimpleQueue("shared").get(timeout=10)
    assert noted(url) == 1
    restore(kombu, other)
    assert noted(url) == 0
    assert [message.payload for message in drain(kombu, other, "shared")] == [0, 1]


@pytest.mark.parametrize("how", ["close", "reject", "timeout"])
def test_a_message_is_requeued_at_the_first_attempt_beside_busy_workers(kombu, url, how, monkeypatch):
    put(kombu, url, "busy", ["x"])
    attempts, read = [], redis.Redis.hget

    def read_while_others_work(client, *words):
        found = read(client, *words)
        attempts.append(found)
        if len(attempts) < 5:
            with Redis.from_url(url) as other:
                other.hset("unacked", "other", "x")
                other.hdel("unacked", "other")
        return found

    monkeypatch.setattr(redis.Redis, "hget", read_while_others_work)
    with kombu.Connection(url) as connection:
        message = connection.SimpleQueue("busy").get(timeout=10)
        if how == "reject":
            message.requeue()
        elif how == "timeout":
            connection.default_channel.do_restore = False
            restore(kombu, url)
    assert (len(attempts), len(drain(kombu, url, "busy")), noted(url)) == (1, 1, 0)


@pytest.mark.parametrize(("rule", "prefix"), [("+eval", ""), ("+eval", "shop:"), ("-eval", "")])
def test_a_worker_that_stops_requeues_its_messages_in_batches(kombu, own_url, rule, prefix, monkeypatch):
    monkeypatch.setattr("balsadb.redis.kombu.unacked.BATCH", 40)
    options = {"global_keyprefix": prefix}
    as_worker = own_url.replace("//", "//worker:secret@")
    with Redis.from_url(own_url) as client:
        client.execute_command("ACL SETUSER worker reset on >secret ~* &* +@all", rule)
        with kombu.Connection(as_worker, transport_options=options) as connection:
            queue = connection.SimpleQueue("held")
            for number in range(100):
                queue.put(number)
                queue.get(timeout=10)
            before = client.info()["raft_commit_index"]
        entries = client.info()["raft_commit_index"] - before
        assert client.hlen(f"{prefix}unacked") == 0
    assert entries < 50 or rule == "-eval"
    with kombu.Connection(own_url, transport_options=options) as connection:
        queue = connection.SimpleQueue("held", no_ack=True)
        assert sorted(queue.get(timeout=10).payload for _ in range(100)) == list(range(100))
        with pytest.raises(Empty):
            queue.get_nowait()


def test_a_requeue_leaves_the_record_of_a_later_delivery_alone(kombu, url, monkeypatch):
    put(kombu, url, "again", ["x"])
    read = redis.Redis.hget

    def read_before_another_takes_it(client, *words):
        found = read(client, *words)
        monkeypatch.undo()
        die_with_a_message(kombu, url, "again")
        return found

    with kombu.Connection(url) as connection:
        message = connection.SimpleQueue("again").get(timeout=10)
        restore(kombu, url)
        monkeypatch.setattr(redis.Redis, "hget", read_before_another_takes_it)
        message.requeue()
    assert noted(url) == 1


def test_a_message_that_was_taken_but_not_delivered_is_requeued_as_its_worker_stops(kombu, url):
    put(kombu, url, "stopping", range(2))
    with kombu.Connection(url) as connection, Redis.from_url(url) as client:
        connection.Consumer([kombu.Queue("stopping")], callbacks=[lambda _, message: message.ack()]).consume()
        connection.transport.cycle.on_poll_start()
        wait_until(lambda: client.llen("stopping") == 1, 10, "a message is taken")
    assert [message.payload for message in drain(kombu, url, "stopping")] == [0, 1]
    assert noted(url) == 0


def test_priorities_come_first_and_queues_take_turns_and_no_ack_makes_no_record(kombu, url):
    found = []
    with kombu.Connection(url) as connection:
        for name, no_ack in ("a", False), ("b", True):
            for priority in 9, 0, 0:
                connection.SimpleQueue(name).put(f"{name}{priority}", priority=priority)
            callbacks = [lambda body, _: found.append(body)]
            connection.Consumer([kombu.Queue(name)], callbacks=callbacks, no_ack=no_ack).consume()
        while len(found) < 6:
            connection.drain_events(timeout=10)
        assert " ".join(found) in ("a0 b0 a0 b0 a9 b9", "b0 a0 b0 a0 b9 a9")
        assert noted(url) == 3


def test_an_idle_worker_sends_nothing_and_wakes_for_any_queue_and_priority(kombu, url, monkeypatch):
    from balsadb.redis.kombu import Channel

    found, sent, begin = [], [], Channel._brpop_start
    monkeypatch.setattr(Channel, "_brpop_start", lambda channel: sent.append(begin(channel, 600)))
    with kombu.Connection(url) as connection, kombu.Connection(url) as sender:
        queues = [kombu.Queue("first"), kombu.Queue("second")]
        connection.Consumer(queues, callbacks=[lambda body, _: found.append(body)]).consume()
        with pytest.raises(TimeoutError):
            connection.drain_events(timeout=0.5)
        sender.SimpleQueue("second").put("x", priority=9)
        connection.drain_events(timeout=2)
    assert found == ["x"]
    assert len(sent) <= 2


@pytest.mark.parametrize("body", [{"__type__": "unknown", "__value__": 1}, "not base64"], ids=str)
def test_a_message_that_only_the_script_can_read_does_not_come_back(kombu, url, body):
    properties = {"delivery_tag": "tag", "delivery_info": {}, "body_encoding": "base64"}
    with Redis.from_url(url) as client:
        client.lpush("odd", json.dumps({"body": body, "properties": properties}))
    put(kombu, url, "odd", ["next"])
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("odd")
        with pytest.raises(ValueError, match=r"Unsupported type|base64"):
            queue.get(timeout=10)
        assert noted(url) == 0
        assert queue.get(timeout=10).payload == "next"


def test_an_unreadable_record_does_not_keep_others_from_being_restored(kombu, url):
    put(kombu, url, "restored", ["x"])
    die_with_a_message(kombu, url, "restored")
    with Redis.from_url(url) as client:
        client.hset("unacked", "broken", "not JSON")
        client.zadd("unacked_index", {"broken": time.time()})
    restore(kombu, url)
    assert (len(drain(kombu, url, "restored")), noted(url)) == (1, 0)


@pytest.mark.parametrize(
    ("body", "header"), [("x" * 10_000_000, ""), ("x", "\ud800")], ids=["large", "not for cjson"]
)
def test_an_unusual_message_is_recorded_and_requeued(kombu, url, body, header):
    with kombu.Connection(url) as connection:
        queue = connection.SimpleQueue("unusual")
        queue.put(body, headers={"note": header})
        queue.get(timeout=60)
        assert noted(url) == 1
    [message] = drain(kombu, url, "unusual")
    assert (message.payload, message.headers["note"]) == (body, header)


@pytest.mark.parametrize("rule", ["-eval", "-blmpop", "-exists", "-brpop +rpop"])
def test_a_user_without_some_permission_still_works(kombu, url, rule, caplog):
    with Redis.from_url(url) as client:
        client.execute_command("ACL SETUSER worker reset on >secret ~* &* +@all", *rule.split())
    with kombu.Connection(url.replace("//", "//worker:secret@")) as connection:
        queue = connection.SimpleQueue("few")
        get = queue.get_nowait if "brpop" in rule else partial(queue.get, timeout=10)
        for number in range(2):
            queue.put(number)
            get().requeue()
            message = get()
            assert (message.payload, noted(url)) == (number, 1)
            message.ack()
    warnings = [
        one for one in caplog.records if one.levelno == logging.WARNING and "two steps" in one.message
    ]
    assert len(warnings) == (rule != "-exists")


def consume(kombu, connection, queue: str, prefetch: int, callback):
    """Return an event loop in which a consumer gets a queue's messages."""
    hub = kombu.asynchronous.Hub()
    connection.register_with_event_loop(hub)
    consumer = connection.Consumer([kombu.Queue(queue)], callbacks=[callback])
    consumer.qos(prefetch_count=prefetch)
    consumer.consume()
    return hub, consumer


@pytest.fixture
def in_time(kombu, monkeypatch):
    """Batches count as delivered quickly, except the first, however busy the machine is."""
    monkeypatch.setattr("balsadb.redis.kombu.take.HELD_SECONDS", 600)


@pytest.mark.usefixtures("in_time")
@pytest.mark.parametrize("end", ["close", "cancel"])
def test_a_worker_takes_its_prefetch_at_once_and_gives_back_in_order_what_it_did_not_get(kombu, url, end):
    put(kombu, url, "batch", range(-3, 10))
    found = []
    with kombu.Connection(url) as connection, Redis.from_url(url) as client:
        hub, consumer = consume(kombu, connection, "batch", 4, lambda _, message: found.append(message))
        while len(found) < 4:  # batches of one, two and four
            if found:
                found[-1].acknowledged or found[-1].ack()
            next(hub.loop)
        assert (noted(url), client.llen("batch")) == (4, 6)
        found[-1].ack()
        if end == "cancel":
            consumer.cancel()
            next(hub.loop)
            assert client.llen("batch") == 9
    hub.close()
    assert ([message.payload for message in drain(kombu, url, "batch")], noted(url)) == ([*range(1, 10)], 0)


def test_a_task_is_acknowledged_before_the_next_one_runs_and_a_kill_repeats_only_that_one(kombu, url):
    def run() -> None:
        with kombu.Connection(url) as connection:
            # As Celery's solo pool does, which acknowledges through the event loop.
            hub, _ = consume(
                kombu, connection, "solo", 8, lambda body, one: hub.call_soon(one.ack) if body < 5 else kill()
            )
            while True:
                next(hub.loop)

    put(kombu, url, "solo", range(10))
    worker = multiprocessing.get_context("fork").Process(target=run)
    worker.start()
    worker.join(60)
    restore(kombu, url)
    assert sorted(message.payload for message in drain(kombu, url, "solo")) == [5, 6, 7, 8, 9]


def test_an_acknowledgement_whose_node_dies_is_sent_again(kombu, cluster, url):
    put(kombu, url, "acked", range(2))
    found = []
    with kombu.Connection(url) as connection:
        hub, consumer = consume(kombu, connection, "acked", 2, lambda _, message: found.append(message))
        while len(found) < 2:
            next(hub.loop)
        found[0].ack()
        own = consumer.channel.acks._connection
        [node] = [id for id, node in cluster.nodes.items() if node.client_address == f"{own.host}:{own.port}"]
        cluster.pause(node)
        found[1].ack()
        cluster.kill(node)
        try:
            while consumer.channel.acks._unanswered:
                next(hub.loop)
            assert noted(url) == 0
        finally:
            cluster.start(node)
            cluster.wait_ready()
    hub.close()


def test_a_worker_whose_tasks_block_its_loop_leaves_the_next_ones_queued(kombu, url):
    put(kombu, url, "slow", range(4))
    held = []

    def run(_, message):
        time.sleep(0.15)
        held.append(noted(url))
        message.ack()

    with kombu.Connection(url) as connection:
        hub, _ = consume(kombu, connection, "slow", 4, run)
        while len(held) < 4:
            next(hub.loop)
    hub.close()
    assert held == [1, 1, 1, 1]


@pytest.mark.usefixtures("in_time")
def test_a_message_that_another_worker_has_restored_and_taken_is_neither_delivered_nor_requeued(
    kombu, url, monkeypatch
):
    put(kombu, url, "held", range(3))
    found = []
    with kombu.Connection(url) as connection, kombu.Connection(url) as other:
        hub, consumer = consume(kombu, connection, "held", 4, lambda _, message: found.append(message))
        while len(found) < 2:
            next(hub.loop)
        [(_, _, tag)] = consumer.channel.taken
        other.default_channel.qos.restore_by_tag(tag)
        again = other.default_channel.basic_get("held")
        monkeypatch.setattr("balsadb.redis.kombu.take.HELD_SECONDS", 0)
        while consumer.channel.taken:
            next(hub.loop)
        assert (again.payload, len(found), noted(url)) == (2, 2, 3)
        assert other.default_channel.basic_get("held") is None
    hub.close()


@pytest.mark.usefixtures("in_time")
def test_queues_with_a_backlog_take_turns_task_by_task(kombu, url):
    put(kombu, url, "left", "a" * 8)
    put(kombu, url, "right", "b" * 8)
    found = []
    with kombu.Connection(url) as connection:
        hub, consumer = consume(kombu, connection, "left", 16, lambda body, _: found.append(body))
        consumer.add_queue(kombu.Queue("right"))
        consumer.consume()
        while len(found) < 16:
            next(hub.loop)
    hub.close()
    assert "".join(found) in ("ab" * 8, "ba" * 8)


def test_an_idle_worker_without_an_event_loop_restores_the_messages_of_a_dead_one(kombu, url):
    put(kombu, url, "orphans", ["x"])
    die_with_a_message(kombu, url, "orphans")
    with Redis.from_url(url) as client:
        client.zadd("unacked_index", dict.fromkeys(client.zrange("unacked_index", 0, -1), 1))
    found = []
    with kombu.Connection(url) as connection:
        connection.Consumer(
            [kombu.Queue("orphans")], callbacks=[lambda body, _: found.append(body)]
        ).consume()
        for _ in range(3):  # the first take finds nothing
            with suppress(Empty):
                found or connection.transport.cycle.get(None, timeout=60)
    assert found == ["x"]
