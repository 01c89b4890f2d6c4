"""The program that `django_pages.py` measures. The Python of each build runs it.

    python django_site.py SETUP URL

A page reads a session, makes 20 `get` calls one after the other, and one `set`.
"""

from __future__ import annotations

import sys
from functools import partial
from typing import Any

import django
import redis
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache
from django.core.signals import request_finished, request_started

import balsadb.redis
from turns import Work, serve

KEYS = [f"fragment:{number}" for number in range(20)]
VALUE = "x" * 256
CHANGED = KEYS[:4]
"""What another process overwrites before each page of the set-up `changing`."""
STOCK = "django.core.cache.backends.redis.RedisCache"
LOCAL = {"BACKEND": "balsadb.django.Cache", "OPTIONS": {"local_cache": "16mb"}}
SETUPS: dict[str, dict[str, Any]] = {
    "redis": {"BACKEND": STOCK},
    "stock": {"BACKEND": STOCK, "OPTIONS": {"pool_class": "balsadb.redis.ConnectionPool"}},
    "backend": {"BACKEND": "balsadb.django.Cache"},
    "leases": {"BACKEND": "balsadb.django.Cache", "OPTIONS": {"read_leases": True}},
    "local": LOCAL,
    "changing": LOCAL,
}


def _connect(url: str) -> redis.Redis:
    return (balsadb.redis.Redis if url.startswith("balsadb") else redis.Redis).from_url(url)


def _page(session: str) -> None:
    request_started.send(None)
    found = [SessionStore(session).get("user"), *(cache.get(key) for key in KEYS)]
    if found != [7, *[VALUE] * len(KEYS)]:
        sys.exit("the cache has returned a wrong value")
    cache.set("seen", VALUE, 300)
    request_finished.send(None)


def _site(setup: str, url: str) -> Work:
    if setup == "get":
        client = _connect(url)
        client.set("key", VALUE)
        return Work(partial(client.get, "key"))
    settings.configure(SECRET_KEY="benchmark", CACHES={"default": {**SETUPS[setup], "LOCATION": [url]}})
    django.setup()
    cache.set_many(dict.fromkeys(KEYS, VALUE), 3600)
    session = SessionStore()
    session["user"] = 7
    session.create()
    page = partial(_page, session.session_key)
    if setup != "changing":
        return Work(page)
    other = _connect(url)
    stored: dict[str, Any] = {key: other.get(key) for key in map(cache.make_key, CHANGED)}
    return Work(page, prepare=partial(other.mset, stored))


if __name__ == "__main__":
    work = _site(*sys.argv[1:])
    serve(lambda: work)
