"""Background renewal of a lease, in a task or a thread."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, Protocol

from balsadb.client.protocol.operations import Operation
from balsadb.client.recipes.steps import Steps
from balsadb.errors import ClientError

PAUSE_MIN: Final = 0.05
"""Minimum number of seconds between two renewal attempts."""


class Leased(Protocol):
    """Something that is held under a lease: a lock, semaphore or election slot, or a job from a queue."""

    ends_at: float
    """When the lease expires by the local clock, never later than on the servers; 0 for a lost lease."""


def renew(
    found: Callable[[], Leased | None],
    extension: Operation[bool],
    ttl: float,
    on_lost: Callable[[], object] | None = None,
) -> Steps[None]:
    """Renew a lease until it is lost, or until its holder (weak reference `found`) is garbage-collected."""
    pause = ttl / 3
    while True:
        yield pause
        if (hold := found()) is None:
            return
        asked_at = time.monotonic()
        extension.patience = hold.ends_at - asked_at
        try:
            if extension.patience <= 0 or not (yield extension):
                break
            hold.ends_at = max(hold.ends_at, asked_at + ttl)
        except ClientError:
            pass  # keep trying: the cluster may recover before the lease expires
        left = max(0.0, hold.ends_at - time.monotonic())
        pause = min(left, max(left / 3, PAUSE_MIN))
        del hold
    hold.ends_at = 0.0
    if on_lost is not None:
        on_lost()
