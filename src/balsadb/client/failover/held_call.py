"""Keeps an error from a worker, and repeats its call where that can't double anything.

Those are a write that full disks have refused, a call that has timed out without an effect before its client
was known as a worker, and a record of RQ whose outcome a restore has left unknown.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.failover.job_formats import is_rq_record
from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.replies import has_met_full_disks
from balsadb.errors import NotApplied, SessionExpired

PAUSE_SECONDS_MIN: Final = 0.25
PAUSE_SECONDS_MAX: Final = 4.0
BYTES_PER_SECOND: Final = 16 * 1024
"""A large write is repeated less often, since each attempt enters the log."""


class HeldCall:
    """One connection's call that is to be repeated. Its failed attempt stays in `Replies.due` meanwhile."""

    def __init__(self, pipeline: Pipeline, is_worker: Callable[[], bool] | None) -> None:
        self.repeat_at = inf
        """When the next attempt is due; infinity if none is."""
        self._pipeline = pipeline
        self._is_worker = is_worker
        self._attempt: Call | None = None
        self._since = 0.0
        self._deadline = 0.0

    def give_up(self) -> None:
        """Let the client have this refusal, and all later ones."""
        self._is_worker = None

    def holds(self, call: Call, now: float) -> bool:
        """Tell whether the oldest call, which has an error, is still to wait. Repeat it when that is due."""
        if not self._may_repeat(call, now):
            self.repeat_at = inf
            self._attempt = None
            return False
        if self.repeat_at == inf:
            pause = min(max(PAUSE_SECONDS_MIN, now - self._since), PAUSE_SECONDS_MAX)
            self.repeat_at = min(now + pause + call.command.size / BYTES_PER_SECOND, self._deadline)
            self._pipeline.replies.keep_alone()
        elif now >= self.repeat_at:
            self.repeat_at = inf
            self._attempt = self._pipeline.sender.repeat(call.command)
            self._pipeline.replies.replace_oldest(self._attempt)
        return True

    def _may_repeat(self, call: Call, now: float) -> bool:
        pipeline = self._pipeline
        # A later command in flight may have run. And messages would pile up behind the held reply.
        if self._is_worker is None or len(pipeline.replies.due) > 1 or pipeline.state.listens:
            return False
        is_held = call is self._attempt and self.repeat_at < inf
        if pipeline.has_ended or not (is_held or self._is_repeatable(call)):
            return False
        if call is not self._attempt:
            if not self._is_worker():
                return False
            self._attempt = call
            self._since = now
            self._deadline = now + pipeline.sender.patience
        if now >= self._deadline and pipeline.sender.remote is not None:
            self.give_up()  # the client may be one that handles the error, and goes on to free space
        return now < self._deadline

    def _is_repeatable(self, call: Call) -> bool:
        remote = self._pipeline.sender.remote
        if remote is None:
            return has_met_full_disks(call)
        if has_met_full_disks(call):
            return remote.is_worker() or remote.signs.recognize_fork()
        if isinstance(call.error, SessionExpired):  # so the first attempt can't run after the second
            return is_rq_record(call.command)
        blocks = call.wait is not None or call.command.seconds > 0
        return isinstance(call.error, NotApplied) and not blocks and remote.signs.recognize_fork()
