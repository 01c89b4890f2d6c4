"""Workers wait for the end of an outage, and other clients get their error."""

import json

import pytest

from balsadb.kv.protocol.errors import DISKS_FULL, OUT_OF_MEMORY
from balsadb.resp.decode import encode_command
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


@pytest.mark.parametrize("timeout", [TIMEOUT, 45.0, 600.0])
def test_the_session_of_any_client_outlasts_the_timeout(timeout):
    proxy = ModelProxy(timeout=timeout)
    assert proxy.connect().ask("INCRBY n 1") == b":1\r\n"
    [session] = proxy.node.sessions.values()
    assert session.ttl_ms >= 2000 * timeout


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


class Process:
    def __init__(self, is_fork=False):
        self.is_fork = is_fork
        self.is_worker = False
        self.searches = 0

    def note_worker(self):
        self.is_worker = True

    def is_fork_of_worker(self):
        self.searches += 1
        return self.is_fork


def connect_from(proxy, process):
    program = proxy.connect()
    program.client.set_process(process)
    return program


def task(id, parent=None):
    return json.dumps({"body": MESSAGE, "headers": {"task": "add", "id": id, "parent_id": parent}})


def take(proxy, message):
    """Do as kombu does, and return its process."""
    pop(proxy, message, timeout=1)
    process = Process()
    record = [[b"MULTI"], [b"HSET", b"unacked", b"tag", f"[{message}]".encode()], [b"EXEC"]]
    connect_from(proxy, process).client.feed(b"".join(map(encode_command, record)))
    proxy.run(0.5)
    return process


def test_only_a_process_that_takes_celery_tasks_has_a_pool(proxy):
    assert take(proxy, task(ID)).is_worker
    assert not take(proxy, MESSAGE).is_worker


@pytest.mark.parametrize(("parent", "expected"), [(ID, True), ("eager", False), (None, False)])
def test_the_successor_of_a_taken_task_waits(proxy, parent, expected):
    take(proxy, task(ID))
    proxy.node.refusal = FULL
    successor = task("next", parent).encode()
    sender = proxy.connect()
    sender.client.feed(encode_command([b"LPUSH", b"jobs", successor]))
    assert sender.read() == (b"" if expected else FULL)
    proxy.node.refusal = b""
    proxy.run(5)
    assert proxy.node.data.get(b"jobs") == (successor if expected else None)


@pytest.mark.parametrize(
    ("id", "state", "expected"), [(ID, "SUCCESS", True), (ID, "SENT", False), ("eager", "SUCCESS", False)]
)
def test_the_result_of_a_taken_task_waits(proxy, id, state, expected):
    take(proxy, task(ID))
    proxy.node.refusal = FULL
    store = [b"SET", f"celery-task-meta-{id}".encode(), json.dumps({"status": state}).encode()]
    sender = proxy.connect()
    sender.client.feed(b"".join(map(encode_command, [[b"MULTI"], store, [b"EXEC"]])))
    assert (not sender.read()) == expected


@pytest.mark.parametrize(
    ("commands", "reply"),
    [
        (["SADD _kombu.binding.q old"], b":0\r\n"),
        (["SADD _kombu.binding.q new"], FULL),
        (["MULTI", "SADD _kombu.binding.q old", "EXEC"], b"+OK\r\n+QUEUED\r\n*1\r\n:0\r\n"),
        (["MULTI", "SADD _kombu.binding.q old", "SADD _kombu.binding.r old", "EXEC"], FULL),
        (["MULTI", "SADD _kombu.binding.q old", "SET a 1", "EXEC"], FULL),
    ],
)
def test_an_existing_queue_can_be_declared_on_full_disks(proxy, commands, reply):
    take(proxy, task(ID))
    proxy.node.data[b"_kombu.binding.q"] = b"old"
    proxy.node.refusal = FULL
    assert proxy.connect().ask(*commands).endswith(reply)


@pytest.mark.parametrize("is_fork", [False, True])
@pytest.mark.parametrize(
    ("is_down", "command", "reply"),
    [
        (True, "SELECT 1", b"+OK\r\n"),
        (True, "GET n", b"$-1\r\n"),
        (True, "INCRBY n 1", b":1\r\n"),
        (False, "INCRBY n 1", b":1\r\n"),
    ],
)
def test_a_workers_fork_waits_from_its_first_command(proxy, is_fork, is_down, command, reply):
    proxy.node.is_down = is_down
    proxy.node.refusal = FULL
    program = connect_from(proxy, Process(is_fork))
    assert program.ask(command, seconds=TIMEOUT + 1)[:1] == (b"" if is_fork else b"-")
    assert not program.read(2 * TIMEOUT)
    proxy.node.is_down = False
    proxy.node.refusal = b""
    assert program.read(5) == (reply if is_fork else b"")


def test_a_forks_write_that_may_have_run_is_not_repeated(proxy):
    program = connect_from(proxy, Process(is_fork=True))
    proxy.node.refusal = b"-UNKNOWN the leader has changed\r\n"
    assert program.ask("INCRBY n 1", seconds=TIMEOUT + 1).startswith(b"-UNKNOWN")


@pytest.mark.parametrize(("key", "searches"), [("a", 0), ("celery-task-meta-1", 1)])
def test_without_an_outage_only_celerys_writes_cause_a_search(proxy, key, searches):
    take(proxy, task(ID))
    process = Process()
    connect_from(proxy, process).ask("GET a", "MULTI", f"SET {key} 1", "EXEC")
    assert process.searches == searches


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
    worker = pop(proxy)
    worker.ask("SET a 1")
    proxy.node.refusal = b"-UNKNOWN the leader has changed\r\n"
    assert not worker.ask(*commands)
    proxy.node.refusal = b""
    proxy.node.sessions.clear()
    assert worker.read().splitlines()[-1].startswith(b"+OK" if is_repeated else b"-UNKNOWN")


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
