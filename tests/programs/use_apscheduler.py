"""APScheduler: jobs that are kept in Redis."""

import threading

from apscheduler.jobstores.redis import RedisJobStore
from apscheduler.schedulers.background import BackgroundScheduler

from programs.place import DATABASE, HOST, PORT

done = threading.Event()


def work():
    done.set()


def main():
    scheduler = BackgroundScheduler(jobstores={"default": RedisJobStore(db=DATABASE, host=HOST, port=PORT)})
    scheduler.start()
    scheduler.add_job(work, "interval", seconds=0.5, id="often")
    assert done.wait(20)
    assert scheduler.get_job("often")
    scheduler.remove_job("often")
    assert scheduler.get_jobs() == []
    scheduler.shutdown()
