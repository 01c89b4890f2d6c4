"""Locks: those of redis-py, python-redis-lock, portalocker and Redlock."""

import portalocker
import redis
import redis_lock
from redlock import Redlock

from programs.place import DATABASE, HOST, PORT, URL


def main():
    server = redis.Redis.from_url(URL)
    with server.lock("a", timeout=10) as held:
        assert held.extend(5)
        assert not server.lock("a").acquire(blocking=False)
    with redis_lock.Lock(server, "b", expire=10):
        assert not redis_lock.Lock(server, "b").acquire(blocking=False)
    with portalocker.RedisLock("c", connection=server):
        try:
            portalocker.RedisLock("c", connection=redis.Redis.from_url(URL), timeout=0.1).acquire()
        except portalocker.AlreadyLocked:
            pass
        else:
            raise AssertionError("two have the lock")
    manager = Redlock([{"host": HOST, "port": PORT, "db": DATABASE}], retry_count=1)
    lock = manager.lock("d", 10_000)
    assert lock
    assert not manager.lock("d", 10_000)
    manager.unlock(lock)
    assert manager.lock("d", 10_000)
