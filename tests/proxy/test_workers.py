"""Workers wait for room on full disks, and other clients get their error."""

import json
from math import inf

import pytest

from balsadb.protocol.errors import DISKS_FULL, OUT_OF_MEMORY
from balsadb.resp.decode import encode_command
from proxy.model_proxy import TIMEOUT, ModelProxy

FULL = b"-%b\r\n" % DISKS_FULL.text


@pytest.fixture
def proxy():
    return ModelProxy()


def rq_worker(proxy):
    worker = proxy.connect()
    assert worker.ask("HSET rq:worker:1 state idle") == b"+OK\r\n"
    return worker


def waits(proxy, program, command="SET a 1"):
    proxy.node.refusal = FULL
    return not program.ask("MULTI", command, "EXEC")


def test_a_worker_waits_for_room_and_keeps_its_order(proxy):
    worker = rq_worker(proxy)
    proxy.node.refusal = FULL
    assert not worker.ask("INCRBY n 1")
    assert not worker.ask("GET n", seconds=2 * TIMEOUT)
    assert proxy.connect().ask("SET a 1", "DEL a") == FULL + b":0\r\n"
    proxy.node.refusal = b""
    assert worker.read(5) == b":1\r\n$1\r\n1\r\n"


@pytest.mark.parametrize(
    ("refusal", "commands"),
    [(b"-%b\r\n" % OUT_OF_MEMORY.text, ["SET a 1"]), (FULL, ["EVAL script 0"]), (FULL, ["SET a 1", "DEL a"])],
    ids=["maxmemory", "script", "overtaken"],
)
def test_other_refusals_reach_a_worker(proxy, refusal, commands):
    worker = rq_worker(proxy)
    proxy.node.refusal = refusal
    assert worker.ask(*commands).startswith(refusal)


def test_a_worker_waits_for_room_no_longer_than_a_chosen_timeout():
    proxy = ModelProxy(timeout=5.0)
    worker = rq_worker(proxy)
    assert waits(proxy, worker)
    assert worker.read(5).endswith(FULL)


@pytest.mark.parametrize("is_down", [False, True])
def test_a_worker_that_leaves_is_not_kept(proxy, is_down):
    worker = rq_worker(proxy)
    proxy.node.is_down = is_down
    assert waits(proxy, worker)
    worker.client.end()
    proxy.run(10)
    assert worker.client.is_closed


def task(parent):
    return json.dumps({"body": "m" * 50_000, "headers": {"id": "2", "root_id": "1", "parent_id": parent}})


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (["HSET", "rq:worker:1", "last_heartbeat", "now"], True),
        (["HSET", "rq:job:1", "status", "queued"], False),
        (["HSET", "prefix:unacked", "tag", json.dumps([{"properties": {"delivery_tag": "tag"}}])], True),
        (["HSET", "chat:unacked", "17", "hello"], False),
        (["SET", "unacked_mutex", "token", "NX", "PX", "300000"], True),
        (["LPUSH", "celery", task("1")], True),
        (["LPUSH", "celery", task(None)], False),
        (["LPUSH", "comments", json.dumps({"parent_id": "1"})], False),
        (["PUBLISH", "celery-task-meta-1", json.dumps({"status": "SUCCESS", "date_done": "today"})], True),
        (["PUBLISH", "celery-task-meta-1", json.dumps({"status": "SENT", "date_done": None})], False),
        (["HSET"], False),
    ],
    ids=lambda value: "-".join(value[:2]) if isinstance(value, list) else value,
)
def test_a_connection_is_a_workers_by_its_own_commands(proxy, words, expected):
    program, other = proxy.connect(), proxy.connect()
    program.client.feed(encode_command([word.encode() for word in words]))
    assert program.read()
    assert waits(proxy, program) == expected
    assert not waits(proxy, other)


@pytest.mark.parametrize("is_worker", [False, True])
def test_a_worker_is_told_of_an_unknown_outcome_like_any_client(proxy, is_worker):
    program = rq_worker(proxy) if is_worker else proxy.connect()
    program.ask("MULTI", "SET a 0", "EXEC", "WATCH a")
    proxy.node.refusal = b"-UNKNOWN the leader has changed\r\n"
    program.ask("MULTI", "SET a 1", "EXEC")
    proxy.node.refusal = b""
    proxy.node.sessions.clear()
    assert b"-UNKNOWN" in program.read()
    assert not program.client.is_closed


