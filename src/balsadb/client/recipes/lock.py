"""A distributed lock."""

from __future__ import annotations

from balsadb.client.recipes.leases import LeasedSlots
from balsadb.client.recipes.steps import AnyClerk


class Lock(LeasedSlots[AnyClerk]):
    """A distributed lock with a lease and a fencing token: `clerk.lock("name")`.

    with clerk.lock("report") as lock:
        write_report(fencing_token=lock.token)
    """

    _kind = "lock"
