"""Celery: a worker restores a dead worker's messages when it starts; then the queue is purged."""

import json
import os
import sys
import uuid

from celery import Celery

from programs.backlogs.connection import note
from programs.backlogs.trial import ABANDONED, expect

app = Celery(__name__, broker=";".join(f"sentinel://{node}" for node in os.environ["SENTINELS"].split(",")))
app.conf.broker_transport_options = {"master_name": "mymaster"}
app.conf.broker_connection_retry_on_startup = True


@app.task(bind=True, ignore_result=True)
def work(task):
    note(task.request.id)


def purge():
    with app.connection_for_write() as connection:
        app.control.purge(connection)


def run(trial):
    redis = trial.redis
    first = work.delay().id
    message = redis.rpop("celery").decode()
    tag = json.loads(message)["properties"]["delivery_tag"]

    def copy():
        one = str(uuid.uuid4())
        return one, message.replace(first, one).replace(tag, one)

    def unacknowledged(numbers):
        for one, text in (copy() for _ in numbers):
            yield "HSET", "unacked", one, f'[{text}, "", "celery"]'
            yield "ZADD", "unacked_index", 1, one

    trial.fill("queued messages", trial.jobs, lambda some: [("LPUSH", "celery", *(copy()[1] for _ in some))])
    trial.fill("messages of a dead worker", ABANDONED, unacknowledged)
    command = [sys.executable, "-m", "celery", "-A", __name__, "worker", "-c", "1"]
    ran = trial.work("a worker starts and requeues", command, lambda: not redis.zcount("unacked_index", 0, 1))
    trial.account(trial.jobs + ABANDONED, ran, redis.llen("celery") + redis.hlen("unacked"))
    trial.step("purge()", purge)
    expect("queued messages", redis.llen("celery"), 0)
