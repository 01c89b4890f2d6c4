"""Seed after seed, for `make fuzz TARGET=settings`."""

from __future__ import annotations

import itertools
import time
import warnings
from collections import Counter

from redis_py.comparison import brokers, clients

CLIENTS_PER_SEED = 20
"""They take much less time than Celery's settings."""


def run_seeds(first: int, count: int | None, seconds: float | None) -> bool:
    """Run seeds until one of the bounds is reached, or one fails; tell whether none did."""
    began = time.monotonic()
    outcomes: Counter[str] = Counter()
    for seed in itertools.islice(itertools.count(first), count):
        if seconds is not None and time.monotonic() - began >= seconds:
            break
        try:
            with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
                outcomes.update(clients.compare(seed * CLIENTS_PER_SEED + n) for n in range(CLIENTS_PER_SEED))
                scheme = "redis" if seed % 2 else "balsadb"
                outcomes.update(
                    [brokers.compare_brokers(seed, scheme), brokers.compare_backends(seed, scheme)]
                )
        except Exception:
            print(f"again: make fuzz TARGET=settings SEED={seed} INPUTS=1")
            raise
    print(f"settings: {outcomes.total():,} calls in {time.monotonic() - began:.0f} s: {dict(outcomes)}")
    return True
