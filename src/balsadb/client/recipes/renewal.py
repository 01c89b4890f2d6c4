"""Background renewal of a lease, in a task or a thread."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from balsadb.client.protocol.operations import Operation
from balsadb.client.recipes.clock import now
from balsadb.client.recipes.steps import Steps, under_lease
from balsadb.errors import ClientError, LeaseLost

RETRY_MIN: Final = 0.001
RETRY_MAX: Final = 1.0
"""Bounds of the pause after a failed renewal, in seconds."""


class Leased(Protocol):
    """Something that is held under a lease: a lock, semaphore or election slot, or a job from a queue."""

    ends_at: float
    """When the lease expires by the local clock, never later than on the servers."""


def is_short(ends_at: float, ttl: float) -> bool:
    """Tell whether so little is left of a lease that it must be renewed before work under it begins."""
    return ends_at - now() < ttl / 2


def until_renewal(ends_at: float, ttl: float) -> float:
    """Return the seconds until a renewal is due: when two thirds of `ttl` are left, or after one third."""
    return max(0.0, min(ends_at - now() - ttl * 2 / 3, ttl / 3))


def renew(
    found: Callable[[], Leased | None], extension: Operation[bool], ttl: float, *, outlasts: bool = False
) -> Steps[None]:
    """Renew a lease until it is lost or `found`, which may be a weak reference, no longer returns it.

    A lease is lost when the servers refuse `extension`, or when it expires by the local clock. One that
    `outlasts` its expiry, as a job's does until another consumer takes the job, is lost only by a refusal.
    """
    has_failed = False
    while (lease := found()) is not None:
        pause = _until_retry(lease.ends_at, ttl) if has_failed else until_renewal(lease.ends_at, ttl)
        del lease
        yield pause
        if (lease := found()) is None:
            return
        asked_at = now()
        if not outlasts:
            extension.patience = lease.ends_at - asked_at
        try:
            if extension.patience <= 0 or not (yield from under_lease(extension)):
                return
        except LeaseLost:
            return
        except ClientError:
            has_failed = True
        else:
            has_failed = False
            lease.ends_at = max(lease.ends_at, asked_at + ttl)
        if not outlasts and lease.ends_at <= now():
            return


def _until_retry(ends_at: float, ttl: float) -> float:
    """Return the pause after a failed renewal, which shrinks as the end of the lease approaches."""
    left = ends_at - now()
    return max(RETRY_MIN, min((left if left > 0 else ttl) / 3, ttl / 3, RETRY_MAX))
