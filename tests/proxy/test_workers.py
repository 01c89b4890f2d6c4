"""Workers wait for the end of an outage, and other clients get their error."""

import pytest

from balsadb.kv.protocol.errors import DISKS_FULL, OUT_OF_MEMORY
from proxy.model_proxy import TIMEOUT, ModelProxy

FULL = b"-%b\r\n" % DISKS_FULL.text
ID = "i" * 36
NAME = "w1"
MESSAGE = "m" * 500


@pytest.fixture
def proxy():
    return ModelProxy()


def pop(proxy, job=ID, timeout=405):
    proxy.node.data[b"jobs"] = job.encode()
    worker = proxy.connect()
    assert job.encode() in worker.ask(f"BLPOP jobs {timeout}")
    return worker


def waits(proxy, program, command="SET a 1"):
    proxy.node.refusal = FULL
    return not program.ask("MULTI", command, "EXEC")


def test_a_worker_waits_for_room_and_keeps_its_order(proxy):
    worker = pop(proxy)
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
    worker = pop(proxy)
    proxy.node.refusal = refusal
    assert worker.ask(*commands).startswith(refusal)


def test_a_worker_outwaits_the_timeout_in_a_session_that_lasts(proxy):
    worker = pop(proxy)
    worker.ask("INCRBY n 1")
    assert [session.ttl_ms for session in proxy.node.sessions.values()] == [3_600_000]
    proxy.node.is_down = True
    assert not worker.ask("INCRBY n 1")
    assert proxy.connect().ask("INCRBY n 1", seconds=2 * TIMEOUT).startswith(b"-CLUSTERDOWN")
    proxy.node.is_down = False
    assert worker.read() == b":2\r\n"


@pytest.mark.parametrize("is_down", [False, True])
def test_a_worker_that_leaves_is_not_kept(proxy, is_down):
    worker = pop(proxy)
    proxy.node.is_down = is_down
    assert waits(proxy, worker)
    worker.client.end()
    proxy.run(10)
    assert worker.client.is_closed


@pytest.mark.parametrize(
    ("job", "command", "expected"),
    [
        (MESSAGE, f"HSET taken tag [{MESSAGE}]", True),
        (MESSAGE, f"HSET jobs next {MESSAGE}", False),
        (ID, f"LREM taken 1 {ID}", True),
        (ID, f"HSET job state started by {NAME}", True),
        (ID, f"HSET {ID} depends [{ID}]", False),
    ],
    ids=["recorded", "sent again", "taken", "signed", "mentioned"],
)
def test_a_connection_that_handles_a_popped_job_is_a_workers(proxy, job, command, expected):
    proxy.connect().ask(f"CLIENT SETNAME {NAME}")
    worker = pop(proxy, job, timeout=1)
    assert waits(proxy, proxy.connect(), command) == expected
    elsewhere = proxy.connect()
    elsewhere.ask("SELECT 1")
    assert not waits(proxy, elsewhere, command)
    worker.ask("BLPOP jobs 1")
    assert not waits(proxy, proxy.connect(), command)


def test_a_job_may_have_a_short_id(proxy):
    worker = pop(proxy, "order17")
    assert waits(proxy, worker)
    assert waits(proxy, proxy.connect(), "LREM taken 1 order17")


def test_an_older_connection_that_cancels_a_job_is_not(proxy):
    producer = proxy.connect()
    pop(proxy)
    assert not waits(proxy, producer, f"LREM jobs 1 {ID}")


@pytest.mark.parametrize(
    ("element", "timeout"), [("1", 405), (MESSAGE, 0), (MESSAGE, 5)], ids=["lock", "0", "5"]
)
def test_other_clients_that_pop_are_no_workers(proxy, element, timeout):
    assert not waits(proxy, pop(proxy, element, timeout))


def test_a_client_that_is_mistaken_for_a_worker_waits_only_once(proxy):
    consumer = pop(proxy)
    assert waits(proxy, consumer)
    assert consumer.read(405).endswith(FULL)
    assert not waits(proxy, consumer)


@pytest.mark.parametrize("is_horse", [False, True])
def test_a_worker_is_told_of_an_unknown_outcome_like_any_client(proxy, is_horse):
    pop(proxy)
    program = proxy.connect()
    program.ask("MULTI", f"LREM taken 1 {ID if is_horse else 'other'}", "EXEC", "WATCH a")
    proxy.node.refusal = b"-UNKNOWN the leader has changed\r\n"
    program.ask("MULTI", "SET a 1", "EXEC")
    proxy.node.refusal = b""
    proxy.node.sessions.clear()
    assert b"-UNKNOWN" in program.read()
    assert not program.client.is_closed


@pytest.mark.parametrize(("seconds", "expected"), [(1, False), (405, True)])
def test_an_idle_worker_is_known_by_its_long_wait(proxy, seconds, expected):
    program = proxy.connect()
    assert program.ask(f"BLPOP jobs {seconds}") == b"*-1\r\n"
    assert waits(proxy, program) == expected


def test_a_proxy_for_workers_needs_no_sign():
    proxy = ModelProxy(for_workers=True)
    assert waits(proxy, proxy.connect())


@pytest.mark.parametrize(("seconds", "is_sent"), [(15, True), (25, False)])
def test_an_overdue_pop_is_not_sent(proxy, seconds, is_sent):
    proxy.node.data[b"jobs"] = b"job"
    proxy.node.is_down = True
    worker = proxy.connect()
    worker.ask("BLPOP jobs 1", seconds=seconds)
    proxy.node.is_down = False
    assert (b"job" in worker.read()) == is_sent
    assert worker.client.is_closed == (b"jobs" in proxy.node.data) == (not is_sent)


@pytest.mark.parametrize(
    ("seconds", "leaves", "is_delivered"),
    [(1, False, True), (1, True, False), (60, False, False), (60, True, False)],
)
def test_a_job_popped_as_the_outage_begins_is_delivered_or_put_back(proxy, seconds, leaves, is_delivered):
    worker = pop(proxy)
    proxy.node.data[b"jobs"] = b"next"
    proxy.node.fails_after_pop = True
    assert not worker.ask("BLPOP jobs 1")
    assert not proxy.node.data
    if leaves:
        worker.client.end()
    proxy.run(seconds)
    proxy.node.is_down = False
    assert (b"next" in worker.read()) == is_delivered
    assert proxy.node.data == ({} if is_delivered else {b"jobs": b"next"})
    assert worker.client.is_closed != is_delivered


def test_a_returning_workers_write_is_not_sent_just_before_its_timeout(proxy):
    proxy.node.is_down = True
    proxy.connect().ask("BLPOP jobs 1", seconds=TIMEOUT + 2)
    worker = proxy.connect()
    worker.ask("SET alive 1", seconds=TIMEOUT - 2)
    proxy.node.is_down = False
    assert worker.read().startswith(b"-LOADING")
