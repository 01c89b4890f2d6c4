"""The Celery application of senders and workers. `python -m outages.celery_app SETTINGS` is a worker."""

from __future__ import annotations

import importlib
import json
import sys

from celery import Celery

from outages import tasks


def make_app(settings: dict) -> Celery:
    if settings["broker_url"].startswith("balsadb"):
        importlib.import_module("balsadb.redis.celery")
    app = Celery("outages", set_as_current=False)
    app.conf.update(settings)
    for step in tasks.STEPS:
        app.task(getattr(tasks, step), name=step, shared=False)
    return app


if __name__ == "__main__":
    # Two processes hold a task when the outage begins, and the third is idle.
    make_app(json.loads(sys.argv[1])).worker_main(["worker", "--concurrency=3", "--loglevel=INFO"])
