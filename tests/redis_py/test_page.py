"""The programs of docs/redis-py.md, run as they stand, and what its settings are for."""

from __future__ import annotations

import importlib
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from balsadb.redis import Redis
from installed import leave_out, require_package
from operations_page import Block, read

pytestmark = [pytest.mark.slow, pytest.mark.extra]

PAGE = Path(__file__).parents[2] / "docs" / "redis-py.md"
FIRST, ERRORS, CELERY, REDBEAT, DJANGO, RQ = (
    "\n".join(block.lines)
    for block in read(PAGE.read_text())
    if isinstance(block, Block) and block.language == "python"
)
SERVERS = "127.0.0.1:7001-7003"

TASK = """
from balsadb.redis import Redis
counts = Redis.from_url("balsadb://127.0.0.1:7001-7003/3")

@app.task
def sell(number):
    counts.hincrby("runs", number, 1)
    return number
"""
SELL = """
from shop import counts, sell

assert sell.delay(-1).get(timeout=60) == -1
print("ready", flush=True)
sold = [sell.delay(number) for number in range(60)]
assert [result.get(timeout=60) for result in sold] == list(range(60))
assert set(counts.hvals("runs")) == {b"1"}
"""
USE_CACHES = """
import django
from django.conf import settings
settings.configure(CACHES=CACHES)
django.setup()
from django.core.cache import caches

for name in CACHES:
    caches[name].set("n", 0)
print("ready", flush=True)
for number in range(1, 101):
    for name in CACHES:
        assert caches[name].incr("n") == number
"""


@pytest.fixture
def shell(cluster, tmp_path):
    """Start Python with a program or arguments; the servers of the page are those of the cluster."""
    started = []

    def start(*words, program=""):
        arguments = [word.replace(SERVERS, ",".join(cluster.servers)) for word in words]
        text = program.replace(SERVERS, ",".join(cluster.servers))
        process = subprocess.Popen(
            [sys.executable, *(arguments or ["-c", text])],
            cwd=tmp_path,
            env={**os.environ, "PYTHONPATH": os.pathsep.join([str(tmp_path), *sys.path])},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        started.append(process)
        return process

    yield start
    for process in started:
        process.send_signal(signal.SIGTERM)
    for process in started:
        process.communicate(timeout=30)


def ends(process):
    output, _ = process.communicate(timeout=90)
    assert process.returncode == 0, output
    return output


def kill_leader_when_ready(cluster, process):
    assert process.stdout.readline() == "ready\n", process.communicate()[0]
    leader = cluster.wait_leader()
    cluster.kill(leader)
    ends(process)
    cluster.start(leader)
    cluster.wait_ready(timeout=60)


@pytest.mark.parametrize("program", [FIRST, ERRORS], ids=["first", "errors"])
def test_the_first_programs(shell, program):
    assert ends(shell(program=program)) == ""


@pytest.mark.long
def test_celery_does_each_task_once_while_a_leader_is_killed(cluster, shell, tmp_path):
    require_package("celery")
    (tmp_path / "shop.py").write_text((CELERY + TASK).replace(SERVERS, ",".join(cluster.servers)))
    shell("-m", "celery", "-A", "shop", "worker", "--concurrency", "2", "--loglevel", "error")
    kill_leader_when_ready(cluster, shell(program=SELL))


def test_redbeat_is_given_a_client_that_returns_text(shell):
    require_package("celery")
    assert ends(shell(program=REDBEAT + "\nprint(app.redbeat_redis.echo('text'))")) == "text\n"


@pytest.mark.long
def test_caches_of_django_go_on_while_a_leader_is_killed(cluster, shell):
    require_package("django_redis")
    kill_leader_when_ready(cluster, shell(program=DJANGO + USE_CACHES))


@pytest.mark.parametrize("worker", ["Worker", "SpawnWorker"])
def test_rq_runs_a_job(shell, url, worker):
    require_package("rq")
    if not hasattr(importlib.import_module("rq.worker"), worker):
        leave_out(f"an RQ that has {worker}")
    ends(shell(program=RQ))
    options = [
        word for line in PAGE.read_text().splitlines() if "`rq worker" in line for word in line.split()
    ]
    words = " ".join(options).partition("`rq ")[2].partition("`")[0].split()
    words[-1] = words[-1].replace("://", "://127.0.0.1:1,")  # the first server is down
    output = ends(shell("-m", "rq.cli", *words, "--burst", "-w", f"rq.worker.{worker}"))
    with Redis.from_url(url) as client:
        assert client.zcard("rq:finished:default") == 1, output
