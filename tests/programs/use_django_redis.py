"""django-redis: times to live, a lock, keys by pattern."""

import django
from django.conf import settings

from programs.place import CACHE_URL

settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": CACHE_URL}})
django.setup()


def main():
    from django.core.cache import cache

    cache.set("a", {"x": 1}, timeout=30)
    assert 28 <= cache.ttl("a") <= 30
    assert cache.set("a", 1, nx=True) is False
    cache.set("n", 1)
    assert cache.incr("n", 10) == 11
    with cache.lock("one", timeout=5):
        assert not cache.lock("one", timeout=5, blocking_timeout=0.1).acquire()
    cache.set_many({f"user:{i}": i for i in range(20)})
    assert cache.delete_pattern("user:*") == 20
