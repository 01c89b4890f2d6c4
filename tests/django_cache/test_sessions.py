"""Sessions in the cache: a logout holds, and an outage logs nobody out."""

from __future__ import annotations

import asyncio
import hashlib
import sys
from types import SimpleNamespace

import pytest
import redis

from balsadb.redis import Redis
from balsadb.testing import LocalCluster
from django_cache.test_local import keep, request

pytestmark = pytest.mark.slow

OURS = "balsadb.django.sessions"


@pytest.fixture
def site(make_cache, monkeypatch):
    """A function that gives Django a cache and a session engine, and returns its store."""
    from django.conf import UserSettingsHolder, global_settings, settings
    from django.contrib.sessions.backends import cache as stock

    from balsadb.django import sessions

    class Prefixed(stock.SessionStore):
        cache_key_prefix = "visitor:"

    monkeypatch.setitem(sys.modules, "prefixed", SimpleNamespace(SessionStore=Prefixed))
    before = settings._wrapped

    def configure(cache, engine=sessions.__name__):
        settings._wrapped = UserSettingsHolder(global_settings)
        settings.SECRET_KEY = "made-up"
        settings.SESSION_ENGINE = engine
        monkeypatch.setattr(stock, "caches", {"default": cache})
        return sys.modules[engine].SessionStore

    yield configure
    settings._wrapped = before


def log_in(store):
    session = store()
    session["user"] = "ada"
    session.create()
    return session


@pytest.mark.parametrize("engine", [OURS, "django.contrib.sessions.backends.cache", "prefixed"])
def test_a_logout_in_another_process_holds_with_a_local_cache(site, make_cache, url, engine, monkeypatch):
    from django.contrib.sessions.backends.base import UpdateError

    monkeypatch.setattr("balsadb.django.local.AGE_MAX", 600)
    cache = make_cache(url, local_cache="1mb")
    cache.key_func = lambda key, *_: hashlib.sha256(key.encode()).hexdigest()
    session = log_in(site(cache, engine))
    cache.set("page", "text")
    with request(), Redis.from_url(url) as other:
        assert keep(cache, "page") == "text"
        assert keep(cache, session.cache_key) == {"user": "ada"}
        assert len(cache.get_many(["page", session.cache_key])) == 2
        other.flushdb()
        assert cache.get_many(["page", session.cache_key]) == {"page": "text"}
        with pytest.raises(UpdateError):
            session.save()
        assert not other.keys()


def test_a_request_in_an_outage_fails_and_keeps_its_cookie(site, make_cache):
    from django.contrib.sessions.middleware import SessionMiddleware
    from django.http import HttpRequest, HttpResponse

    def visit(key):
        page = HttpRequest()
        page.COOKIES["sessionid"] = key
        return SessionMiddleware(view)(page)

    def view(page):
        try:
            return HttpResponse(page.session.get("user", "nobody"))
        except redis.ConnectionError:
            return HttpResponse(status=500)

    with LocalCluster(1) as cluster:
        url = f"balsadb://{cluster.servers[0]}/1"
        key = log_in(site(make_cache(url, socket_timeout=60))).session_key
        cluster.kill()
        store = site(make_cache(url, socket_timeout=0.1))
        response = visit(key)
        assert (response.status_code, list(response.cookies)) == (500, [])
        with pytest.raises(redis.ConnectionError):
            asyncio.run(store(key).aload())
        cluster.start()
        store = site(make_cache(url, socket_timeout=60))
        assert visit(key).content == b"ada"
        assert asyncio.run(store(key).aload()) == {"user": "ada"}


@pytest.mark.parametrize("stored", [None, b"no pickle", b"cremoved_module\nBasket\n."])
def test_a_session_that_is_missing_or_unreadable_begins_anew(site, make_cache, url, stored):
    cache = make_cache(url)
    store = site(cache)
    old = log_in(store)
    with Redis.from_url(url) as other:
        other.flushdb()
        if stored:
            other.set(cache.make_key(old.cache_key), stored)
    session = store(old.session_key)
    assert (session.load(), session.session_key) == ({}, None)
