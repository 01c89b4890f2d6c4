"""The sessions of an RQ worker, which may end while a write is in flight, as they do in a restore."""

from __future__ import annotations

import importlib
import json
import re
import socket
import subprocess
import sys
import urllib.request

import pytest
import redis

from balsadb.redis import Redis
from installed import require_package
from kit.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extra]

SESSION = re.compile(rb"ONCE\r\n\$\d+\r\n(\S+)\r\n")
ended = []


def job(writes=False):
    import rq

    ended.append(rq.get_current_job().id)
    if writes:
        rq.get_current_job().connection.hset("own", "field", 1)


@pytest.fixture
def queue(url):
    require_package("rq")
    import rq

    ended.clear()
    with Redis.from_url(url) as client:
        yield rq.Queue(connection=client)


@pytest.fixture(params=["rq", "balsadb.redis.rq"])
def work(queue, cluster, monkeypatch, request):
    """Run the jobs. After the first has begun, lose the next write that has a word in it, and its session."""
    import rq

    worker = importlib.import_module(request.param).SimpleWorker
    words = []

    def losing(write, sock, data):
        if not (ended and words and words[0] in bytes(data) and (found := SESSION.search(bytes(data)))):
            return write(sock, data)
        words.clear()
        with redis.Redis.from_url(f"redis://{cluster.servers[0]}") as other:
            other.execute_command("SESSION CLOSE", found[1])
        raise BrokenPipeError

    def run(word):
        words.append(word)
        worker([queue], connection=queue.connection).work(burst=True)
        assert not words

    for name in "send", "sendall":
        write = getattr(socket.socket, name)
        monkeypatch.setattr(socket.socket, name, lambda sock, data, write=write: losing(write, sock, data))
    monkeypatch.setattr(rq.SimpleWorker, "_install_signal_handlers", lambda self: None)
    monkeypatch.setattr(rq.SimpleWorker, "death_penalty_class", rq.timeouts.TimerDeathPenalty)
    return run


@pytest.mark.parametrize("word", [b"last_heartbeat", b"idle"])
def test_the_worker_writes_its_records_again(queue, work, word):
    first = queue.enqueue(job)
    second = queue.enqueue(job, depends_on=first)
    work(word)
    assert ended == [first.id, second.id]
    assert [one.get_status() for one in (first, second)] == ["finished"] * 2


def test_a_jobs_own_write_is_not_repeated(queue, work):
    writing = queue.enqueue(job, writes=True)
    work(b"own")
    assert "OutcomeUnknown" in writing.latest_result().exc_string
    assert not queue.connection.exists("own")


def test_a_result_is_not_stored_again(queue, work):
    finished = queue.enqueue(job)
    work(b"successful_job_count")
    assert finished in queue.failed_job_registry
    assert "may have happened" in finished.latest_result().exc_string


def test_a_write_that_queues_a_job_is_not_repeated(queue, work):
    first = queue.enqueue(job)
    queue.enqueue(job, depends_on=first)
    work(b"RPUSH")
    assert ended == [first.id]


def test_work_horses_leave_no_sessions(queue, cluster, url):
    """Theirs would last for 20 minutes, so about 100 jobs a second would fill the cluster's table."""

    def sessions():
        with urllib.request.urlopen(f"http://{cluster.nodes[cluster.leader()].http_address}/status") as page:
            return json.load(page)["sessions"]

    jobs = [queue.enqueue("math.sqrt", number) for number in (4, -4) * 5]
    before = sessions()
    code = "import rq, sys, balsadb.redis as r; c = r.Redis.from_url(sys.argv[1]); "
    code += "rq.Worker(['default'], connection=c).work(burst=True); c.close()"
    subprocess.run([sys.executable, "-c", code, url], check=True, capture_output=True)
    assert [one.get_status() for one in jobs] == ["finished", "failed"] * 5
    wait_until(lambda: sessions() <= before, 20, "the sessions are closed")
