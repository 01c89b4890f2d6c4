"""Seed after seed, for `make fuzz TARGET=sizes`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

from fuzz.commands import campaign
from fuzz.commands.seeds import Result, run_steps
from fuzz.commands.steps import Step
from fuzz.sizes.machines import EVENTS, THRESHOLDS, SizeMachines
from fuzz.sizes.steps import Plan
from installed import find
from kv.commands.test_against_redis import Redis
from real_redis import real_redis

SHORT_SEEDS = 8
"""CI runs at least so many."""


def _run(steps: Iterable[Step]) -> Result:
    with ExitStack() as stack:
        redis = None
        if find("redis-server"):
            directory = Path(stack.enter_context(TemporaryDirectory(prefix="balsadb-fuzz-")))
            redis = stack.enter_context(closing(Redis(stack.enter_context(real_redis(directory)))))
        result = run_steps(steps, machines=SizeMachines(redis))
    result.replay = _run
    return result


def run_seed(seed: int) -> Result:
    """Run a seed, beside a Redis of its own if that is installed."""
    return _run(Plan(seed))


def run_seeds(first: int, count: int | None, seconds: float | None) -> bool:
    """Run seeds until one of the bounds is reached, or one fails; tell whether none did."""
    counts: Counter[str] = Counter()
    has_passed = campaign.run_seeds(first, count, seconds, "sizes", run_seed, counts)
    for name in THRESHOLDS:
        print(f"{name}: {counts[f'{name}, up']} up, {counts[f'{name}, down']} down")
    print(", ".join(f"{name} {counts[name]}" for name in (*EVENTS, "replies compared with Redis")))
    return has_passed
