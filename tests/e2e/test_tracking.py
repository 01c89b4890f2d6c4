"""redis-py's client-side cache on every node, while others write through another one."""

from __future__ import annotations

import threading
import time

import pytest
import redis

CacheConfig = pytest.importorskip(
    "redis.cache", reason="redis-py has no client-side cache before 5.1"
).CacheConfig


def client(address: str, **options) -> redis.Redis:
    host, port = address.rsplit(":", 1)
    return redis.Redis(host, int(port), protocol=3, socket_timeout=10, **options)


def until(read, value: bytes) -> None:
    """Read until there is a value; a copy that is too old would stay for ever."""
    deadline = time.monotonic() + 10
    while (found := read()) != value:
        assert time.monotonic() < deadline, f"{found!r} and never {value!r}"


@pytest.mark.parametrize("place", range(3))
def test_a_copy_lives_until_the_key_changes_through_another_node(shared_cluster, place):
    writer = client(shared_cluster.servers[(place + 1) % 3])
    with client(shared_cluster.servers[place], cache_config=CacheConfig()) as reader:
        writer.set("copied", "1")
        until(lambda: reader.get("copied"), b"1")
        cache = reader.get_cache()
        assert cache.size == 1
        writer.set("copied", "2")
        until(lambda: reader.get("copied"), b"2")
        writer.delete("copied")
        until(lambda: reader.get("copied"), None)


def test_no_copy_outlives_a_change_that_came_while_it_was_read(shared_cluster):
    """Reads and writes of the same keys race; at the end every copy is that of the last write."""
    keys = [f"race:{number}" for number in range(8)]
    done = threading.Event()

    def write() -> None:
        with client(shared_cluster.servers[0]) as writer:
            for count in range(150):
                pipe = writer.pipeline(transaction=False)
                for key in keys:
                    pipe.set(key, count)
                pipe.execute()
            done.set()

    thread = threading.Thread(target=write)
    with client(shared_cluster.servers[1], cache_config=CacheConfig()) as reader:
        thread.start()
        while not done.is_set():
            for key in keys:
                reader.get(key)
        thread.join()
        for key in keys:
            until(lambda key=key: reader.get(key), b"149")
