"""Seed after seed, for `make fuzz TARGET=levels`."""

from __future__ import annotations

import itertools
import time

from balsadb.kv.protocol.features import NEWEST
from fuzz.levels.comparison import Levels, Regression

OLDER = range(4, NEWEST)
"""The levels that are compared with the newest one, in turn."""


def run_seeds(first: int, count: int | None, seconds: float | None) -> bool:
    """Run seeds until one of the bounds is reached, or one fails; tell whether none did."""
    began = time.monotonic()
    seeds = 0
    requests = 0
    try:
        for seed in itertools.islice(itertools.count(first), count):
            if seconds is not None and time.monotonic() - began >= seconds:
                break
            levels = Levels(OLDER[seed % len(OLDER)], NEWEST)
            try:
                levels.run_seed(seed)
            except Regression as found:
                print(f"seed {seed} failed:\n{found}\nagain: make fuzz TARGET=levels SEED={seed} INPUTS=1")
                return False
            seeds += 1
            requests += levels.requests
        return True
    finally:
        took = time.monotonic() - began
        print(f"levels: {seeds:,} seeds from {first} on passed, with {requests:,} requests in {took:.0f} s")
