"""A semaphore: a limited number of clients hold it at a time."""

from __future__ import annotations

from balsadb.client.recipes.leases import Places
from balsadb.client.recipes.steps import AnyClerk


class Semaphore(Places[AnyClerk]):
    """A lock that several clients may hold at a time: `clerk.semaphore("name", 5)`."""

    _kind = "semaphore"
