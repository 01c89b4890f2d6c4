"""Django: its own cache, and sessions in it."""

import django
from django.conf import settings

from programs.place import CACHE_URL

settings.configure(
    CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": CACHE_URL}},
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    SECRET_KEY="x",
)
django.setup()


def main():
    from django.contrib.sessions.backends.cache import SessionStore
    from django.core.cache import cache

    cache.set("a", [1, 2], timeout=30)
    assert cache.get("a") == [1, 2]
    assert cache.add("a", 1) is False
    cache.set_many({"b": 1, "c": 2})
    assert cache.incr("b", 4) == 5
    assert cache.get_many(["b", "c", "none"]) == {"b": 5, "c": 2}
    session = SessionStore()
    session["user"] = 42
    session.create()
    assert SessionStore(session.session_key)["user"] == 42
