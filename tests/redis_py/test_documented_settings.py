"""Every setting in the tables of docs/programs.md and docs/redis-py.md is taken from its page and used.

Most of these programs are only in the environment that `make test-settings` creates.
"""

from __future__ import annotations

import importlib.util
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from installed import leave_out

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
PROGRAMS = ROOT / ".venv-programs"

START = """
import asyncio, os, subprocess, sys
from redis import Redis
from redis.sentinel import Sentinel
import balsadb.redis.asyncio

def assigned(*texts):
    return eval(f"dict({', '.join(texts)})")

def nothing():
    pass
"""
CLIENTS = {
    "Sentinel URLs": """
from redis.asyncio.sentinel import Sentinel as AsyncSentinel
redis, redis_async = (kind(NODES).master_for("mymaster") for kind in (Sentinel, AsyncSentinel))
""",
    "RQ and others": """
redis, redis_async = (module.Redis(SERVERS) for module in (balsadb.redis, balsadb.redis.asyncio))
""",
}

CELERY = """
from celery import Celery
app = Celery()
app.conf.update({})
app.send_task("job")
assert app.control.purge() == 1
"""
RESULTS = """
app.backend.store_result("id", 7, "SUCCESS")
assert app.AsyncResult("id").get(timeout=10) == 7
"""
SHOP = """
open("shop.py", "w").write(
    f"import celery; app = celery.Celery(broker='redis://{SERVERS}', {BACKEND});"
    "app.conf.broker_transport = 'balsadb.redis.kombu:Transport'"
)
"""
FLOWER = f"""
import re, socket, time, urllib.request
BACKEND = ""
{SHOP}
from shop import app
for _ in range(17):
    app.send_task("job")
with socket.create_server(("127.0.0.1", 0)) as free:
    port = free.getsockname()[1]
flower = subprocess.Popen([sys.executable, "-m", *CODE[0].split(), "--address=127.0.0.1", f"--port={{port}}"])
try:
    while flower.poll() is None:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                break
        time.sleep(0.1)
    page = urllib.request.urlopen(f"http://127.0.0.1:{{port}}/broker", timeout=30).read().decode()
finally:
    flower.kill()
assert re.search(r">\\s*17\\s*<", page), page
"""
REPORT = f"""
BACKEND = CODE[2]
{SHOP}
os.environ[CODE[3]] = SERVERS
subprocess.run([sys.executable, "-m", "celery", "-A", "shop", "report"], check=True)
from shop import app
{RESULTS}
"""
RQ = """
from rq import Queue
job = Queue(connection=redis).enqueue("os.getpid")
open(CODE[2], "w").write(CODE[1])
subprocess.run([sys.executable, "-m", "rq.cli", *CODE[0].split()[1:], "--burst"], check=True)
assert job.is_finished
"""
DRAMATIQ = """
import dramatiq
from dramatiq.brokers.redis import RedisBroker
broker = eval(CODE[0])
dramatiq.actor(nothing, broker=broker).send()
assert redis.llen("dramatiq:default") == 1
"""
HUEY = """
from huey import RedisHuey
huey = eval(CODE[{}])
huey.task()(nothing)()
assert huey.dequeue()
"""
SAQ = """
from saq.queue.redis import RedisQueue
redis = redis_async
async def main():
    queue = eval(CODE[-1])
    await queue.enqueue("job")
    assert (await queue.dequeue(10)).function == "job"
asyncio.run(main())
"""
TASKIQ = """
from taskiq_redis import RedisStreamBroker, RedisStreamSentinelBroker
async def main():
    broker = eval(CODE[0])
    await broker.startup()
    await broker.task(task_name="job")(nothing).kiq()
    assert b"job" in (await anext(broker.listen())).data
asyncio.run(main())
"""
FASTSTREAM = """
from faststream.redis import RedisBroker
async def main():
    broker = eval(CODE[0].replace('host="', 'host="127.0.0.1:1,'))  # the first server is down
    got = asyncio.Queue()
    @broker.subscriber(list="jobs")
    async def take(job: str):
        got.put_nowait(job)
    await broker.start()
    await broker.publish("job", list="jobs")
    assert await got.get() == "job"
    await broker.stop()
asyncio.run(main())
"""
ARQ = """
from arq import create_pool
from arq.connections import ArqRedis, RedisSettings
async def main():
    pool = {}
    await pool.enqueue_job("job")
    assert len(await pool.queued_jobs()) == 1
asyncio.run(main())
"""
DJANGO_REDIS = """
from django.conf import settings
options = eval("{" + ", ".join(CODE[2:]) + "}")
cache = {"BACKEND": "django_redis.cache.RedisCache", **eval("{" + CODE[0] + "}"), CODE[1]: options}
settings.configure(CACHES={"default": cache})
from django.core.cache import cache
cache.set("k", 7)
assert cache.get("k") == 7
"""
CHANNELS = """
from channels_redis.core import RedisChannelLayer
async def main():
    layer = RedisChannelLayer(**eval("{" + CODE[0] + "}"))
    await layer.send("room", {"type": "hello"})
    assert await layer.receive("room") == {"type": "hello"}
asyncio.run(main())
"""
LIMITER = """
from flask import Flask
from flask_limiter import Limiter
app = Flask("shop")
limiter = Limiter(lambda: "me", app=app, default_limits=["1/hour"], **assigned(*CODE))
app.route("/")(lambda: "")
assert [app.test_client().get("/").status_code for _ in range(2)] == [200, 429]
assert redis.dbsize()
"""
CACHING = """
from flask import Flask
from flask_caching import Cache
cache = Cache(Flask("shop"), config=assigned(*CODE))
cache.set("k", 7)
assert cache.get("k") == 7 and redis.dbsize()
"""
BY_SENTINELS = "{**assigned(CODE[0]), CODE[1]: assigned(CODE[0])['broker_url']}"
BY_SENTINELS += " | dict.fromkeys(CODE[3:], eval(CODE[2]))"

