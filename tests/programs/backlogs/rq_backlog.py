"""RQ: a worker cleans up and requeues abandoned jobs when it starts; then the queue is emptied."""

import sys
import uuid

from rq import Queue, Retry, SimpleWorker, get_current_job

from programs.backlogs.connection import connect, note
from programs.backlogs.trial import ABANDONED, expect


def work():
    note(get_current_job().id)


def ids(kind, numbers):
    return [str(uuid.uuid5(uuid.NAMESPACE_OID, f"{kind}{number}")) for number in numbers]


def run(trial):
    redis, queue = trial.redis, Queue(connection=trial.redis)
    job = queue.enqueue(work, retry=Retry(1))
    finished, started = queue.finished_job_registry.key, queue.started_job_registry.key

    expired_ids = sorted(ids("finished", range(trial.jobs)))  # sorted ones fill faster

    def queued(numbers):
        some = ids("queued", numbers)
        yield from (("COPY", job.key, job.key_for(one)) for one in some)
        yield "RPUSH", queue.key, *some

    def expired(numbers):
        yield "ZADD", finished, *(word for number in numbers for word in (1, expired_ids[number]))

    def abandoned(numbers):
        for one in ids("abandoned", numbers):
            yield "COPY", job.key, job.key_for(one)
            yield "HSET", job.key_for(one), "status", "started"
            yield "ZADD", started, 1, f"{one}:execution"

    trial.fill("queued jobs", trial.jobs, queued)
    trial.fill("finished jobs that have expired", trial.jobs, expired)
    trial.fill("jobs of a dead worker", ABANDONED, abandoned)
    ran = trial.work("a worker starts, cleans up and requeues", [sys.executable, "-m", __name__])
    expect("expired jobs", redis.zcount(finished, 0, 1), 0)
    expect("abandoned jobs", redis.zcount(started, 0, 1), 0)
    trial.account(trial.jobs + ABANDONED + 1, ran, len(queue))
    left, keys = len(queue), redis.dbsize()
    trial.step("Queue.empty()", queue.empty)
    expect("queued jobs", len(queue), 0)
    expect("all queued jobs were deleted", keys - redis.dbsize() >= left, True)


if __name__ == "__main__":
    connection = connect()
    SimpleWorker([Queue(connection=connection)], connection=connection).work()
