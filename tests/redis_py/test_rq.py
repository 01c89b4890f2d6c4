"""The workers of `balsadb.redis.rq` write less than RQ's, and keep the same records."""

from __future__ import annotations

import importlib
import subprocess
import sys
from contextlib import contextmanager

import pytest
import redis

from balsadb.redis import Redis
from installed import require_package
from kit.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extra]

KEY = "rq:worker:one"
WAITING_TTL = 480


@pytest.fixture
def queue(url):
    require_package("rq")
    with Redis.from_url(url) as client:
        yield importlib.import_module("rq").Queue(connection=client)


@pytest.fixture
def ours(queue):
    return importlib.import_module("balsadb.redis.rq")


@pytest.fixture
def worker(queue, ours, monkeypatch):
    """A worker whose clock stands still."""
    monkeypatch.setattr(ours, "monotonic", lambda: 0.0)
    return ours.Worker([queue], name="one", connection=queue.connection)


@contextmanager
def working(url, kind, *options):
    command = [sys.executable, "-m", "rq.cli", "worker", "--connection-class", "balsadb.redis.Redis"]
    command += ["--url", url, "--name", "one", "--worker-class", f"balsadb.redis.rq.{kind}", *options]
    with subprocess.Popen(command) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize(("kind", "most"), [("SimpleWorker", 10), ("Worker", 13)])
def test_a_job_takes_few_log_entries(own_url, kind, most):
    require_package("rq")

    def entries(jobs):
        before = client.info("raft")["raft_commit_index"]
        queued = [queue.enqueue("os.getpid") for _ in range(jobs)]
        with working(own_url, kind, "--burst", "--name", f"for-{jobs}") as process:
            assert process.wait(120) == 0
        assert {job.get_status() for job in queued} == {"finished"}
        return client.info("raft")["raft_commit_index"] - before

    with Redis.from_url(own_url) as client:
        queue = importlib.import_module("rq").Queue(connection=client)
        start = entries(1)
        assert round((entries(21) - start) / 20) <= most


@pytest.mark.parametrize("kind", ["SimpleWorker", "Worker"])
def test_after_a_quick_job_the_record_outlasts_the_wait_for_the_next(queue, url, kind):
    client, job = queue.connection, queue.enqueue("os.getpid")
    with working(url, kind):
        wait_until(lambda: job.get_status() == "finished", 60, "the job")
        wait_until(lambda: client.hget(KEY, "state") == b"idle", 30, "the worker is idle")
        wait_until(lambda: client.ttl(KEY) > WAITING_TTL - 30, 20, "the TTL of a waiting worker")


def test_a_long_job_is_monitored(queue, url):
    client = queue.connection
    job = queue.enqueue("time.sleep", 4)
    beats = set()

    def has_beaten():
        if client.hget(KEY, "state") == b"busy":
            beats.add(client.hget(job.key, "last_heartbeat"))
        return len(beats - {None, b""}) >= 3

    with working(url, "Worker", "--job-monitoring-interval", "1", "--burst") as process:
        wait_until(has_beaten, 60, "three heartbeats of the job")
        assert process.wait(60) == 0
    assert job.get_status() == "finished"


def test_a_heartbeat_is_left_out_for_a_second(worker, ours, monkeypatch):
    client = worker.connection
    worker.heartbeat()
    client.expire(KEY, 100)
    worker.heartbeat()
    assert client.ttl(KEY) <= 100
    monkeypatch.setattr(ours, "monotonic", lambda: 1.0)
    worker.heartbeat()
    assert client.ttl(KEY) > 100


@pytest.mark.parametrize("is_piped", [False, True])
def test_another_ttl_is_always_set_and_then_replaced(worker, is_piped):
    client = worker.connection
    worker.heartbeat()
    with client.pipeline() as pipeline:
        worker.heartbeat(100, pipeline if is_piped else None)
        pipeline.execute()
    assert client.ttl(KEY) <= 100
    worker.heartbeat()
    assert client.ttl(KEY) > 100


def test_the_ttl_that_a_work_horse_has_set_is_replaced(worker, monkeypatch):
    client = worker.connection
    monkeypatch.setattr("rq.Worker.execute_job", lambda *_: client.expire(KEY, 100))
    worker.heartbeat()
    worker.execute_job(None, None)
    worker.heartbeat()
    assert client.ttl(KEY) > 100


def test_writes_that_were_not_sent_do_not_count(worker, monkeypatch):
    def fail(*_):
        raise redis.ConnectionError

    client = worker.connection
    worker.heartbeat(pipeline=client.pipeline())
    worker.set_state("idle", client.pipeline())
    with monkeypatch.context() as patched:
        patched.setattr(type(client.pipeline()), "execute", fail)
        patched.setattr(client, "hset", fail)
        for write in worker.heartbeat, lambda: worker.set_state("idle"):
            with pytest.raises(redis.ConnectionError):
                write()
    worker.heartbeat()
    worker.set_state("idle")
    assert (client.hget(KEY, "state"), client.ttl(KEY) > 100) == (b"idle", True)
