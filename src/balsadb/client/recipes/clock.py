"""The clock by which recipes measure their leases and timeouts."""

from __future__ import annotations

import time


def now() -> float:
    """Return monotonic seconds. freezegun stops `time.monotonic`, while a lease runs out on the servers."""
    if hasattr(time, "clock_gettime"):
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()  # Windows
