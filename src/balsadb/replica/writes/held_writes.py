"""Holds back this node's writes to a database that grows faster than the leader evicts from it.

Writes to other databases pass. Reads are not affected, unless they follow a held write of their connection.
"""

from __future__ import annotations

from typing import Final

from balsadb.kv.state.memory_limits import MemoryLimits
from balsadb.kv.store.databases import Databases
from balsadb.replica.requests.request import ConnectionOrder, Request

SLACK_PERCENT: Final = 4
SLACK_BYTES_MAX: Final = 4 * 1024 * 1024
"""Writes wait once the size exceeds the limit by the smaller of these two. The second keeps each wait
short."""


class HeldWrites:
    """The held write requests, and the databases for which they wait."""

    def __init__(self) -> None:
        self.databases = 0
        """A bit for each database whose writes wait."""
        self.requests: list[Request] = []
        self._first: dict[ConnectionOrder, int] = {}
        """The lowest request number that is held, by connection."""
        self._memory: MemoryLimits | None = None
        self._lowest: list[int] = []
        """The lowest size of each pool since the limits were set. After a limit was lowered, writes may go on
        as long as the size falls, instead of waiting until it is below the limit."""

    def follow(self, memory: MemoryLimits, databases: Databases) -> list[Request]:
        """Decide which databases must wait; return the requests that are released."""
        if memory is not self._memory or databases.unmeasured is not None:
            self._memory, self._lowest = memory, [pool.used(databases) for pool in memory.pools]
        bits = 0
        for at, pool in enumerate(memory.pools):
            used, slack = pool.used(databases), min(pool.limit * SLACK_PERCENT // 100, SLACK_BYTES_MAX)
            if self.databases >> pool.numbers[0] & 1:
                waits = used > max(pool.limit, self._lowest[at] - slack)
            else:
                waits = used > max(pool.limit, self._lowest[at]) + slack
            if waits and memory.can_evict(pool, databases):
                for number in pool.numbers:
                    bits |= 1 << number
            else:
                self._lowest[at] = min(self._lowest[at], used)
        is_released, self.databases = self.databases & ~bits != 0, bits
        if not is_released:
            return []
        released, self.requests, self._first = self.requests, [], {}
        return released

    def takes(self, request: Request) -> bool:
        """Hold a client's request if its database waits, or an earlier request of its connection does."""
        first = self._first.get(request.order, request.number)
        waits = self.databases >> (0 if request.asker is None else request.asker[2]) & 1
        if not request.number or not (waits or first < request.number):
            return False
        self._first[request.order] = min(first, request.number)
        self.requests.append(request)
        return True
