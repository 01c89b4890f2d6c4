"""RQ: a job, one that depends on it, one that fails, one for later."""

from datetime import timedelta

from redis import Redis
from rq import Queue

from kit.waiting import wait_until
from programs.place import URL, running


def add(x, y):
    return x + y


def main():
    queue = Queue(connection=Redis.from_url(URL))
    first = queue.enqueue(add, 2, 3)
    second = queue.enqueue(add, 1, 1, depends_on=first)
    failing = queue.enqueue(add, 1)
    later = queue.enqueue_in(timedelta(seconds=1), add, 4, 4)
    jobs = [first, second, later]
    with running("rq.cli", "worker", "--url", URL, "--with-scheduler"):
        wait_until(lambda: all(job.get_status() == "finished" for job in jobs), 20)
        wait_until(lambda: failing.get_status() == "failed", 20)
    assert [job.return_value(refresh=True) for job in jobs] == [5, 2, 8]
    assert failing.id in queue.failed_job_registry
