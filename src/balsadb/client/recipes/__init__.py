"""What people build of several commands: locks, elections, queues of jobs, limits.

Each is written once for both fronts, as steps (`steps.py`). What must happen at one moment is a script in
Lua, and what ends after a time ends by log time, the same for all clients. Keys begin with `balsadb:`.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import TYPE_CHECKING, Generic

from balsadb.client.encoding import Word
from balsadb.client.front import Text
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
    """The methods of a Clerk that make them. What is not used is not imported."""

    def lock(
        self: AnyClerk,
        name: Word,
        ttl: float | timedelta = 10.0,
        *,
        renew: bool = True,
        on_lost: Callable[[], object] | None = None,
    ) -> Lock[AnyClerk]:
        """Return a lock, which is not taken yet. Of a client that dies it is free again after `ttl` seconds.

        It is renewed while it is held, unless `renew` is False. `on_lost` is called when that has failed.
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
        """Return a lock that `value` clients may hold at a time."""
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
        """Return an election: its holder leads. `on_lost` is called when that ends before its release.

        Others see the leader as `candidate`, which is host and process if nothing is said.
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
        """Return a queue of jobs. One that is not acknowledged within `visibility` seconds is taken again.

        After `attempts` attempts it goes to the queue `dead_letters`, by default `name:dead`.
        """
        from balsadb.client.recipes.work_queue import WorkQueue

        return WorkQueue(self, name, visibility=visibility, attempts=attempts, dead_letters=dead_letters)

    def rate_limit(
        self: AnyClerk, name: Word, limit: int, per: float | timedelta = 1.0
    ) -> RateLimit[AnyClerk]:
        """Return a limit on the hits of all clients together in any `per` seconds."""
        from balsadb.client.recipes.rate_limit import RateLimit

        return RateLimit(self, name, limit, per)

    def barrier(self: AnyClerk, name: Word, parties: int, ttl: float | timedelta = 10.0) -> Barrier[AnyClerk]:
        """Return a barrier for a number of programs. One that dies there counts no more after `ttl`
        seconds."""
        from balsadb.client.recipes.barrier import Barrier

        return Barrier(self, name, parties, ttl)
