"""Keeps an error from the caller and repeats the call, for as long as the policy says."""

from __future__ import annotations

from math import inf
from typing import Final

from balsadb.client.core.call import Call
from balsadb.client.failover.pipeline import Pipeline
from balsadb.client.failover.replies import has_met_full_disks

PAUSE_SECONDS_MIN: Final = 0.25
PAUSE_SECONDS_MAX: Final = 4.0
BYTES_PER_SECOND: Final = 16 * 1024
"""A large write is repeated less often, since each attempt enters the log."""


class HeldCall:
    """One connection's call that is to be repeated. Its failed attempt stays in `Replies.due` meanwhile."""

    def __init__(self, pipeline: Pipeline) -> None:
        self.repeat_at = inf
        """When the next attempt is due; infinity if none is."""
        self._pipeline = pipeline
        self._has_given_up = False
        self._attempt: Call | None = None
        self._since = 0.0
        self._deadline = 0.0

    def give_up(self) -> None:
        """Let the caller have this error, and all later ones."""
        self._has_given_up = True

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
            self._attempt = self._pipeline.policy.submit(call.command)
            self._pipeline.replies.replace_oldest(self._attempt)
        return True

    def _may_repeat(self, call: Call, now: float) -> bool:
        pipeline = self._pipeline
        # A later command in flight may have run. And messages would pile up behind the held reply.
        if (
            self._has_given_up
            or pipeline.has_ended
            or len(pipeline.replies.due) > 1
            or pipeline.state.listens
        ):
            return False
        if call is not self._attempt:
            self._attempt = call
            self._since = now
            self._deadline = now + pipeline.policy.repeat_seconds(call)
        elif not (self.repeat_at < inf or has_met_full_disks(call) or pipeline.policy.repeat_seconds(call)):
            return False
        return now < self._deadline
