"""rq-scheduler: a job that is put into its queue when its time has come."""

from datetime import UTC, datetime

from redis import Redis
from rq import Queue
from rq_scheduler import Scheduler

from kit.waiting import wait_until
from programs.place import URL


def add(x, y):
    return x + y


def main():
    connection = Redis.from_url(URL)
    scheduler = Scheduler(connection=connection)
    job = scheduler.schedule(datetime.now(UTC), add, [1, 2], interval=60)
    assert job in scheduler
    assert scheduler.acquire_lock()
    scheduler.enqueue_jobs()
    scheduler.remove_lock()
    assert wait_until(lambda: Queue(connection=connection).job_ids, 20) == [job.id]
    scheduler.cancel(job)
    assert job not in scheduler
