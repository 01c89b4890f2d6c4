"""Distributed coordination recipes: locks, semaphores, elections, job queues, rate limits and barriers.

Each is written once for `Clerk` and `BlockingClerk`, as a generator (`steps.py`). Atomic steps are Lua
scripts, and expiry uses log time, which is the same for all clients. All keys start with `balsadb:`.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import TYPE_CHECKING, Generic

from balsadb.client.front import Text
from balsadb.client.protocol.encoding import Word
from balsadb.client.recipes.steps import AnyClerk

if TYPE_CHECKING:
    from balsadb.client.recipes.barrier import Barrier
    from balsadb.client.recipes.election import Election
    from balsadb.client.recipes.lock import Lock
    from balsadb.client.recipes.rate_limit import RateLimit
    from balsadb.client.recipes.semaphore import Semaphore
    from balsadb.client.recipes.work_queue import WorkQueue

__all__ = ["Recipes"]


class Recipes(Generic[Text]):
    """The Clerk's factory methods for recipes. Each recipe is imported on first use."""

    def lock(
        self: AnyClerk,
        name: Word,
        ttl: float | timedelta = 10.0,
        *,
        renew: bool = True,
        on_lost: Callable[[], object] | None = None,
    ) -> Lock[AnyClerk]:
        """Return a distributed lock, not yet acquired. It is freed `ttl` seconds after its holder dies.

        The lease is renewed in the background until the lock is released or the Clerk is closed, unless
        `renew` is False. `on_lost` is called if renewal fails.
        """
        from balsadb.client.recipes.lock import Lock

        return Lock(self, name, ttl=ttl, renew=renew, on_lost=on_lost)

    def semaphore(
        self: AnyClerk,
        name: Word,
        value: int,
        ttl: float | timedelta = 10.0,
        *,
        renew: bool = True,
        on_lost: Callable[[], object] | None = None,
    ) -> Semaphore[AnyClerk]:
        """Return a semaphore that up to `value` clients may hold at once. See `lock` for the options."""
        from balsadb.client.recipes.semaphore import Semaphore

        return Semaphore(self, name, count=value, ttl=ttl, renew=renew, on_lost=on_lost)

    def election(
        self: AnyClerk,
        name: Word,
        candidate: str | None = None,
        *,
        ttl: float | timedelta = 10.0,
        on_lost: Callable[[], object] | None = None,
    ) -> Election[AnyClerk]:
        """Return a leader election. A client becomes the leader with `acquire`, and resigns with `release`.

        `candidate` is the name that other clients see for this one, by default `host:pid`. `on_lost` is
        called if this client loses leadership before it resigns.
        """
        from balsadb.client.recipes.election import Election

        return Election(self, name, candidate, ttl=ttl, on_lost=on_lost)

    def queue(
        self: AnyClerk,
        name: Word,
        *,
        visibility: float | timedelta = 30.0,
        attempts: int = 5,
        dead_letters: Word | None = None,
    ) -> WorkQueue[AnyClerk, Text]:
        """Return a job queue. A job not acknowledged within `visibility` seconds is redelivered.

        After `attempts` deliveries, a job moves to the queue `dead_letters`, by default `name:dead`.
        """
        from balsadb.client.recipes.work_queue import WorkQueue

        return WorkQueue(self, name, visibility=visibility, attempts=attempts, dead_letters=dead_letters)

    def rate_limit(
        self: AnyClerk, name: Word, limit: int, per: float | timedelta = 1.0
    ) -> RateLimit[AnyClerk]:
        """Return a sliding-window rate limiter: `limit` hits in any `per` seconds, across all clients."""
        from balsadb.client.recipes.rate_limit import RateLimit

        return RateLimit(self, name, limit, per)

    def barrier(self: AnyClerk, name: Word, parties: int, ttl: float | timedelta = 10.0) -> Barrier[AnyClerk]:
        """Return a barrier for `parties` clients. A client that dies is dropped after `ttl` seconds."""
        from balsadb.client.recipes.barrier import Barrier

        return Barrier(self, name, parties, ttl)
