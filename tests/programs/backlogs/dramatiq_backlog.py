"""Dramatiq: maintenance requeues a dead worker's messages and drops old dead letters; then a flush."""

import sys
import uuid

import dramatiq
from dramatiq.brokers.redis import RedisBroker

from programs.backlogs.connection import connect, note
from programs.backlogs.trial import expect

QUEUE, MESSAGES = "dramatiq:default", "dramatiq:default.msgs"
DEAD, DEAD_MESSAGES = "dramatiq:default.XQ", "dramatiq:default.XQ.msgs"
HELD = "dramatiq:__acks__.dead.default"

broker = RedisBroker(client=connect())
dramatiq.set_broker(broker)


@dramatiq.actor
def work(job):
    note(job)


def run(trial):
    redis = trial.redis
    work.send("ARGUMENT")
    [(first, message)] = redis.hgetall(MESSAGES).items()
    broker.flush("default")

    all_ids = sorted(str(uuid.uuid4()).encode() for _ in range(trial.jobs))  # sorted ones fill faster

    def copies(numbers):
        ids = all_ids[numbers.start : numbers.stop]
        texts = [message.replace(first, one).replace(b"ARGUMENT", one) for one in ids]
        return ids, [word for pair in zip(ids, texts, strict=True) for word in pair]

    def held(numbers):
        ids, pairs = copies(numbers)
        return ("HSET", MESSAGES, *pairs), ("SADD", HELD, *ids)

    def dead(numbers):
        ids, pairs = copies(numbers)
        return ("HSET", DEAD_MESSAGES, *pairs), ("ZADD", DEAD, *(word for one in ids for word in (1, one)))

    trial.fill("messages of a dead worker", trial.jobs, held)
    trial.fill("dead letters that have expired", trial.jobs, dead)
    redis.zadd("dramatiq:__heartbeats__", {"dead": 1})
    # One call in a thousand, of any producer or worker, runs the maintenance.
    maintaining = RedisBroker(client=redis, maintenance_chance=1_000_000)
    trial.step("maintenance requeues and cleans up", lambda: maintaining.do_qsize("default"))
    expect("queued messages", redis.llen(QUEUE), trial.jobs)
    expect("keys of the dead worker and of dead letters", redis.exists(HELD, DEAD, DEAD_MESSAGES), 0)
    command = [sys.executable, "-m", "dramatiq", __name__, "--processes", "1", "--threads", "1"]
    ran = trial.work("a worker starts", command)
    trial.account(trial.jobs, ran, redis.hlen(MESSAGES))
    trial.step("flush()", lambda: broker.flush("default"))
    expect("keys of the queue", redis.exists(QUEUE, MESSAGES), 0)
