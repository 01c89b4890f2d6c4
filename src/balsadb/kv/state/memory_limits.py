"""The limits and policies of `maxmemory`, and which databases share one.

A database with a limit of its own is a *pool* by itself. All others form one pool under `maxmemory`. Keys are
evicted only from a pool that is over its limit, so no database can push out the keys of another pool.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from balsadb.kv.protocol.setting_types import Choice, Number, Setting
from balsadb.kv.store.databases import DATABASES, Databases
from balsadb.protocol.hash_slots import SLOTS

LIMIT: Final = b"maxmemory"
POLICY: Final = b"maxmemory-policy"
NO_EVICTION: Final = b"noeviction"
INHERIT: Final = b"inherit"
"""As a database's policy: use `maxmemory-policy`."""
POLICIES: Final[tuple[bytes, ...]] = (
    *(b"volatile-lru", b"volatile-lfu", b"volatile-random", b"volatile-ttl"),
    *(b"allkeys-lru", b"allkeys-lfu", b"allkeys-random", NO_EVICTION),
)
_HEADROOM_PERCENT: Final = 3
_SMALL_HEADROOM_PERCENT: Final = 7
_SMALL_HEADROOM_BYTES: Final = 256 * 1024
"""A small pool gets the larger percentage, up to this size. Otherwise each batch of writes would be followed
by a log entry that evicts."""
_CEILING_PERCENT: Final = 105


def of_database(name: bytes, database: int) -> bytes:
    """Return the name of one database's `LIMIT` or `POLICY`, such as `maxmemory-db1`."""
    return b"%b-db%d" % (name, database)


def share_of(limit: int, slots: int) -> int:
    """Return the part of a database's limit for a number of slots. It is 0, no limit, only if `limit` is."""
    return limit and max(1, limit * slots // SLOTS)


DATABASE_SETTINGS: Final[Mapping[bytes, Setting]] = {
    **{of_database(LIMIT, number): Number(0, memory=True) for number in range(DATABASES)},
    **{of_database(POLICY, number): Choice(INHERIT, (*POLICIES, INHERIT)) for number in range(DATABASES)},
}
MEMORY_SETTINGS: Final[Mapping[bytes, Setting]] = {
    LIMIT: Number(0, memory=True),
    POLICY: Choice(NO_EVICTION, POLICIES),
    **DATABASE_SETTINGS,
}


class Pool:
    """The databases that share a limit."""

    def __init__(self, limit: int, numbers: list[int]) -> None:
        self.limit = limit
        self.numbers = numbers
        self._others = [number for number in range(DATABASES) if number not in numbers]
        small = min(limit * _SMALL_HEADROOM_PERCENT // 100, _SMALL_HEADROOM_BYTES)
        self.target = limit - max(limit * _HEADROOM_PERCENT // 100, small)
        """RAFT.EVICT evicts down to this size, so that the next one is not due at once."""
        self.ceiling = limit * _CEILING_PERCENT // 100
        """Above this, an entry that keeps growing the pool ends early."""

    def used(self, databases: Databases) -> int:
        """Return the size of the pool's data."""
        if len(self.numbers) == 1:
            return databases.sizes[self.numbers[0]]
        total = databases.total_size
        for number in self._others:
            total -= databases.sizes[number]
        return total


class MemoryLimits:
    """The parsed values of `MEMORY_SETTINGS`."""

    def __init__(self, values: Mapping[bytes, bytes]) -> None:
        own = [values[of_database(POLICY, number)] for number in range(DATABASES)]
        self.policies = [values[POLICY] if policy == INHERIT else policy for policy in own]
        """The policy in force in each database."""
        self._evicts_all = [policy.startswith(b"allkeys") for policy in self.policies]
        limits = [int(values[of_database(LIMIT, number)]) for number in range(DATABASES)]
        self.shared = Pool(int(values[LIMIT]), [number for number, limit in enumerate(limits) if not limit])
        """The databases without a limit of their own."""
        self.pool_of = [
            Pool(limit, [number]) if limit else self.shared for number, limit in enumerate(limits)
        ]
        """The pool of each database."""
        self.pools = [self.shared] if self.shared.limit and self.shared.numbers else []
        """The pools that have a limit."""
        self.pools += [pool for pool in self.pool_of if pool is not self.shared]

    def limited(self) -> int:
        """Return a bit for each database that is under a limit."""
        return sum([1 << number for pool in self.pools for number in pool.numbers])

    def allows(self, database: int, deadline_ms: int) -> bool:
        """Tell whether a database's policy allows evicting a key with this expiry time; 0 for none."""
        return self._evicts_all[database] or (deadline_ms > 0 and self.policies[database] != NO_EVICTION)

    def evictable_bytes(self, database: int, databases: Databases) -> int:
        """Return a database's size if it may hold a key that can be evicted, and else 0."""
        may_expire = databases.volatile[database] > 0 or databases.unmeasured is not None
        return databases.sizes[database] if self.allows(database, int(may_expire)) else 0

    def can_evict(self, pool: Pool, databases: Databases) -> bool:
        """Tell whether a pool may hold a key that can be evicted."""
        return any(self.evictable_bytes(number, databases) > 0 for number in pool.numbers)

    def full(self, databases: Databases) -> int:
        """Return a bit for each database whose pool is over its limit and has nothing to evict."""
        bits = 0
        for pool in self.pools:
            if pool.used(databases) > pool.limit and not self.can_evict(pool, databases):
                for number in pool.numbers:
                    bits |= 1 << number
        return bits

    def outruns_eviction(self, before: list[int], databases: Databases) -> bool:
        """Tell whether a pool is above its ceiling, and larger than `before` by 1 % of its limit."""
        for pool in self.pools:
            used = pool.used(databases)
            if used > pool.ceiling and used - sum([before[one] for one in pool.numbers]) > pool.limit // 100:
                return self.can_evict(pool, databases)
        return False
