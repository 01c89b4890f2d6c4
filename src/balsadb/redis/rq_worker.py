"""Recognizes the commands with which an RQ worker keeps its own records.

If one of them fails, the worker drops its job or exits. Jobs share its pool and can handle errors, and RQ has
no hook that tells the two apart. So the call stack is inspected, but only after a write has failed.
"""

from __future__ import annotations

import inspect
from typing import Final

from balsadb.client.failover.job_formats import RQ_IDEMPOTENT

_WORKERS: Final = ["rq", "worker"], ["rq", "scheduler"]
_LIBRARIES: Final = [
    "balsadb",
    "redis",
    "rq",
    "ddtrace",
    "elasticapm",
    "newrelic",
    "opentelemetry",
    "sentry_sdk",
    "wrapt",
]
"""What may lie between a worker and its connection. Monitoring libraries wrap the methods of redis-py."""


def is_calling() -> bool:
    """Tell whether a worker makes the current call, and not a job, a callback or any other program."""
    frame = inspect.currentframe()
    while frame is not None:
        module = frame.f_globals.get("__name__", "").split(".")
        if module[:2] in _WORKERS:
            return True
        if module[0] not in _LIBRARIES:
            return False
        frame = frame.f_back
    return False


def may_repeat(commands: list[list[bytes]]) -> bool:
    """Tell whether commands are a worker's own, and idempotent."""
    return all(argv[0].upper() in RQ_IDEMPOTENT for argv in commands) and is_calling()
