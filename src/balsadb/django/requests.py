"""Knows when the request began that the calling thread serves.

Under ASGI, Django gives each request a thread for its synchronous code, which includes these receivers and
the calls behind `aget` and its relatives. A context variable would not do: some versions run receivers in a
copy of the context, and tasks that outlive the request would inherit it.
"""

from __future__ import annotations

import os
import threading
from time import monotonic
from typing import Any

from django.core.signals import request_finished, request_started


class _Request(threading.local):
    began_at = 0.0
    pid: int | None = None
    """None outside a request. A process that a request forks is outside too."""


_request = _Request()


def request_began_at() -> float | None:
    """Return when this thread's request began; None outside a request."""
    return _request.began_at if _request.pid == os.getpid() else None


def _begin(**_: Any) -> None:
    _request.began_at = monotonic()
    _request.pid = os.getpid()


def _finish(**_: Any) -> None:
    _request.pid = None


request_started.connect(_begin)
request_finished.connect(_finish)
