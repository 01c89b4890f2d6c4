"""The program that `django_pages.py` measures. The Python of each build runs it.

    python django_site.py SETUP URL

A page reads a session, makes 20 `get` calls one after the other, and one `set`. For each line of its
input, the program serves pages for that many seconds, and prints its pages a second and its CPU seconds for
a page.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import django
import redis
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache
from django.core.signals import request_finished, request_started

import balsadb.redis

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

Step = Callable[[], object]


def _connect(url: str) -> redis.Redis:
    return (balsadb.redis.Redis if url.startswith("balsadb") else redis.Redis).from_url(url)


def _page(session: str) -> None:
    request_started.send(None)
    found = [SessionStore(session).get("user"), *(cache.get(key) for key in KEYS)]
    if found != [7, *[VALUE] * len(KEYS)]:
        sys.exit("the cache has returned a wrong value")
    cache.set("seen", VALUE, 300)
    request_finished.send(None)


def _site(setup: str, url: str) -> tuple[Step, Step]:
    """Return what happens before each page, which is not measured, and the page."""
    if setup == "get":
        client = _connect(url)
        client.set("key", VALUE)
        return lambda: None, partial(client.get, "key")
    settings.configure(SECRET_KEY="benchmark", CACHES={"default": {**SETUPS[setup], "LOCATION": [url]}})
    django.setup()
    cache.set_many(dict.fromkeys(KEYS, VALUE), 3600)
    session = SessionStore()
    session["user"] = 7
    session.create()
    page = partial(_page, session.session_key)
    if setup != "changing":
        return lambda: None, page
    other = _connect(url)
    stored: dict[str, Any] = {key: other.get(key) for key in map(cache.make_key, CHANGED)}
    return partial(other.mset, stored), page


def main(setup: str, url: str) -> None:
    """Serve the turns that the input asks for."""
    prepare, page = _site(setup, url)
    for line in sys.stdin:
        page()  # reconnects after a pause
        count = 0
        seconds = 0.0
        cpu = 0.0
        while seconds < float(line):
            prepare()
            began, used = time.perf_counter(), time.process_time()
            page()
            cpu += time.process_time() - used
            seconds += time.perf_counter() - began
            count += 1
        print(count / seconds, cpu / count, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
