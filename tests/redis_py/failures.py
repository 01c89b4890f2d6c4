"""What programs do with redis-py, while the leader is killed again and again; then everything is counted.

`python tests/redis_py/failures.py SECONDS` does it for so long, with a kill every 5 s. Beside it runs
redis-py by itself, which repeats what has failed.
"""

from __future__ import annotations

import sys
import threading
import time
from collections import Counter
from contextlib import closing

import redis
from redis.backoff import ExponentialBackoff
from redis.retry import Retry

from balsadb.redis import Redis
from balsadb.testing import LocalCluster


class Work:
    """Loops in threads that share a client, and what they have counted."""

    def __init__(self, client, seconds, prefix=""):
        self.client = client
        self.prefix = prefix
        self.end = time.monotonic() + seconds
        self.done = Counter()
        self.counting = threading.Lock()
        self.errors = Counter()
        self.longest = 0.0

    def increment(self):
        self.client.incr(self.prefix + "increment")
        return 1

    def connect(self):
        """Write through a new connection, which has to open a session first."""
        pool = self.client.connection_pool
        with closing(type(pool)(connection_class=pool.connection_class, **pool.connection_kwargs)) as new:
            type(self.client)(connection_pool=new).incr(self.prefix + "connect")
        return 1

    def pipeline(self):
        with self.client.pipeline(transaction=False) as pipe:
            for _ in range(10):
                pipe.incr(self.prefix + "pipeline")
            return len(pipe.execute())

    def transaction(self):
        with self.client.pipeline() as pipe:
            left, right = pipe.incr(self.prefix + "transaction").incr(self.prefix + "other").execute()
        assert left == right
        return 1

    def watch(self):
        def add(pipe):
            value = int(pipe.get(self.prefix + "watch") or 0)
            pipe.multi()
            pipe.set(self.prefix + "watch", value + 1)

        self.client.transaction(add, self.prefix + "watch")
        return 1

    def lock(self):
        with self.client.lock(self.prefix + "the lock", timeout=60):
            self.client.set(self.prefix + "lock", int(self.client.get(self.prefix + "lock") or 0) + 1)
        return 1

    def push(self):
        self.client.rpush(self.prefix + "queue", "job")
        return 1

    def pop(self):
        return 0 if self.client.blpop(self.prefix + "queue", timeout=1) is None else 1

    def loop(self, name):
        while time.monotonic() < self.end:
            begin = time.monotonic()
            try:
                count = getattr(self, name)()
                with self.counting:
                    self.done[name] += count
            except redis.RedisError as error:
                self.errors[f"{name}: {type(error).__name__}: {error}"] += 1
                time.sleep(0.01)
            self.longest = max(self.longest, time.monotonic() - begin)
            time.sleep(0.002)  # a machine that is busy with this alone starts no node

    def start(self):
        names = ["increment", "connect", "pipeline", "transaction", "watch", "lock", "push", "pop"]
        self.threads = [threading.Thread(target=self.loop, args=[name]) for name in names * 2]
        for thread in self.threads:
            thread.start()

    def report(self, counted):
        """Return what was lost, below 0, or done twice, by what was done."""
        for thread in self.threads:
            thread.join()
        found = {
            name: int(counted.get(self.prefix + name) or 0)
            for name in self.done
            if name not in ("push", "pop")
        }
        found["push"] = self.done["pop"] + counted.llen(self.prefix + "queue")
        return {name: count - self.done[name] for name, count in found.items()}


def kill_leaders(cluster, until, every, freeze=False):
    """Kill or freeze the leader every so many seconds, and bring it back; returns how often."""
    kills = 0
    while time.monotonic() + every < until:
        time.sleep(every)
        leader = cluster.wait_leader()
        (cluster.pause if freeze else cluster.kill)(leader)
        kills += 1
        time.sleep(2 if freeze else 0.5)
        (cluster.resume if freeze else cluster.start)(leader)
        cluster.wait_ready(timeout=120)
    return kills


def main():
    seconds = float(sys.argv[1])
    cluster = LocalCluster(nodes=3)
    with closing(cluster):
        cluster.start()
        cluster.wait_ready(timeout=120)
        host, port = cluster.servers[0].split(":")
        ours = Redis.from_url("balsadb://" + ",".join(cluster.servers))
        plain = redis.Redis(host, int(port), retry=Retry(ExponentialBackoff(), 10))
        works = {"balsadb.redis": Work(ours, seconds), "redis-py": Work(plain, seconds, "plain:")}
        for work in works.values():
            work.start()
        print(kill_leaders(cluster, work.end, 5), "leaders were killed")
        for name, work in works.items():
            differences = work.report(ours)
            print(f"{name}: {sum(work.done.values())} done, the longest call took {work.longest:.1f} s")
            print(f"  lost (below 0) or done twice: {differences}; {sum(work.errors.values())} errors")
            print(*(f"  {count} x {text}" for text, count in work.errors.most_common(5)), sep="\n")


if __name__ == "__main__":
    main()
