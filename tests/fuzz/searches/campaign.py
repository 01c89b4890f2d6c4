"""Seed after seed, for `make fuzz TARGET=searches`."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterable
from contextlib import closing
from functools import partial

from balsadb.protocol.limits import CURRENT
from balsadb.sim.search.checker import describe_counts
from balsadb.sim.search.thresholds import scale_limits, scaled_constants
from fuzz.commands import campaign
from fuzz.commands.seeds import Result, run_steps
from fuzz.commands.steps import Step
from fuzz.searches.machines import SearchMachines
from fuzz.searches.steps import Plan


def _run(seed: int, steps: Iterable[Step]) -> Result:
    machines = SearchMachines(scale_limits(CURRENT, random.Random(f"limits {seed}")))
    with scaled_constants(seed), closing(machines):
        result = run_steps(steps, machines=machines)
    result.replay = partial(_run, seed)
    return result


def run_seed(seed: int) -> Result:
    """Run a seed."""
    return _run(seed, Plan(seed))


def run_seeds(first: int, count: int | None, seconds: float | None) -> bool:
    """Run seeds until one of the bounds is reached, or one fails; tell whether none did."""
    counts: Counter[str] = Counter()
    has_passed = campaign.run_seeds(first, count, seconds, "searches", run_seed, counts)
    print(describe_counts(counts))
    print(f"aborted searches {counts['aborted searches']}")
    return has_passed
