"""A lock that one client holds at a time."""

from __future__ import annotations

from balsadb.client.recipes.leases import Places
from balsadb.client.recipes.steps import AnyClerk


class Lock(Places[AnyClerk]):
    """A lock that one client of the cluster holds at a time: `clerk.lock("name")`.

    with clerk.lock("report") as lock:
        write_report(fencing_token=lock.token)
    """

    _kind = "lock"
