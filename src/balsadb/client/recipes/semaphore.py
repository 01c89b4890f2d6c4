"""A distributed semaphore."""

from __future__ import annotations

from balsadb.client.recipes.leases import LeasedSlots
from balsadb.client.recipes.steps import AnyClerk


class Semaphore(LeasedSlots[AnyClerk]):
    """A lock that a limited number of clients may hold at once: `clerk.semaphore("name", 5)`."""

    _kind = "semaphore"
