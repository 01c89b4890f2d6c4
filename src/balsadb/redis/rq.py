"""RQ's workers with fewer writes for a job: `rq worker --worker-class balsadb.redis.rq.Worker`.

Between two jobs, RQ sends three heartbeats of three commands each and stores the state `idle` twice, and each
command waits for a sync. These workers send a heartbeat as one transaction, and leave out the repetitions.
"""

from __future__ import annotations

from math import inf
from time import monotonic
from typing import Any, Final

import rq.worker

_FRESH_SECONDS: Final = 1.0
"""For how long a heartbeat is not repeated. It outlasts the longest wait for a job by over a minute."""


class _FewerWrites(rq.worker.BaseWorker):
    _fresh_until = -inf
    """Until then, the worker's record is known to have almost the whole TTL of a waiting worker."""
    _stored_state: str | None = None
    """The state that the record is known to have. A write in the caller's pipeline may never be sent."""

    def heartbeat(self, timeout: int | None = None, pipeline: Any = None) -> None:
        if timeout:
            self._fresh_until = -inf
        if pipeline is not None:
            super().heartbeat(timeout, pipeline)
        elif (now := monotonic()) >= self._fresh_until:
            with self.connection.pipeline() as together:
                super().heartbeat(timeout, together)
                together.execute()
            if not timeout:
                self._fresh_until = now + _FRESH_SECONDS

    def set_state(self, state: str, pipeline: Any = None) -> None:
        if pipeline is not None or state != self._stored_state:
            self._stored_state = None
            super().set_state(state, pipeline)
            if pipeline is None:
                self._stored_state = state

    def execute_job(self, job: Any, queue: Any) -> None:
        try:
            super().execute_job(job, queue)
        finally:
            self._fresh_until = -inf  # a work horse has shortened the TTL, unseen by this process


class Worker(_FewerWrites, rq.worker.Worker):
    """Runs each job in a child process, like `rq.Worker`."""


class SimpleWorker(_FewerWrites, rq.worker.SimpleWorker):
    """Runs jobs in its own process, like `rq.SimpleWorker`."""
