"""The client that all threads of a process share."""

from __future__ import annotations

import os
import weakref
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from itertools import batched
from math import ceil
from typing import Any, Final

from django.core.cache.backends.redis import RedisCacheClient

from balsadb.django.entries import drop_everywhere
from balsadb.django.local import LocalCache
from balsadb.django.options import choose_pool, read_options, refuse_unknown
from balsadb.django.requests import request_began_at
from balsadb.django.session_keys import SessionKey
from balsadb.redis import ConnectionPool, Redis
from balsadb.util.values import read_flag, read_size

UNLIMITED: Final = 2**31
"""The default `max_connections`. That of redis-py would limit how many threads a process can have."""
SCAN_COUNT: Final = 1000


def _disconnect(pool: Any, local: LocalCache | None, pid: int) -> None:
    if pid != os.getpid():
        return
    if isinstance(pool, ConnectionPool):
        pool.disconnect(inuse_connections=False)
    else:
        pool.disconnect()
    if local is not None:
        local.disconnect()


class CacheClient(RedisCacheClient):
    """Keeps one redis-py client, where Django makes one for each call, and perhaps a local cache."""

    def __init__(self, servers: list[str], /, **given: Any) -> None:
        url, options = read_options(servers[0], given)
        self.local_bytes = read_size(options.pop("local_cache", 0) or 0, "local_cache")
        self.ignores_errors = read_flag(options.pop("ignore_exceptions", False), "IGNORE_EXCEPTIONS")
        if self.ignores_errors:  # or else each call of a page would wait for its timeout
            options.setdefault("circuit_breaker", True)
        super().__init__([url], **options)
        self._pool_class: Any = choose_pool(self._pool_class)
        if issubclass(self._pool_class, ConnectionPool):
            self._pool_options.setdefault("max_connections", UNLIMITED)
        self._open()
        refuse_unknown(self._pools[0], given)

    def _open(self) -> None:
        """Make all that a fork can't share. Even a pool's lock may be held by a thread of the parent."""
        pool = self._pool_class._from_whole_url(self._servers[0], **self._pool_options)
        self._pools = {0: pool}
        self._redis = Redis(connection_pool=pool)
        self._encode = pool.get_encoder().encode
        self._local = LocalCache(pool, self.local_bytes) if self.local_bytes else None
        self._pid = os.getpid()
        # A pool is in a cycle, so the garbage collector might find a socket first, and warn that it is open.
        weakref.finalize(self._redis, _disconnect, pool, self._local, self._pid).atexit = False

    def get_client(self, key: str | None = None, *, write: bool = False) -> Redis:
        """Return this process's client."""
        if self._pid != os.getpid():  # uWSGI forks without running the hooks of `os.register_at_fork`
            self._open()
        return self._redis

    def disconnect(self) -> None:
        """Close the connections. A later call opens another."""
        _disconnect(self.get_client().connection_pool, self._local, self._pid)

    # ------------------------------------------------------------------ reads

    def get(self, key: str, default: Any) -> Any:
        """Return a key's value."""
        client = self.get_client(key)
        if self._local is None or isinstance(key, SessionKey) or (began_at := request_began_at()) is None:
            value = client.get(key)
        else:
            name = self._encode(key)
            found = self._local.read([name], began_at)
            value = found[name] if found else client.get(key)
        return default if value is None else self._serializer.loads(value)

    def get_many(self, keys: Collection[str]) -> Any:
        """Return the keys that exist, with their values."""
        client = self.get_client()
        if self._local is None or (began_at := request_began_at()) is None:
            return super().get_many(keys)
        names = {self._encode(key): key for key in keys}
        local = [name for name, key in names.items() if not isinstance(key, SessionKey)]
        found: dict[bytes, Any] = self._local.read(local, began_at)
        if missing := [name for name in names if name not in found]:
            found.update(zip(missing, client.mget(missing), strict=True))
        loads = self._serializer.loads
        return {key: loads(found[name]) for name, key in names.items() if found[name] is not None}

    def ttl(self, key: str) -> int | None:
        """Return the seconds until a key expires: 0 if it does not exist, and None if it never does."""
        seconds: Any = self.get_client(key).ttl(key)
        return None if seconds == -1 else max(int(seconds), 0)

    # ------------------------------------------------------------------ writes

    @contextmanager
    def _changing(self, keys: Collection[str] | None) -> Iterator[None]:
        """Drop keys from the local caches after a write, also one that fails: it may have taken effect."""
        try:
            yield
        finally:
            drop_everywhere(None if keys is None else list(map(self._encode, keys)))

    def _set_precisely(self, key: str, value: Any, seconds: float, *, nx: bool = False) -> bool:
        """Set a key whose timeout has a fraction, which Django's own client does not take."""
        data = self._serializer.dumps(value)
        return bool(self.get_client(key).set(key, data, px=ceil(seconds * 1000), nx=nx))

    def add(self, key: str, value: Any, timeout: float | None) -> Any:
        """Set a key unless it exists."""
        with self._changing([key]):
            if isinstance(timeout, float):
                return self._set_precisely(key, value, timeout, nx=True)
            return super().add(key, value, timeout)

    def set(self, key: str, value: Any, timeout: float | None) -> None:
        """Set a key."""
        with self._changing([key]):
            if isinstance(timeout, float):
                self._set_precisely(key, value, timeout)
            else:
                super().set(key, value, timeout)

    def touch(self, key: str, timeout: float | None) -> Any:
        """Change when a key expires."""
        with self._changing([key]):
            if isinstance(timeout, float):
                return bool(self.get_client(key).pexpire(key, ceil(timeout * 1000)))
            return super().touch(key, timeout)

    def incr(self, key: str, delta: int) -> Any:
        """Add to a number."""
        with self._changing([key]):
            return super().incr(key, delta)

    def delete(self, key: str) -> Any:
        """Delete a key."""
        with self._changing([key]):
            return super().delete(key)

    def set_many(self, data: Mapping[str, Any], timeout: float | None) -> None:
        """Set several keys."""
        with self._changing(data):
            if isinstance(timeout, float):
                pipeline = self.get_client().pipeline()
                for key, value in data.items():
                    pipeline.set(key, self._serializer.dumps(value), px=ceil(timeout * 1000))
                pipeline.execute()
            else:
                super().set_many(data, timeout)

    def delete_many(self, keys: Collection[str]) -> None:
        """Delete several keys."""
        with self._changing(keys):
            super().delete_many(keys)

    def delete_pattern(self, pattern: str, count: int | None) -> int:
        """Delete the keys that match a pattern, `count` in each step, and return their number."""
        client: Any = self.get_client(write=True)
        count = count or SCAN_COUNT
        deleted = 0
        for keys in batched(client.scan_iter(match=pattern, count=count), count, strict=False):
            with self._changing(keys):
                deleted += client.delete(*keys)
        return deleted

    def clear(self) -> Any:
        """Delete all keys of the database."""
        with self._changing(None):
            return super().clear()
