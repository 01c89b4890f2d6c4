"""The rows of the matrix: a program, its way to the cluster, and the time that a call may take."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from math import inf
from typing import NamedTuple

from django.core.cache.backends.redis import RedisCache

from outages.cells import BEGINNINGS
from outages.programs import (
    NO_RETRY,
    Caller,
    Target,
    celery_chain,
    celery_workers,
    clerk,
    django_cache,
    node_client,
    publisher,
    redis_py,
    rq_job,
    rq_workers,
)
from outages.tasks import STEPS


class Route(NamedTuple):
    """A database, the way to it, and the modules and arguments of the workers that serve it."""

    database: int
    is_proxied: bool
    workers: Callable[[Target], list[list[str]]] = lambda target: []


class Row(NamedTuple):
    """One program."""

    title: str
    route: Route
    program: Callable[[Target], AbstractContextManager[Caller]]
    timeout: float
    """With default settings, the seconds after which an attempt fails. Some clients wait for ever."""
    attempts: int = 1
    set_up: float = 0.0
    """The seconds for which a new connection may wait, before the timeout of the command begins."""
    steps: tuple[str, ...] = ()
    """The tasks that a call causes. Without any, it writes a key."""
    is_held: bool = False
    """The outage meets a worker that ends a task and queues its successor, instead of the sender."""
    subscribes: bool = False
    """It publishes the name of each call instead of writing a key, and a `Subscriber` listens."""

    @property
    def needs_node(self) -> bool:
        return isinstance(self.program, partial) and self.program.func is node_client


# If two workers of one queue end their jobs at once, RQ may leave a dependent job to its next maintenance.
busy_rq_workers = partial(rq_workers, queues=BEGINNINGS)

DIRECT = Route(0, False)
CELERY = Route(1, False, celery_workers)
RESULTS = Route(2, False, partial(celery_workers, results=True))
RQ = Route(3, False, rq_workers)
BUSY_RQ = Route(4, False, busy_rq_workers)
PROXY = Route(5, True)
PROXY_CELERY = Route(6, True, celery_workers)
PROXY_RQ = Route(7, True, rq_workers)
PROXY_BUSY_RQ = Route(8, True, busy_rq_workers)
PROXY_THREADS = Route(9, True, partial(celery_workers, worker_pool="threads"))
OUR_RQ = Route(10, False, partial(busy_rq_workers, kind="balsadb.redis.rq.Worker"))

Chain = partial(Row, steps=STEPS)
Job = partial(Row, steps=STEPS[:1])
Held = partial(Row, steps=STEPS, is_held=True)
rq_jobs = partial(rq_job, dependent=True)
celery_results = partial(celery_chain, results=True)
stock_django_cache = partial(django_cache, backend=RedisCache, pool_class="balsadb.redis.ConnectionPool")
ioredis = partial(node_client, library="ioredis")

MAIN_ROWS = {
    "clerk": Row("the Clerk", DIRECT, clerk, 10),
    "redis": Row("`balsadb.redis`", DIRECT, redis_py, 10),
    "django": Row("`balsadb.django.Cache`", DIRECT, django_cache, 10),
    "celery": Chain("Celery", CELERY, celery_chain, 60),
    "celery-busy": Held("Celery, busy worker", CELERY, celery_chain, 60),
    "rq": Job("RQ", RQ, rq_job, 10),
    "proxy-redis": Row("proxy: redis-py", PROXY, redis_py, 5, attempts=11),
    "proxy-celery": Chain("proxy: Celery", PROXY_CELERY, celery_chain, inf),
    "proxy-rq": Job("proxy: RQ", PROXY_RQ, rq_job, 5, attempts=11),
    "subscriber": Row("a subscriber with `balsadb.redis`", DIRECT, publisher, 10, subscribes=True),
    "proxy-subscriber": Row("proxy: a redis-py subscriber", PROXY, publisher, 5, set_up=5, subscribes=True),
    "proxy-ioredis": Row("proxy: ioredis", PROXY, ioredis, inf),
}
"""The rows of the short form."""

ROWS = MAIN_ROWS | {
    "django-breaker": Row(
        "`balsadb.django.Cache`, `circuit_breaker`", DIRECT, partial(django_cache, circuit_breaker=True), 10
    ),
    "django-stock": Row("Django's Redis backend", DIRECT, stock_django_cache, 10),
    "celery-results": Chain("Celery with results", RESULTS, celery_results, 60),
    "celery-results-busy": Held("Celery with results, busy worker", RESULTS, celery_results, 60),
    "rq-busy": Held("RQ, busy worker", BUSY_RQ, rq_jobs, 10),
    "rq-ours-busy": Held("`balsadb.redis.rq`, busy worker", OUR_RQ, rq_jobs, 10),
    "proxy-celery-busy": Held("proxy: Celery, busy worker", PROXY_CELERY, celery_chain, inf),
    "proxy-celery-threads": Held("proxy: Celery, busy worker, threads", PROXY_THREADS, celery_chain, inf),
    "proxy-rq-busy": Held("proxy: RQ, busy worker", PROXY_BUSY_RQ, rq_jobs, 5),
    "proxy-node-redis": Row("proxy: node-redis", PROXY, partial(node_client, library="redis"), inf),
    "proxy-redis-once": Row(
        "proxy: redis-py, no resend", PROXY, partial(redis_py, retry=NO_RETRY), 5, set_up=5
    ),
    "proxy-celery-once": Chain(
        "proxy: Celery, no resend", PROXY_CELERY, partial(celery_chain, task_publish_retry=False), inf
    ),
    "proxy-rq-once": Job("proxy: RQ, no resend", PROXY_RQ, partial(rq_job, retry=NO_RETRY), 5, set_up=5),
    "proxy-ioredis-once": Row(
        "proxy: ioredis, no resend", PROXY, partial(ioredis, maxRetriesPerRequest=0), inf
    ),
}
