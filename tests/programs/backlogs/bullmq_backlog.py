"""BullMQ: failed jobs are retried, a worker requeues stalled ones, and the queue is drained and cleaned."""

import subprocess
from functools import partial
from pathlib import Path

from programs.backlogs.connection import PATIENCE_SECONDS
from programs.backlogs.trial import ABANDONED, expect

NODE = ["node", str(Path(__file__).with_name("bullmq.js"))]
KEY = "bull:backlog:"


def call(action):
    done = subprocess.run(
        [*NODE, action], capture_output=True, text=True, timeout=PATIENCE_SECONDS, check=False
    )
    if done.returncode:
        raise RuntimeError(done.stderr[-1_000:])


def run(trial):
    redis = trial.redis
    call("samples")
    for state in "completed", "failed":
        redis.rename(KEY + state + "-sample", state)
        redis.delete(KEY + state)

    def finished(state, numbers):
        yield from (("COPY", state, f"{KEY}{state[0]}{number}") for number in numbers)
        yield (
            "ZADD",
            KEY + state,
            *(word for number in numbers for word in (number + 1, f"{state[0]}{number}")),
        )

    def stalled(numbers):
        for number in numbers:
            yield "COPY", "failed", f"{KEY}s{number}"
            yield "HDEL", f"{KEY}s{number}", "finishedOn", "failedReason"
            yield "LPUSH", KEY + "active", f"s{number}"

    trial.fill("failed jobs", trial.jobs, partial(finished, "failed"))
    trial.fill("jobs of a dead worker", ABANDONED, stalled)
    trial.step("retryJobs()", partial(call, "retry"))
    expect(
        "waiting and failed jobs", (redis.llen(KEY + "wait"), redis.zcard(KEY + "failed")), (trial.jobs, 0)
    )
    ran = trial.work("a worker starts and requeues", [*NODE, "work"], lambda: redis.llen(KEY + "active") < 10)
    left, keys = redis.llen(KEY + "wait"), redis.dbsize()
    trial.account(trial.jobs + ABANDONED, ran, left + redis.llen(KEY + "active"))
    trial.step("drain()", partial(call, "drain"))
    expect("waiting jobs", redis.llen(KEY + "wait"), 0)
    expect("all waiting jobs were deleted", keys - redis.dbsize() >= left, True)
    trial.fill("completed jobs", trial.jobs, partial(finished, "completed"))
    trial.step("clean()", partial(call, "clean"))
    expect("completed jobs", redis.zcard(KEY + "completed"), 0)
    call("obliterate")
    expect("keys of the queue", redis.keys(KEY + "*"), [])