USES = {
    "How programs find the cluster": [
        ("`redis://", "redis", "assert Redis.from_url(CODE[0]).incr('n') == 1"),
        ("for Celery", "celery", CELERY.format("assigned(*CODE)")),
    ],
    "Sentinel URLs": [
        ("Celery", "celery", CELERY.format(BY_SENTINELS) + RESULTS),
        ("RQ", "rq", RQ),
        ("Dramatiq", "dramatiq", DRAMATIQ),
        ("Dramatiq", "huey", HUEY.format(1)),
        ("Dramatiq", "saq", SAQ),
        ("taskiq", "taskiq_redis", TASKIQ),
        ("arq", "arq", ARQ.format("await create_pool(eval(CODE[0]))")),
        ("django-redis", "django_redis", DJANGO_REDIS),
        ("Django Channels", "channels_redis", CHANNELS),
        ("Flask-Limiter", "flask_limiter", LIMITER),
        ("Flask-Caching", "flask_caching", CACHING),
    ],
    "Celery": [("Flower", "flower", FLOWER), ("`celery report`", "celery", REPORT)],
    "RQ and others": [
        ("Dramatiq", "dramatiq", DRAMATIQ),
        ("Huey", "huey", HUEY.format(0)),
        ("Flask-Limiter", "flask_limiter", LIMITER),
        ("SAQ", "saq", SAQ),
        ("arq", "arq", ARQ.format("assigned(CODE[0])['redis_pool']")),
        ("taskiq", "taskiq_redis", TASKIQ),
        ("FastStream", "faststream", FASTSTREAM),
    ],
}
"""For each section: how a row begins, the package that it needs, and a program that uses the row's `CODE`."""
ELSEWHERE = ("[Sentinel]", "[`balsadb.redis`]", "`balsadb proxy", "[`balsadb proxy", "ioredis")
"""Rows that only point to another section, or that are not for Python."""


def rows(section: str) -> list[str]:
    """Return the rows of a section's tables, without their heads."""
    pages = "".join((ROOT / "docs" / name).read_text() for name in ("programs.md", "redis-py.md"))
    text = pages.partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    return re.findall(r"^\| (.*)\n(?!\|-)", text + "\n", re.MULTILINE)


def python_with(package: str) -> str | Path:
    if importlib.util.find_spec(package):
        return sys.executable
    if not PROGRAMS.exists():
        leave_out(f"the Python package {package} (make test-settings)")
    return PROGRAMS / "bin" / "python"


@pytest.mark.parametrize("section", USES)
def test_every_row_is_used(section):
    starts = (*ELSEWHERE, *(start for start, _, _ in USES[section]))
    assert rows(section)
    assert [row for row in rows(section) if not row.startswith(starts)] == []


@pytest.mark.long
@pytest.mark.parametrize(
    ("section", "start", "package", "program"),
    [pytest.param(section, *use, id=f"{section}: {use[1]}") for section in USES for use in USES[section]],
)
def test_a_setting_works(cluster, url, tmp_path, section, start, package, program):
    python = python_with(package)
    (row,) = (row for row in rows(section) if row.startswith(start))
    nodes = [(server.partition(":")[0], int(server.partition(":")[2])) for server in cluster.servers]
    row = row.replace('[("db1", 7001), ...]', repr(nodes)).replace("balsadb:7001", "db1:7001")
    row = re.sub(r"db(\d):7001", lambda found: cluster.servers[int(found[1]) - 1], row)
    names = {"CODE": re.findall("`(.*?)`", row), "NODES": nodes, "SERVERS": ",".join(cluster.servers)}
    paths = [tmp_path, *filter(None, [os.environ.get("PYTHONPATH")])]
    done = subprocess.run(
        [python, "-c", f"globals().update({names!r}){START}{CLIENTS.get(section, '')}{program}"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(map(str, paths))},
        capture_output=True,
        text=True,
        timeout=90,
    )
    assert done.returncode == 0, done.stdout + done.stderr
