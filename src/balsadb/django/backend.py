"""Django's Redis backend, with one client for each process, and some additions of django-redis."""

from __future__ import annotations

import contextlib
import re
import weakref
from collections.abc import Callable, Coroutine, Sequence
from functools import cached_property
from typing import Any

from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.cache.backends.base import DEFAULT_TIMEOUT
from django.core.cache.backends.redis import RedisCache
from django.core.signals import setting_changed
from redis.lock import Lock

from balsadb.django.client import CacheClient
from balsadb.django.ignoring import django_redis_setting, ignorable
from balsadb.django.options import read_location
from balsadb.django.session_keys import SessionKey, is_of_session

_clients: list[tuple[object, weakref.ref[CacheClient]]] = []
"""This process's clients, each with the settings that it was made from, which may not be hashable."""
_kept: set[CacheClient] = set()
"""Those of `CACHES`, whose backends Django may drop after each request. Others end with their backends."""


def _twin_of(name: str) -> Callable[..., Coroutine[Any, Any, Any]]:
    """Return an async method that runs the method `name` in the request's thread."""

    async def twin(self: Cache, *given: Any, **named: Any) -> Any:
        return await sync_to_async(getattr(self, name), thread_sensitive=True)(*given, **named)

    return twin


class Cache(RedisCache):
    """A cache in a BalsaDB cluster. It stores what Django's Redis backend stores.

    Django makes an instance for each thread, and under ASGI for each request. Those with equal settings share
    their connections.
    """

    def __init__(self, server: str | Sequence[str], params: dict[str, Any]) -> None:
        super().__init__([server] if isinstance(server, str) else list(server), params)
        self._class = CacheClient

    get = ignorable(RedisCache.get, lambda key, default=None, version=None: default)
    get_many = ignorable(RedisCache.get_many, lambda keys, version=None: {})
    has_key = ignorable(RedisCache.has_key)
    add = ignorable(RedisCache.add)
    set = ignorable(RedisCache.set)
    set_many = ignorable(RedisCache.set_many)
    touch = ignorable(RedisCache.touch)
    incr = ignorable(RedisCache.incr)
    delete = ignorable(RedisCache.delete)
    delete_many = ignorable(RedisCache.delete_many)
    clear = ignorable(RedisCache.clear)

    # Before 6.1, Django builds these from `aget`, `aset` and `adelete`, so they are not atomic.
    aincr = _twin_of("incr")
    ahas_key = _twin_of("has_key")
    aget_many = _twin_of("get_many")
    aset_many = _twin_of("set_many")
    adelete_many = _twin_of("delete_many")
    aincr_version = _twin_of("incr_version")

    @ignorable
    def incr_version(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        """Move a value and its expiry to another version.

        Its steps ignore no error, which would pass for a missing key.
        """
        old: int = self.version if version is None else version
        if (value := super().get(key, self._missing_key, old)) is self._missing_key:
            raise ValueError(f"Key '{key}' not found")
        super().set(key, value, self.ttl(key, old), old + delta)
        super().delete(key, old)
        return old + delta

    def get_backend_timeout(self, timeout: Any = DEFAULT_TIMEOUT) -> Any:
        """Return a timeout in seconds. It keeps a fraction, since rounding down could make it 0."""
        seconds = self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        has_fraction = isinstance(seconds, float) and seconds > 0 and not seconds.is_integer()
        return seconds if has_fraction else super().get_backend_timeout(timeout)

    def ttl(self, key: Any, version: int | None = None) -> int | None:
        """Return the seconds until a key expires: 0 if it does not exist, and None if it never does."""
        return self._cache.ttl(self.make_and_validate_key(key, version))

    def lock(
        self,
        key: Any,
        version: int | None = None,
        timeout: float | None = None,
        sleep: float = 0.1,
        blocking: bool = True,
        blocking_timeout: float | None = None,
        *,
        thread_local: bool = True,
    ) -> Lock:
        """Return a lock of redis-py, under the name that django-redis gives it. It ignores no error."""
        name = self.make_key(key, version)
        return Lock(self._cache.get_client(), name, timeout, sleep, blocking, blocking_timeout, thread_local)

    @ignorable
    def delete_pattern(
        self,
        pattern: str,
        version: int | None = None,
        prefix: str | None = None,
        *,
        itersize: int | None = None,
    ) -> int:
        """Delete the keys of one prefix and version that match a glob pattern, and return their number."""
        prefix = _literal(self.key_prefix if prefix is None else prefix)
        whole = self.key_func(pattern, prefix, _literal(self.version if version is None else version))
        return self._cache.delete_pattern(whole, itersize)

    def make_and_validate_key(self, key: Any, version: int | None = None) -> str:
        """Return a key's name in the database. That of a session is marked, whatever KEY_FUNCTION does."""
        name: str = super().make_and_validate_key(key, version)
        return SessionKey(name) if self._cache.local_bytes and is_of_session(key) else name

    @cached_property
    def _cache(self) -> CacheClient:
        options = {"IGNORE_EXCEPTIONS": django_redis_setting("IGNORE_EXCEPTIONS", False), **self._options}
        wanted = self._class, self._servers, options
        while True:  # of the clients that threads add at the same time, all use the first
            for made_from, reference in _clients.copy():
                if made_from == wanted and (client := reference()) is not None:
                    if self._is_in_settings():
                        _kept.add(client)
                    return client
            new = self._class([read_location(self._servers)], **options)
            _clients.append((wanted, weakref.ref(new, _remove)))

    def _is_in_settings(self) -> bool:
        places = [one.get("LOCATION", "") for one in settings.CACHES.values()] if settings.configured else []
        return any(self._servers == ([place] if isinstance(place, str) else list(place)) for place in places)


def _literal(part: object) -> str:
    """Return a glob pattern that matches only this part of a key."""
    return re.sub(r"[\\*?\[]", r"\\\g<0>", str(part))


def _remove(dead: weakref.ref[CacheClient]) -> None:
    for entry in _clients.copy():
        if entry[1] is dead:
            with contextlib.suppress(ValueError):
                _clients.remove(entry)


def _forget_clients(setting: str, **_: Any) -> None:
    """Close the connections when a test overrides the caches. Django may never free the old backends."""
    if setting == "CACHES":
        while _clients:
            if (client := _clients.pop()[1]()) is not None:
                client.disconnect()
        _kept.clear()


setting_changed.connect(_forget_clients)
