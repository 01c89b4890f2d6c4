"""Seed after seed, for the tests and for `make fuzz TARGET=recipes`."""

import itertools
import time
import traceback

from client.recipes.oracle.counting import Barriers, RateLimits
from client.recipes.oracle.jobs import Jobs
from client.recipes.oracle.leases import Leases
from client.recipes.oracle.world import World

SCENARIOS = Leases, Jobs, Leases, Jobs, Barriers, Leases, Jobs, RateLimits
TRACE_LINES = 60
PROGRESS_SEEDS = 5_000


def run_seed(seed):
    """Return the world after its run, and the exception that ended it, if any."""
    world = World(seed)
    try:
        world.run(SCENARIOS[seed % len(SCENARIOS)](world).play())
    except Exception as error:
        return world, error
    return world, None


def report(seed, world, error):
    """Return the outages, the last events and the failure of a run."""
    plan = list(itertools.takewhile(lambda event: event[0] == world.trace[0][0], world.trace))
    events = plan + world.trace[len(plan) :][-TRACE_LINES:]
    lines = [f"{at:10.3f} {' '.join(map(str, what))}" for at, what in events]
    failure = "".join(traceback.format_exception(error, limit=-3))
    return "\n".join([*lines, failure, f"to repeat it: make fuzz TARGET=recipes SEED={seed} INPUTS=1"])


def run_seeds(first, count, seconds):
    """Run seeds until one of the bounds is reached, or one fails; tell whether none did."""
    began, seeds, calls = time.monotonic(), 0, 0

    def summary():
        done = f"{calls:,} requests in {time.monotonic() - began:.0f} s"
        return f"recipes: {seeds:,} seeds from {first} on passed, with {done}"

    try:
        for seed in itertools.islice(itertools.count(first), count):
            if seconds is not None and time.monotonic() - began >= seconds:
                break
            world, error = run_seed(seed)
            if error is not None:
                print(report(seed, world, error))
                return False
            seeds, calls = seeds + 1, calls + world.calls
            if seeds % PROGRESS_SEEDS == 0:
                print(summary(), flush=True)
        return True
    finally:
        print(summary(), flush=True)
