"""The client that all threads of a process share."""

from __future__ import annotations

import os
from typing import Any, Final

from django.core.cache.backends.redis import RedisCacheClient

from balsadb.django.options import choose_pool
from balsadb.redis import ConnectionPool, Redis

UNLIMITED: Final = 2**31
"""The default `max_connections`. That of redis-py would limit how many threads a process can have."""


class CacheClient(RedisCacheClient):
    """Keeps one redis-py client, where Django makes one for each call."""

    def __init__(self, servers: list[str], **options: Any) -> None:
        super().__init__(servers, **options)
        self._pool_class: Any = choose_pool(self._pool_class)
        if issubclass(self._pool_class, ConnectionPool):
            self._pool_options.setdefault("max_connections", UNLIMITED)
        self._open()

    def _open(self) -> None:
        """Make all that a fork can't share. Even a pool's lock may be held by a thread of the parent."""
        pool = self._pool_class.from_url(self._servers[0], **self._pool_options)
        self._pools = {0: pool}
        self._redis = Redis(connection_pool=pool)
        self._pid = os.getpid()

    def get_client(self, key: str | None = None, *, write: bool = False) -> Redis:
        """Return this process's client."""
        if self._pid != os.getpid():  # uWSGI forks without running the hooks of `os.register_at_fork`
            self._open()
        return self._redis
