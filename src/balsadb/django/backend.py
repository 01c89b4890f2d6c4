"""Django's Redis backend, with one client for each process."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Any

from django.core.cache.backends.redis import RedisCache
from django.core.signals import setting_changed

from balsadb.django.client import CacheClient
from balsadb.django.options import read_location

_clients: list[tuple[object, CacheClient]] = []
"""This process's clients, each with the settings that it was made from, which may not be hashable."""


class Cache(RedisCache):
    """A cache in a BalsaDB cluster. It stores what Django's Redis backend stores.

    Django makes an instance for each thread, and under ASGI for each request. Those with equal settings share
    their connections.
    """

    def __init__(self, server: str | Sequence[str], params: dict[str, Any]) -> None:
        super().__init__([server] if isinstance(server, str) else list(server), params)
        self._class = CacheClient

    @cached_property
    def _cache(self) -> CacheClient:
        wanted = self._class, self._servers, dict(self._options)
        while True:  # of the clients that threads add at the same time, all use the first
            for settings, client in _clients:
                if settings == wanted:
                    return client
            _clients.append((wanted, self._class([read_location(self._servers)], **self._options)))


def _forget_clients(setting: str, **_: Any) -> None:
    """Let go of the connections when a test overrides the caches."""
    if setting == "CACHES":
        _clients.clear()


setting_changed.connect(_forget_clients)
