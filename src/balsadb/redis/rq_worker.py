"""Recognizes the commands with which an RQ worker keeps its own records.

If one of them fails, the worker drops its job or exits. Jobs share its pool and can handle errors, and RQ has
no hook that tells the two apart. So the call stack is inspected.
"""

from __future__ import annotations

import inspect
import sys
from types import FrameType
from typing import Final

_IDEMPOTENT: Final = frozenset(
    b"MULTI EXEC DEL EXPIRE PERSIST HDEL HMSET HSET SADD SREM ZADD ZREM LREM".split()
)
"""RQ stores states and heartbeats with these, which leave the same data if they run again."""
_WORKERS: Final = ["rq", "worker"], ["rq", "scheduler"]
_LAST_STEPS: Final = "handle_job_success", "handle_job_failure", "handle_job_retry"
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


def _worker_frame() -> FrameType | None:
    frame = inspect.currentframe()
    while frame is not None:
        module = frame.f_globals.get("__name__", "").split(".")
        if module[:2] in _WORKERS:
            return frame
        if module[0] not in _LIBRARIES:
            return None
        frame = frame.f_back
    return None


def is_calling() -> bool:
    """Tell whether a worker makes the current call, and not a job, a callback or any other program."""
    return _worker_frame() is not None


def is_about_to_exit() -> bool:
    """Tell whether a work horse records its job's outcome. It then exits without closing its connections."""
    frame = _worker_frame() if "rq" in sys.modules else None
    if frame is None or frame.f_code.co_name not in _LAST_STEPS:
        return False
    return bool(getattr(frame.f_locals.get("self"), "is_horse", False))


def may_repeat(commands: list[list[bytes]]) -> bool:
    """Tell whether commands are a worker's own, and idempotent."""
    return all(argv[0].upper() in _IDEMPOTENT for argv in commands) and is_calling()