@pytest.mark.parametrize(
    ("commands", "reply"),
    [
        (["SADD _kombu.binding.q old"], b":0\r\n"),
        (["MULTI", "SADD _kombu.binding.q old", "EXEC"], b"+OK\r\n+QUEUED\r\n*1\r\n:0\r\n"),
        (["MULTI", "SADD _kombu.binding.q old", "SET a 1", "EXEC"], FULL),
        (["SADD tags new"], FULL),
    ],
)
def test_an_existing_queue_can_be_declared_on_full_disks(proxy, commands, reply):
    proxy.node.data[b"_kombu.binding.q"] = b"old"
    proxy.node.refusal = FULL
    program = proxy.connect()
    assert program.ask(*commands).endswith(reply)
    assert not waits(proxy, program)


@pytest.mark.parametrize(
    ("commands", "replies"),
    [
        (["SADD _kombu.binding.r new"], b":1\r\n"),
        (
            ["MULTI", "SADD _kombu.binding.q old", "SADD _kombu.binding.r new", "EXEC"],
            b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:1\r\n",
        ),
    ],
)
@pytest.mark.parametrize("leaves", [False, True])
def test_the_declaration_of_a_new_queue_waits_for_room(proxy, commands, replies, leaves):
    proxy.node.data[b"_kombu.binding.q"] = b"old"
    proxy.node.refusal = FULL
    program = proxy.connect()
    assert not program.ask(*commands, seconds=2 * TIMEOUT)
    if leaves:
        program.client.end()
        proxy.run(1)
        assert program.client.is_closed
    proxy.node.refusal = b""
    assert (program.read(5) == replies) == (b"_kombu.binding.r" in proxy.node.data) == (not leaves)


@pytest.mark.parametrize(
    ("commands", "is_repeated"),
    [
        (["HSET rq:job:1 last_heartbeat now"], True),
        (["MULTI", "HSET rq:worker:1 state busy", "LREM rq:taken 1 1", "EXEC"], True),
        (["HSET device last_heartbeat now"], False),
        (["MULTI", "HSET rq:job:2 status scheduled", "ZADD rq:scheduled:q 1 2", "EXEC"], False),
        (["MULTI", "HSET rq:worker:1 state busy", "LPUSH rq:queue:q 2", "EXEC"], False),
        (["MULTI", "HSET rq:worker:1 state busy", "DEL rq:job:1 own", "EXEC"], False),
    ],
)
def test_only_rqs_idempotent_records_are_repeated_after_their_session(proxy, commands, is_repeated):
    worker = rq_worker(proxy)
    worker.ask("SET a 1")
    proxy.node.refusal = b"-UNKNOWN the leader has changed\r\n"
    assert not worker.ask(*commands)
    proxy.node.refusal = b""
    proxy.node.sessions.clear()
    assert worker.read().splitlines()[-1].startswith(b"+OK" if is_repeated else b"-UNKNOWN")


def test_a_proxy_for_workers_needs_no_sign():
    proxy = ModelProxy(for_workers=True)
    assert waits(proxy, proxy.connect())


@pytest.mark.parametrize("seconds", [1, 60])
@pytest.mark.parametrize("leaves", [False, True])
def test_a_job_popped_as_the_outage_begins_is_delivered_or_put_back(proxy, seconds, leaves):
    worker = rq_worker(proxy)
    proxy.node.data[b"jobs"] = b"next"
    proxy.node.fails_after_pop = True
    assert not worker.ask("BLPOP jobs 1")
    assert not proxy.node.data
    if leaves:
        worker.client.end()
    proxy.run(seconds)
    proxy.node.is_down = False
    is_delivered = seconds == 1 and not leaves
    assert (b"next" in worker.read()) == is_delivered
    assert proxy.node.data == ({} if is_delivered else {b"jobs": b"next"})
    assert worker.client.is_closed != is_delivered


@pytest.mark.parametrize("timeout", [TIMEOUT, inf])
@pytest.mark.parametrize(("seconds", "is_sent"), [(15, True), (25, False)])
def test_an_overdue_pop_is_not_sent(timeout, seconds, is_sent):
    proxy = ModelProxy(timeout=timeout)
    consumer = proxy.connect()
    proxy.node.data[b"jobs"] = b"job"
    proxy.node.is_down = True
    consumer.ask("BLPOP jobs 1", seconds=seconds)
    proxy.node.is_down = False
    assert (b"job" in consumer.read()) == is_sent
    assert consumer.client.is_closed == (b"jobs" in proxy.node.data) == (not is_sent)
