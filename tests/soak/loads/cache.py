"""A cache with eviction: it keeps its limit, and a hit has the newest value."""

from __future__ import annotations

from soak.deployment import CACHE_BYTES, CACHE_DATABASE
from soak.loads.load import Load
from soak.results import WrongResult, expect, payload

VALUE_BYTES = 24 * 1024
RECENT = 2 * CACHE_BYTES // VALUE_BYTES
"""Reads choose among this many keys, half of which fit."""
OVERSHOOT_BYTES = 4 * 2**20
"""Eviction may lag by this much (docs/eviction.md)."""
TTL_SECONDS = 10


class Cache(Load):
    """Writes ever new keys, some with a TTL, and overwrites and reads recent ones."""

    rate = 4.0

    def prepare(self) -> None:
        self._client = self.proxied(CACHE_DATABASE)
        self._versions: dict[int, int] = {}
        self._newest = self._writes = 0

    def step(self) -> None:
        self._writes += 1
        if self._writes % 4:
            self._newest += 1
            self._versions.pop(self._newest - RECENT, None)
            key = self._newest
        else:
            key = self._recent_key()
        ttl = TTL_SECONDS if self._writes % 5 == 0 else None
        with self.timed():
            self._client.set(f"page:{key}", payload(self._writes, VALUE_BYTES), ex=ttl)
        self._versions[key] = self._writes
        key = self._recent_key()
        with self.timed():
            value = self._client.get(f"page:{key}")
        if value is not None:
            expect(value, payload(self._versions[key], VALUE_BYTES), f"page:{key}")
            self.checked += 1
        if self._writes % 40 == 0 and (used := self._used()) > CACHE_BYTES + OVERSHOOT_BYTES:
            raise WrongResult(f"the cache has {used} bytes")

    def conclude(self) -> None:
        self.wait_for(lambda: self._used() <= CACHE_BYTES)
        if (used := self._used()) > CACHE_BYTES:
            raise WrongResult(f"the idle cache has {used} bytes")

    def _recent_key(self) -> int:
        return self.random.choice(list(self._versions))

    def _used(self) -> int:
        return self._client.info("memory")[f"used_memory_db{CACHE_DATABASE}"]
