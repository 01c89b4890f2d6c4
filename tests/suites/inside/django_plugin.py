"""Runs Django's tests under pytest: on a Redis with Django's own backend, and on a node with ours.

With `--local-cache`, each test runs inside a request, since only then is the local cache used.
"""

import os
import sys
from pathlib import Path

import django
import pytest
import redis
from django.conf import settings
from django.core.cache.backends import redis as backend
from django.core.signals import request_finished, request_started
from django.test import utils

SOURCE = Path(__file__).resolve().parents[3] / "src"
URL = f"redis://127.0.0.1:{os.environ['SUITE_PORT']}"


def pytest_addoption(parser):
    parser.addoption("--local-cache")


def pytest_configure(config):
    sys.path += [str(SOURCE), str(config.rootpath / "tests")]
    cache = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": URL}
    with redis.Redis.from_url(URL) as client:
        if "balsadb_version" in client.info():
            from balsadb.django import Cache

            backend.RedisCache = Cache  # the tests find their settings by this name
            cache["OPTIONS"] = {"local_cache": config.getoption("--local-cache")}
    settings.configure(
        CACHES={"default": cache},
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3"}},
        INSTALLED_APPS=["django.contrib.sessions", "cache", "sessions_tests"],
        SECRET_KEY="suite",
        USE_TZ=False,
    )
    django.setup()
    utils.setup_test_environment()
    utils.setup_databases(verbosity=0, interactive=False)


@pytest.fixture(autouse=True)
def inside_a_request(pytestconfig):
    if not pytestconfig.getoption("--local-cache"):
        yield
        return
    request_started.send(None)
    yield
    if requests := sys.modules.get("balsadb.django.requests"):
        assert requests.request_began_at() is not None
    request_finished.send(None)
