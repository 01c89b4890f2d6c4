"""Clients of the last release and of today share leases, queues, barriers and rate limits."""

from __future__ import annotations

import ast
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from balsadb import BlockingClerk, CommandError, LeaseLost
from balsadb.testing import LocalCluster
from compatibility.releases import LAST, serve_of, sources

pytestmark = pytest.mark.slow
PROGRAM = """
import sys
sys.path.insert(0, sys.argv[1])
import balsadb
assert balsadb.__file__.startswith(sys.argv[1])
with balsadb.BlockingClerk(sys.argv[2], timeout=60) as clerk:
    for line in sys.stdin:
        try:
            result = eval(line)
        except balsadb.BalsaError as error:
            result = type(error).__name__
        print(repr(result), flush=True)
"""
COMMANDS = (
    "eval time exists set del pexpire blpop lpop rpush hget hgetall hset hdel hincrby hkeys hlen "
    "hpexpire hpttl zadd zcard zrange zrem zremrangebyscore"
)
"""What the recipes run, and all that the user of these tests may."""
LEASES = {
    "lock": "clerk.lock('l', ttl=600)",
    "semaphore": "clerk.semaphore('l', 1, ttl=600)",
    "election": "clerk.election('l', 'name', ttl=600)",
}


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return sources(LAST, tmp_path_factory.mktemp("release"))


@pytest.fixture(scope="module", params=["today", pytest.param(LAST, marks=pytest.mark.extra)])
def admin(request, release):
    options = {} if request.param == "today" else {"command": serve_of(release)}
    with LocalCluster(1, **options) as cluster, BlockingClerk(cluster.servers, timeout=60) as admin:
        allowed = [f"+{name}" for name in COMMANDS.split()]
        admin.execute("ACL", "SETUSER", "worker", "on", ">secret", "~balsadb:*", *allowed)
        admin.url = f"redis://worker:secret@{cluster.servers[0]}"
        yield admin


@pytest.fixture
def clerk(admin):
    admin.execute("CONFIG", "SET", "maxmemory", 0)
    admin.execute("FLUSHALL")
    with BlockingClerk(admin.url, timeout=60) as clerk:
        yield clerk


@pytest.fixture(scope="module")
def old(release, admin):
    """Return a function that evaluates an expression in a program with the client of the last release."""
    command = [sys.executable, "-P", "-c", PROGRAM, release, admin.url]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def evaluate(expression):
            print(expression, file=process.stdin, flush=True)
            return ast.literal_eval(process.stdout.readline())

        yield evaluate


@pytest.mark.parametrize("kind", LEASES)
def test_a_lease_passes_between_the_versions(clerk, old, kind):
    mine = eval(LEASES[kind], {"clerk": clerk})
    with ThreadPoolExecutor() as threads:
        with mine:
            first = mine.token
            mine.extend()
            assert old(f"(theirs := {LEASES[kind]}).acquire(blocking=False)") is False
            assert kind != "election" or old("theirs.leader()") == "name"
            waiting = threads.submit(old, "theirs.acquire(timeout=60)")
        assert waiting.result() is True
        second = old("theirs.extend() or theirs.token")
        assert not mine.acquire(blocking=False)
        assert kind != "election" or mine.leader() == "name"
        waiting = threads.submit(mine.acquire, timeout=60)
        assert old("theirs.release()") is None
        assert waiting.result()
    assert first < second < mine.token
    mine.release()


def test_a_job_passes_between_the_versions(clerk, old):
    queue = clerk.queue("q", visibility=600)
    old("(queue := clerk.queue('q', visibility=600)).put('a')")
    with queue.get(timeout=0) as job:
        job.extend(900)
        assert old("queue.get(timeout=0)") is None
        job.retry()
    assert old("(job := queue.get(timeout=0)).value, job.attempt, job.extend(900)") == (b"a", 2, None)
    assert queue.get(timeout=0) is None
    old("job.retry()")
    job = queue.get(timeout=0)
    job.extend(0.001)
    assert old("(job := queue.get(timeout=60)).attempt") == 4
    with pytest.raises(LeaseLost):
        job.ack()
    assert old("job.ack()") is None
    queue.put("b")
    assert old("(job := queue.get(timeout=0)).value, job.ack(), queue.qsize()") == (b"b", None, 0)


def test_barriers_and_rate_limits_count_both_versions(clerk, old):
    with ThreadPoolExecutor() as threads:
        theirs = threads.submit(old, "clerk.barrier('b', 2).wait(60)")
        assert {clerk.barrier("b", 2).wait(60), theirs.result()} == {0, 1}
    assert old("clerk.rate_limit('r', 2, 600).hit().admitted")
    assert [bool(clerk.rate_limit("r", 2, 600).hit()) for _ in range(2)] == [True, False]


def test_todays_consumer_drains_what_an_old_producer_has_filled(admin, clerk, old):
    old("clerk.queue('q').put('a', 'b')")
    admin.execute("CONFIG", "SET", "maxmemory", 1)
    queue = clerk.queue("q", visibility=600)
    with clerk.lock("consumer", ttl=600) as lock:
        lock.extend()
        queue.get(timeout=0).retry()
        while job := queue.get(timeout=0):
            job.ack()
        with pytest.raises(CommandError, match="OOM"):
            queue.put("c")
    assert queue.qsize() == 0
