"""Seed after seed, for `make fuzz TARGET=proxy`."""

import itertools
import time

from proxy.comparison.rig import Rigs
from proxy.comparison.seeds import run_seed

PROGRESS_SEEDS = 50


def run_seeds(first, count, seconds):
    """Run seeds until one of the bounds is reached, or one fails; tell whether none did."""
    began, seeds, short, commands, cuts = time.monotonic(), 0, 0, 0, 0

    def summary():
        done = f"{commands:,} commands and {cuts:,} cuts in {time.monotonic() - began:.0f} s"
        return f"proxy: {seeds:,} seeds from {first} on passed ({short} cut short), with {done}"

    try:
        with Rigs() as rigs:
            for seed in itertools.islice(itertools.count(first), count):
                if seconds is not None and time.monotonic() - began >= seconds:
                    break
                result = run_seed(rigs, seed)
                if result.failure is not None:
                    print(result.failure)
                    return False
                seeds, commands, cuts = seeds + 1, commands + result.commands, cuts + result.cuts
                short += result.is_cut_short
                if seeds % PROGRESS_SEEDS == 0:
                    print(summary(), flush=True)
        return True
    finally:
        print(summary(), flush=True)
