"""The programs of the rows. Each yields a function that makes one call, and checks its reply."""

from __future__ import annotations

import json
import os
import subprocess
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

import redis
import rq
from django.core.cache.backends.redis import RedisCache
from redis.backoff import NoBackoff
from redis.retry import Retry

import balsadb.redis
from balsadb import BlockingClerk, ClerkOptions
from balsadb.django import Cache
from outages import tasks
from outages.celery_app import make_app

Caller = Callable[[str], bool]
NO_RETRY = Retry(NoBackoff(), 0)
NODE_PACKAGES = ("ioredis@6", "redis@6")


class Target(NamedTuple):
    """What a program is told."""

    url: str
    timeout: float | None
    """None leaves the library's default."""
    marks: Path
    node_modules: Path
    beginning: str = ""

    @property
    def is_direct(self) -> bool:
        return self.url.startswith("balsadb")

    @property
    def options(self) -> dict[str, float]:
        return {} if self.timeout is None else {"socket_timeout": self.timeout}


@contextmanager
def clerk(target: Target) -> Iterator[Caller]:
    options = {}
    if target.timeout is not None:
        options = {"timeout": target.timeout, "options": ClerkOptions(session_ttl=2 * target.timeout)}
    with BlockingClerk(target.url, **options) as client:
        yield lambda name: client.increment(name) == 1


def redis_client(target: Target, **options: object) -> redis.Redis:
    if target.is_direct:
        return balsadb.redis.Redis.from_url(target.url, **target.options, **options)
    # Unlike `from_url`, the constructor turns redis-py's retries on.
    url = urlsplit(target.url)
    return redis.Redis(url.hostname, url.port, int(url.path[1:]), **target.options, **options)


@contextmanager
def redis_py(target: Target, **options: object) -> Iterator[Caller]:
    with redis_client(target, **options) as client:
        yield lambda name: client.incr(name) == 1


@contextmanager
def publisher(target: Target) -> Iterator[Caller]:
    def publish(name: str) -> bool:
        client.publish(name.rpartition("-")[0], name)  # on the channel of its user
        return True

    with redis_client(target, **({} if target.is_direct else {"retry": NO_RETRY})) as client:
        yield publish


@contextmanager
def django_cache(target: Target, backend: type[RedisCache] = Cache, **options: object) -> Iterator[Caller]:
    # Our backend shares its pool among equal settings, but each caller stands for a process.
    options = {"client_name": uuid.uuid4().hex, **target.options, **options}
    cache = backend([target.url], {"OPTIONS": options, "KEY_FUNCTION": lambda key, *_: key})
    yield lambda name: cache.add(name, 1, timeout=None)  # a second run would reply False


def _celery_settings(target: Target, results: bool) -> dict[str, object]:
    settings = {"broker_url": target.url}
    if results:
        settings["result_backend"] = target.url
    if target.is_direct and target.timeout is not None:
        settings |= {"broker_transport_options": target.options, "redis_socket_timeout": target.timeout}
    return settings


@contextmanager
def celery_chain(target: Target, results: bool = False, **settings: object) -> Iterator[Caller]:
    def send(name: str) -> bool:
        first, second = (app.tasks[step].si(str(target.marks / name)) for step in tasks.STEPS)
        (first | second).delay()
        return True

    with make_app(_celery_settings(target, results) | settings) as app:
        app.set_current()  # for this thread
        yield send


def celery_workers(target: Target, results: bool = False, **settings: object) -> list[list[str]]:
    return [["outages.celery_app", json.dumps(_celery_settings(target, results) | settings)]]


@contextmanager
def rq_job(target: Target, dependent: bool = False, **options: object) -> Iterator[Caller]:
    def send(name: str) -> bool:
        # Without a pipeline, the write in flight would only be the one that registers the queue.
        pipeline = client.pipeline() if target.beginning == "during" else None
        job = queue.enqueue(tasks.first, str(target.marks / name), pipeline=pipeline)
        if pipeline is not None:
            pipeline.execute()
        if dependent:
            queue.enqueue(tasks.second, str(target.marks / name), depends_on=job)
        return True

    with redis_client(target, **options) as client:
        queue = rq.Queue(target.beginning if dependent else "default", connection=client)
        yield send


def rq_workers(target: Target, queues: tuple[str, ...] = ("default",), kind: str = "") -> list[list[str]]:
    flags = ["--connection-class", "balsadb.redis.Redis"] if target.is_direct else []
    flags += ["--worker-class", kind] if kind else []
    return [["rq.cli", "worker", "--url", target.url, *flags, queue] for queue in queues]


@contextmanager
def node_client(target: Target, library: str, **options: object) -> Iterator[Caller]:
    def increment(name: str) -> bool:
        print(name, file=process.stdin, flush=True)
        outcome = json.loads(process.stdout.readline())
        if "error" in outcome:
            raise RuntimeError(outcome["error"])
        return outcome["reply"] == 1

    with subprocess.Popen(
        ["node", Path(__file__).with_name("node_client.js"), library, target.url, json.dumps(options)],
        env=os.environ | {"NODE_PATH": str(target.node_modules)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        yield increment
