"""IGNORE_EXCEPTIONS: a call that the cluster fails returns what it does with django-redis."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import wraps
from typing import Any, Final

import redis
from django.conf import settings

from balsadb.django.session_keys import is_only_in_cache

_FAILURES: Final = redis.ConnectionError, redis.TimeoutError, redis.ResponseError
_OF_VALUES: Final = "value is not an integer", "increment or decrement would overflow"
"""Errors of `incr` that are about the program's values."""


def django_redis_setting(name: str, default: Any = None) -> Any:
    """Return a setting of django-redis that applies to all caches."""
    return getattr(settings, f"DJANGO_REDIS_{name}", default) if settings.configured else default


def _nothing(*_: Any, **__: Any) -> None:
    return None


def ignorable(method: Callable[..., Any], instead: Callable[..., Any] = _nothing) -> Callable[..., Any]:
    """Wrap a method of the backend. After an error that is ignored, `instead` gets its arguments.

    A session's errors are never ignored: its visitor would lose the cookie, or a logout would not hold.
    """

    @wraps(method)
    def wrapped(cache: Any, /, *given: Any, **named: Any) -> Any:
        try:
            return method(cache, *given, **named)
        except _FAILURES as error:
            key = given[0] if given else named.get("key")
            if not cache._cache.ignores_errors or is_only_in_cache(key) or str(error).startswith(_OF_VALUES):
                raise
            if django_redis_setting("LOG_IGNORED_EXCEPTIONS"):
                logger = logging.getLogger(django_redis_setting("LOGGER", "django_redis.cache"))
                logger.exception("A failed call of the cache is ignored")
            return instead(*given, **named)

    return wrapped
