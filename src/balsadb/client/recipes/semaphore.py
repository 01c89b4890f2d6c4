"""A distributed semaphore."""

from __future__ import annotations

from balsadb.client.recipes.leases import Places
from balsadb.client.recipes.steps import AnyClerk


class Semaphore(Places[AnyClerk]):
    """A lock that a limited number of clients may hold at once: `clerk.semaphore("name", 5)`."""

    _kind = "semaphore"
