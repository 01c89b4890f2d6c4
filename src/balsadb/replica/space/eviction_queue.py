"""The keys that one eviction policy may evict, in the order of their last use. Only the leader has these.

The queue knows at most the keys that fit in its memory, and at first none. Keys that it does not know have
not been used lately, so a scan puts them at the front when keys must be evicted.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from itertools import islice
from typing import Final
from zlib import crc32

from balsadb.kv.store.cached_store import CachedStore
from balsadb.kv.store.key_encoding import keys_of

ENTRY_BYTES: Final = 170
"""Memory of a key in the queue, besides its name."""
SAMPLES: Final = 5
SAMPLED_MIN: Final = 512
"""Policies other than LRU compare `SAMPLES` keys for each that they evict, and at least this many."""
SCANNED_KEYS: Final = 512
HALF_LIFE_MS: Final = 60_000
"""The use counts of LFU are halved at this interval."""
_COUNT_BITS: Final = 20
_COUNT_MAX: Final = (1 << _COUNT_BITS) - 1


def _decayed(score: int, period: int) -> int:
    """Return an LFU score's use count as of `period`. The score also holds the period of the last use."""
    return (score & _COUNT_MAX) >> min(_COUNT_BITS, period - (score >> _COUNT_BITS))


class EvictionQueue:
    """The candidates of the databases that share a limit and a policy."""

    def __init__(self, policy: bytes, generations: list[int], bytes_max: int) -> None:
        """`generations` are those of the databases (`kv.store.key_encoding`)."""
        self._generations = sorted(generations)
        self._needs_ttl = policy.startswith(b"volatile")
        self._by_recency = policy.endswith(b"lru")
        self._by_frequency = policy.endswith(b"lfu")
        self._by_deadline = policy.endswith(b"ttl")
        self._scores: OrderedDict[bytes, int] = OrderedDict()
        """Storage keys, least recently used first, each with its use count or expiry time."""
        self._move_to_end: Callable[[bytes], None] = self._scores.move_to_end
        self._room = bytes_max
        self._scan_at: bytes | None = b""
        """Where the scan for unknown keys goes on; None if the queue has all keys."""
        self._has_overflowed = False
        """True if a key was dropped for lack of memory since the scan began."""
        self._draws = 0

    def __len__(self) -> int:
        """Return the number of known keys."""
        return len(self._scores)

    def use(self, name: bytes, deadline_ms: int, now_ms: int) -> None:
        """Note a use of an existing key; `deadline_ms` is its expiry time, 0 for none, or -1 if unknown."""
        if self._needs_ttl and not deadline_ms:
            self.forget(name)
            return
        scores = self._scores
        is_known = name in scores
        if self._by_recency and is_known:
            self._move_to_end(name)
            return
        former = scores[name] if is_known else -1
        if self._needs_ttl and deadline_ms < 0 and (former < 0 or self._by_deadline):
            return
        score = deadline_ms if self._by_deadline else 0
        if self._by_frequency:
            period = now_ms // HALF_LIFE_MS
            score = period << _COUNT_BITS | min(_COUNT_MAX, 1 + _decayed(max(0, former), period))
        scores[name] = score
        if former < 0:
            self._room -= ENTRY_BYTES + len(name)
        elif self._by_frequency:
            self._move_to_end(name)
        self._trim()

    def use_known(self, names: list[bytes], written: dict[bytes, int], now_ms: int) -> list[bytes]:
        """Note reads of the keys that are in the queue, and return the other keys.

        The `written` keys were just counted. A command such as INCR reads its key too, but is one use.
        """
        scores, unknown = self._scores, []
        for name in list(dict.fromkeys(names)) if self._by_frequency else names:
            if name not in scores:
                unknown.append(name)
            elif self._by_recency:
                self._move_to_end(name)
            elif self._by_frequency and name not in written:
                self.use(name, -1, now_ms)
        return unknown

    def _trim(self) -> None:
        """Drop the least recently used keys until the queue fits its memory."""
        while self._room < 0:
            self.forget(next(iter(self._scores)))
            self._has_overflowed, self._scan_at = True, self._scan_at or b""

    def forget(self, name: bytes) -> None:
        """Drop a key that no longer exists, or that must not be evicted."""
        if self._scores.pop(name, -1) >= 0:
            self._room += ENTRY_BYTES + len(name)

    def rescan(self) -> None:
        """Scan all keys again for unknown ones when keys must next be evicted."""
        self._scan_at = b""

    def choose(self, count: int, store: CachedStore, now_ms: int) -> list[bytes]:
        """Return up to `count` keys to evict, the best first. `forget` removes them once they are gone."""
        scores = self._scores
        if not scores and self._scan_at is None:
            self._scan_at = b""
        for _ in range(count // SCANNED_KEYS + 2):
            if self._scan_at is not None:
                self._scan(self._scan_at, store)
        chosen = list(islice(scores, count)) if self._by_recency else self._sample(count, now_ms)
        self._trim()
        return chosen

    def _sample(self, count: int, now_ms: int) -> list[bytes]:
        """Return the `count` lowest ranked keys near the front, and move the others to the back."""
        scores, wanted = self._scores, max(SAMPLED_MIN, SAMPLES * count)
        period, self._draws = now_ms // HALF_LIFE_MS, self._draws + 1
        sample = [
            (self._rank(name, score, period), at, name)
            for at, (name, score) in enumerate(islice(scores.items(), wanted))
        ]
        sample.sort()
        for _, _, name in sample[count:]:
            scores.move_to_end(name)
        return [name for _, _, name in sample[:count]]

    def _rank(self, name: bytes, score: int, period: int) -> int:
        if self._by_frequency:
            return _decayed(score, period)
        return score if self._by_deadline else crc32(name, crc32(b"%d" % self._draws))

    def _scan(self, start: bytes, store: CachedStore) -> None:
        """Put the unknown keys among the next `SCANNED_KEYS` at the front."""
        scores = self._scores
        ranges = [one for one in map(keys_of, self._generations) if start < one[1]]
        if not ranges:
            self._scan_at, self._has_overflowed = b"" if self._has_overflowed else None, False
            return
        first, end = ranges[0]
        found, then = store.slice(max(first, start), SCANNED_KEYS)
        self._scan_at = end if then is None else min(then, end)
        for name, deadline_ms in found:
            if name < end and name not in scores and (deadline_ms or not self._needs_ttl):
                scores[name] = deadline_ms if self._by_deadline else 0
                scores.move_to_end(name, last=False)
                self._room -= ENTRY_BYTES + len(name)
