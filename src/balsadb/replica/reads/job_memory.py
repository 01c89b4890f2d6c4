"""Decides which jobs may take more memory (rule R9).

All jobs share one CPU, so nothing is gained if several large ones grow at once. Only the oldest may, and it
never waits for a later one. Estimates decide who waits, but only measured memory makes a read fail.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

from balsadb.kv.apply.machine import StateMachine
from balsadb.replica.limits import ReplicaOptions
from balsadb.replica.reads.job import Job

RELIEF_MS: Final = 100
"""The least time between two attempts to free memory, each of which takes milliseconds."""
UNREAD_BYTES: Final = 128 * 1024 * 1024
UNREAD_SHARE: Final = 8
UNREAD_MS: Final = 1_000
"""The oldest large job waits this long while clients have more to read than `UNREAD_BYTES`, or than that
share of the budget. The later ones wait for their turn as the oldest. Most clients read in time."""


class Verdict(Enum):
    """What the oldest job does next."""

    RUN = "run"
    WAIT = "wait"
    FAIL = "fail"


class JobMemory:
    """The rules. In each method, `jobs` are in the order of their arrival."""

    def __init__(self, machine: StateMachine, options: ReplicaOptions) -> None:
        self._machine = machine
        self.budget = machine.state.budget
        self._small_bytes = options.small_read_bytes
        self._later_bytes_max = options.later_reads_bytes_max
        self._relieved_ms = -RELIEF_MS

    def allowed_later(self, jobs: list[Job]) -> list[Job]:
        """Return the jobs behind the oldest that may go on."""
        room = self.budget.room() - jobs[0].wanted_bytes
        must_wait = self._is_crowded(jobs) or self._has_much_unread()
        most = self._small_bytes if must_wait else self._later_bytes_max
        return [
            job for job in jobs[1:] if job.size <= most and job.wanted_bytes <= room and not job.is_deferred
        ]

    def _is_crowded(self, jobs: list[Job]) -> bool:
        return sum(job.size for job in jobs[1:] if job.size > self._small_bytes) > self._later_bytes_max

    def grown(self, jobs: list[Job], job: Job, before: int) -> None:
        """Note that a job has had a slice. One that has just loaded a large value must not wait with it."""
        if job is not jobs[0] and job.size - before > self._small_bytes and self._is_crowded(jobs):
            _defer(job)

    def judge_oldest(self, jobs: list[Job], now_ms: int) -> Verdict:
        """Decide about the oldest job, and free memory for it if necessary."""
        budget = self.budget
        oldest = jobs[0]
        wanted = oldest.wanted_bytes
        if oldest.size <= self._small_bytes:
            return Verdict.RUN
        if self._has_much_unread():
            oldest.waits_until_ms = oldest.waits_until_ms or now_ms + UNREAD_MS
            if now_ms < oldest.waits_until_ms:
                return Verdict.WAIT
        if wanted <= budget.room():
            return Verdict.RUN
        self.relieve(jobs, now_ms)
        if wanted > budget.last_room():
            self._free(jobs)
        return Verdict.RUN if wanted <= budget.last_room() else Verdict.FAIL

    def _has_much_unread(self) -> bool:
        return self.budget.unread_bytes() > min(UNREAD_BYTES, self.budget.limit // UNREAD_SHARE)

    def relieve(self, jobs: list[Job], now_ms: int) -> None:
        """Make room for writes and for the oldest job, unless the last attempt was too recent."""
        if now_ms - self._relieved_ms >= RELIEF_MS:
            self._relieved_ms = now_ms
            self._free(jobs)

    def _free(self, jobs: list[Job]) -> None:
        budget = self.budget
        wanted = jobs[0].wanted_bytes if jobs else 0
        self._machine.state.search_cache.expire_cursors(self._machine.log_time_ms, False)
        if budget.room() < wanted:
            budget.give_back()
        if budget.room() < wanted and self._machine.state.search_cache.shrink(wanted - budget.room()):
            budget.give_back()
        started = [job for job in jobs[1:] if job.size and job.refusal is None]
        if started and budget.room() < wanted:
            for job in started:
                _defer(job)
            budget.give_back()


def _defer(job: Job) -> None:
    job.is_deferred = True
    job.reset()
