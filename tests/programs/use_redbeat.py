"""celery-redbeat: a schedule of Celery that is kept in Redis. At a cluster it has our transport."""

from celery import Celery
from redbeat import RedBeatSchedulerEntry

from kit.waiting import wait_until
from programs.place import CLUSTER_URL, URL, running

url = CLUSTER_URL.replace("balsadb://", "redis://") or URL
app = Celery("programs.use_redbeat", broker=url, backend=f"balsadb+{url}" if CLUSTER_URL else url)
app.conf.update(redbeat_redis_url=URL, beat_max_loop_interval=1, redbeat_lock_timeout=30)
if CLUSTER_URL:
    import balsadb.redis

    app.conf.broker_transport = "balsadb.redis.kombu:Transport"
    app.conf.redbeat_redis_url = "redis://"  # is only printed
    app.redbeat_redis = balsadb.redis.Redis.from_url(url, decode_responses=True)


@app.task
def tick():
    return "tick"


def main():
    entry = RedBeatSchedulerEntry("often", "programs.use_redbeat.tick", 1, app=app)
    entry.save()
    with running("celery", "-A", "programs.use_redbeat", "beat", "-S", "redbeat.RedBeatScheduler"):
        with app.connection() as connection:
            queue = connection.SimpleQueue("celery")
            for _ in range(2):  # the lock is extended in between
                assert queue.get(timeout=30).headers["task"] == "programs.use_redbeat.tick"
        wait_until(lambda: RedBeatSchedulerEntry.from_key(entry.key, app=app).total_run_count, 20)
