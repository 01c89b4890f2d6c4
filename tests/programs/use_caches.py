"""Caches of answers and functions: aiocache, dogpile.cache, cachelib."""

from aiocache import Cache
from cachelib import RedisCache
from dogpile.cache import make_region

from programs.place import DATABASE, HOST, PORT, URL


async def main():
    cache = Cache(Cache.REDIS, endpoint=HOST, port=PORT, db=DATABASE)
    await cache.set("a", "x", ttl=30)
    assert await cache.get("a") == "x"
    assert await cache.increment("n", 2) == 2
    await cache.close()

    region = make_region().configure(
        "dogpile.cache.redis", arguments={"url": URL, "distributed_lock": True, "lock_timeout": 5}
    )
    assert region.get_or_create("b", lambda: [1]) == [1]
    assert region.get_or_create("b", lambda: [2]) == [1]
    region.delete("b")
    assert region.get_or_create("b", lambda: [2]) == [2]

    simple = RedisCache(HOST, PORT, db=DATABASE, key_prefix="simple:")
    assert simple.set("c", 1, timeout=30)
    assert simple.inc("c", 2) == 3
