"""The tasks, and their workers: `python -m soak.loads.workers celery|rq URL`."""

from __future__ import annotations

import sys

from kit.workers import note_run

VISIBILITY_SECONDS = 24 * 3600
"""No worker is killed, so no task has a reason to run twice."""


def note(path: str, number: int) -> int:
    """Record outside the database that a task ran, and return its result."""
    note_run(path, number)
    return -number


def celery_app(url: str):
    from celery import Celery

    import balsadb.redis.celery  # noqa: F401

    app = Celery("soak", broker=url, set_as_current=False)
    app.conf.update(
        task_acks_late=True,
        task_ignore_result=True,
        worker_enable_remote_control=False,
        broker_connection_retry_on_startup=True,
        broker_transport_options={"visibility_timeout": VISIBILITY_SECONDS},
    )
    app.task(name="note", shared=False)(note)
    return app


def rq_connection(url: str):
    import redis

    return redis.Redis.from_url(url, socket_timeout=None)


if __name__ == "__main__":
    _, library, url = sys.argv
    if library == "celery":
        quiet = ["--without-mingle", "--without-gossip", "--loglevel", "warning"]
        celery_app(url).worker_main(["--quiet", "worker", "--pool", "solo", *quiet])
    else:
        from rq import SimpleWorker

        SimpleWorker(["default"], connection=rq_connection(url)).work(logging_level="WARNING")
